// @ts-check
// Checks one proof: the job runs again in this engine, by the node's own code for everything else.
// `verify.wasm` has that code (see src/lib.rs). Nothing here touches a network or a page.

import { FormatError } from './bytes.js';
import { environmentOf } from './jobs.js';
import { Layout } from './layout.js';
import { checkPack, isZip } from './pack.js';
import { LooseFiles } from './result.js';
import { isSplitProof } from './split.js';
import { checkVideo, isVideoProof } from './video.js';
import { withView } from './view.js';

/** Numbers of the kinds of files, as `FileKind` in src/files.rs has them. */
const KINDS = { proof: 0, module: 1, slice: 2, args: 3, environment: 4, asset: 5, any: 6, traps: 7, request: 8 };

/**
 * The outcomes that an engine's message for a trap can stand for. The first match applies. V8,
 * SpiderMonkey and JavaScriptCore have different messages, and sometimes one for two traps.
 * @type {[RegExp, string][]}
 */
const TRAPS = [
  [/unreachable/i, 'trap_unreachable'],
  [/by zero/i, 'trap_integer_divide_by_zero'],
  [/float unrepresentable|trunc operation/i, 'trap_integer_overflow trap_invalid_conversion_to_integer'],
  [/invalid conversion/i, 'trap_invalid_conversion_to_integer'],
  [/unrepresentable|integer overflow/i, 'trap_integer_overflow'],
  // V8 can also say "function signature mismatch" of a null element.
  [/function signature/i, 'trap_indirect_call_to_null trap_indirect_call_signature'],
  [/call.* null|null function/i, 'trap_indirect_call_to_null'],
  [/signature/i, 'trap_indirect_call_signature'],
  [/(table|element|call_indirect).*out of bounds|out of bounds.*(table|call_indirect)/i, 'trap_table_out_of_bounds'],
  [/index out of bounds/i, 'trap_memory_out_of_bounds trap_table_out_of_bounds'],
  [/out of bounds/i, 'trap_memory_out_of_bounds'],
];

/** Ends a run from within a host function. */
class RunEnded extends Error {}

/**
 * @typedef {import('./index.js').Files} Files
 * @typedef {import('./index.js').Verdict} Verdict
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 * @typedef {Awaited<ReturnType<typeof instantiate>>} Instance
 */

/**
 * Checks a proof in this thread, which the guest keeps busy.
 * @param {WebAssembly.Module} code the module `verify.wasm`
 * @param {Files} files
 * @param {(share: number) => void} [onProgress] gets the gas of the run as a share of the claimed gas
 * @param {(read: Partial<Verdict>) => void} [onRead] gets the proof and the places of the files, before the run
 * @returns {Promise<Verdict>}
 */
export async function check(code, files, onProgress = () => {}, onRead = () => {}) {
  const checker = await jobChecker(code);
  const onViewed = (/** @type {Partial<Verdict>} */ read) => onRead(withView(read, files, checker));
  const { settings: _, ...checked } = await checkAnyKind(files, checker, onProgress, onViewed).catch((error) => {
    if (!(error instanceof FormatError)) throw error;
    return { verdict: 'invalid', why: `the ${isZip(files.proof) ? 'pack is refused' : 'proof is damaged'}: ${error.message}` };
  });
  const found = withView(checked, files, checker);
  // Only a run tells the files of a tree apart.
  const is_placed = !found.is_tree || found.outcome;
  const unmatched = is_placed ? (found.places ?? []).indexOf(null) : -1;
  if (unmatched < 0 || found.verdict === 'disagree') return found;
  // The claim may be true, but it is not about this file.
  const why = `files[${unmatched}] is neither the output of this proof nor another part of it`;
  return { ...found, verdict: 'not comparable', why, run: found.run ?? { verdict: found.verdict, why: found.why } };
}

/**
 * @param {Files} files
 * @param {JobChecker} checker
 * @param {(share: number) => void} onProgress
 * @param {(read: Partial<Verdict>) => void} onRead
 * @returns {Promise<any>}
 */
async function checkAnyKind(files, checker, onProgress, onRead) {
  if (isZip(files.proof)) return checkPack(files, checker, onProgress, onRead);
  if (isSplitProof(files.proof)) {
    return { verdict: 'unverifiable', why: 'a split job is checked here only as a pack, which `node proof pack` writes' };
  }
  const loose = await LooseFiles.read(files, checker);
  let about = {};
  const onPlaced = (/** @type {Partial<Verdict>} */ read) => {
    about = loose.describe(read);
    onRead({ ...read, ...about });
  };
  const found = isVideoProof(files.proof) ? checkVideo(files, checker, onProgress, onPlaced) : checker.run(files, onProgress, onPlaced);
  return { ...loose.compareNames(await found), ...about };
}

/** Instantiates `verify.wasm`. `guest` has its imports. */
async function instantiate(/** @type {WebAssembly.Module} */ code, /** @type {WebAssembly.ModuleImports} */ guest) {
  const host = /** @type {any} */ ((await WebAssembly.instantiate(code, { guest })).exports);
  const own = (/** @type {number} */ at, /** @type {number} */ length) => new Uint8Array(host.memory.buffer, at >>> 0, length);
  const send = (/** @type {keyof typeof KINDS} */ kind, /** @type {Uint8Array | string | undefined} */ file) => {
    if (file === undefined) return;
    const bytes = typeof file === 'string' ? new TextEncoder().encode(file) : file;
    const at = host.receive(KINDS[kind], bytes.length);
    own(at, bytes.length).set(bytes);
  };
  const response = () => own(host.response(), host.response_len());
  const ask = (/** @type {() => void} */ step) => {
    step();
    return JSON.parse(new TextDecoder().decode(response()));
  };
  return { host, own, send, response, ask };
}

const quoteNumber = (/** @type {string} */ token, /** @type {string | undefined} */ number) => (number ? `"${number}"` : token);

/** @returns {Promise<JobChecker>} */
async function jobChecker(/** @type {WebAssembly.Module} */ code) {
  // This instance runs no guest. It reads from a pack, and writes to the content of an entry.
  const instance = await instantiate(code, {
    ...Object.fromEntries(WebAssembly.Module.imports(code).map(({ name }) => [name, () => 0])),
    read(/** @type {number} */ from, /** @type {number} */ to, /** @type {number} */ length) {
      own(to, length).set(layout.pack.subarray(from, from + length));
    },
    write(/** @type {number} */ to, /** @type {number} */ from, /** @type {number} */ length) {
      layout.content.set(own(from, length), to);
    },
  });
  const { host, own, send, response, ask } = instance;
  const digests = new WeakMap();
  const digest = (/** @type {Uint8Array} */ bytes) => {
    if (!digests.has(bytes)) {
      send('slice', bytes);
      digests.set(bytes, ask(host.digest));
    }
    return digests.get(bytes);
  };
  const layout = new Layout(instance, digest);
  return {
    layout,
    digest,
    read(proof) {
      send('proof', proof);
      const read = ask(host.read_proof);
      if (read.verdict) throw new FormatError(read.why);
      // JSON.parse rounds a 64-bit seed, so that two jobs could seem the same.
      const exact = JSON.parse(new TextDecoder().decode(response()).replace(/"(?:[^"\\]|\\.)*"|(-?\d+)/g, quoteNumber));
      const { job } = exact.proof;
      return { ...read, settings: JSON.stringify({ ...job, input: null, world: { ...job.world, input_name: null } }) };
    },
    run: (files, onProgress, onRead) => run(code, files, onProgress, onRead),
  };
}

/**
 * Runs the job of a proof, and compares the result with the claim.
 * @returns {Promise<Verdict>}
 */
async function run(
  /** @type {WebAssembly.Module} */ code,
  /** @type {import('./jobs.js').JobFiles} */ files,
  /** @type {(share: number) => void} */ onProgress,
  /** @type {(read: Partial<Verdict>) => void} */ onRead = () => {},
) {
  /** @type {WebAssembly.Memory | undefined} */
  let memory;
  let claimedGas = 1;
  const part = (/** @type {number} */ at, /** @type {number} */ length) =>
    new Uint8Array(/** @type {WebAssembly.Memory} */ (memory).buffer, at >>> 0, length);
  /** @type {WebAssembly.ModuleImports} */
  const guest = {
    memory_bytes: () => memory?.buffer.byteLength ?? 0,
    read: (/** @type {number} */ from, /** @type {number} */ to, /** @type {number} */ length) =>
      own(to, length).set(part(from, length)),
    write: (/** @type {number} */ to, /** @type {number} */ from, /** @type {number} */ length) =>
      part(to, length).set(own(from, length)),
    progress: (/** @type {number} */ granted) => onProgress(Math.min(granted / claimedGas, 1)),
    end_run: () => {
      throw new RunEnded();
    },
  };
  const { host, own, send, response, ask } = await instantiate(code, guest);

  send('proof', files.proof);
  const read = ask(host.read_proof);
  if (read.verdict) return read;
  claimedGas = Math.max(read.proof.gas, 1);
  send('module', files.module);
  send('slice', files.slice);
  send('args', files.joinedArgs ?? (files.args ?? []).join('\0'));
  send('environment', files.environment ?? environmentOf(files.env));
  for (const asset of files.assets ?? []) send('asset', asset);
  for (const file of files.files ?? []) send('any', file);
  const said = { ...read, ...ask(host.place) };
  onRead(said);
  const plan = ask(host.prepare);
  if (plan.verdict) return { ...said, ...plan };

  const began = performance.now();
  let result;
  try {
    host.metered();
    const module = await WebAssembly.compile(response());
    result = await start(module);
  } catch (error) {
    // The engine refuses the module, or has no memory left.
    result = { verdict: 'unverifiable', why: `this engine cannot run the module: ${message(error)}` };
  }
  const seconds = (performance.now() - began) / 1000;
  if (result.outcome) {
    host.output();
    result.output = response().slice();
  }
  return { ...said, args: plan.args, seconds, ...result };

  /** Runs the metered module, and returns the verdict. */
  async function start(/** @type {WebAssembly.Module} */ module) {
    /** @type {any} */
    let guestExports = {};
    const global = (/** @type {string} */ name) => guestExports[name]?.value ?? 0n;
    try {
      let state = host.start();
      if (state === 0n) return ask(host.interrupted);
      guestExports = (await WebAssembly.instantiate(module, imports(module))).exports;
      memory = guestExports.memory;
      for (const name of plan.starts) {
        state = guestExports[name](state);
        if (global(plan.exception)) return certain(ask(() => host.returned(0, state, global(plan.exception))));
      }
      const returned = guestExports[plan.run](state);
      const [status, last] = plan.is_command ? [0, returned] : returned;
      return certain(ask(() => host.returned(status, last, global(plan.exception))));
    } catch (error) {
      if (error instanceof RunEnded) return certain(ask(host.interrupted));
      const traps = error instanceof WebAssembly.RuntimeError && TRAPS.find(([words]) => words.test(message(error)));
      if (traps) {
        send('traps', traps[1]);
        return certain(ask(() => host.trapped(global(plan.atomic_trap))));
      }
      const why = /call stack|recursion/i.test(message(error))
        ? 'the calls of the module need a larger stack than this engine has'
        : `this engine ended the run: ${message(error)}`;
      return { verdict: 'unverifiable', why };
    }
  }

  /** The functions that the module imports. Each also takes and returns the state of the meter. */
  function imports(/** @type {WebAssembly.Module} */ module) {
    /** @type {Record<string, Record<string, any>>} */
    const all = {};
    for (const { module: from, name } of WebAssembly.Module.imports(module)) {
      const call = host[`${from}.${name}`];
      const withState = (/** @type {any[]} */ ...values) => {
        const result = call(...values);
        return result === undefined ? host.meter_state() : [result, host.meter_state()];
      };
      all[from] ??= {};
      all[from][name] = name === 'refill' ? call : withState;
    }
    return all;
  }

  /**
   * An engine may refuse to grow a memory that the job allows, and the guest then takes another way.
   * So a run that disagrees counts only if the memory can have its full size.
   */
  function certain(/** @type {any} */ result) {
    if (result.verdict !== 'disagree' || !memory) return result;
    try {
      memory.grow((plan.memory_bytes_max - memory.buffer.byteLength) >>> 16);
      return result;
    } catch {
      return { verdict: 'unverifiable', why: 'this engine may have too little memory for the job' };
    }
  }
}

function message(/** @type {unknown} */ error) {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Handles the requests of `verify`, in a worker. `port` is the worker's side of the connection.
 * @param {{ postMessage(message: unknown, moved?: any[]): void, addEventListener(kind: 'message', listener: (event: any) => void): void }} port
 */
export function serve(port) {
  port.addEventListener('message', async ({ data: { code, files } }) => {
    let told = 0;
    const progress = (/** @type {number} */ share) => {
      if (performance.now() - told < 100) return;
      told = performance.now();
      port.postMessage({ share });
    };
    try {
      const verdict = await check(code, files, progress, (read) => port.postMessage({ read }));
      // The output can be long, so it is not copied.
      port.postMessage({ verdict }, verdict.output ? [verdict.output.buffer] : []);
    } catch (error) {
      // Too little memory for the files.
      port.postMessage({ verdict: { verdict: 'unverifiable', why: `this engine failed: ${message(error)}` } });
    }
  });
}
