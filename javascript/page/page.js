// @ts-check
// The page that checks a proof: takes files, and lets a worker run the job. Files can also be a part of the page.

import { button, clearDetails, find, printable } from './elements.js';
import { caveatsOf, findingsOf, otherSigner, ranAs, say, showDetails } from './report.js';

/** Longest pack that is read into memory. pack.js has this limit for the unpacked entries. */
const PACK_BYTES_MAX = 1 << 30;

/** Bytes at each end of a ZIP file in which the name of a pack's manifest is searched. */
const SEARCHED_BYTES = 1 << 20;

/** The digest of no arguments. */
const NOTHING = 'af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262';

/** @type {Map<string, Uint8Array>} */
const files = new Map();
/**
 * Those of `files` that are checked as packs.
 * @type {WeakSet<Uint8Array>}
 */
const packs = new WeakSet();
/**
 * The modules that came from the node, by their digests. The jobs of a video need several.
 * @type {Map<string, Uint8Array>}
 */
const modules = new Map();
/**
 * Arguments that nobody has typed, and the text that stands for them.
 * @type {{ text: string, args: string[] }}
 */
let known = { text: '', args: [] };
/**
 * The name of the page that each file came in.
 * @type {Map<string, string>}
 */
const pageNames = new Map();
/** Ends the current check when the files change, so that its verdict is never shown for others. */
let current = new AbortController();
/** @type {Promise<WebAssembly.Module>} */
const code = compiled();

/** Unpacks and compiles the node's code, which is a part of this page. */
async function compiled() {
  return WebAssembly.compile(/** @type {any} */ (await unpacked(find('code').textContent, true)));
}

/** Returns the bytes of a part of this page. */
async function unpacked(/** @type {string} */ base64, /** @type {boolean} */ isCompressed) {
  const letters = atob(base64);
  const bytes = new Uint8Array(letters.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = letters.charCodeAt(at);
  if (!isCompressed) return bytes;
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

const workerAddress = URL.createObjectURL(new Blob([find('worker').textContent], { type: 'text/javascript' }));

/** Whether a file is a pack, or a proof or a certificate in one of their formats. */
function isProof(/** @type {Uint8Array} */ bytes) {
  const begin = new TextDecoder('latin1').decode(bytes.subarray(0, 4096)).trimStart();
  const isJson = begin.startsWith('{') && begin.includes('"slice_id"');
  return packs.has(bytes) || isJson || /^(SLCPROOF|SLCCERT|FLMPROF|SPLPROF)/.test(begin);
}

/** Tells a pack from a ZIP file that is an input or an output, without reading all of it. */
async function isPack(/** @type {File} */ file) {
  if (file.name.includes('/') || (await file.slice(0, 4).text()) !== 'PK\x03\x04') return false;
  const ends = new Blob([file.slice(0, SEARCHED_BYTES), file.slice(-SEARCHED_BYTES)]);
  return file.name.endsWith('.proof.zip') || /[^\w.-]pack\.json/.test(await ends.text());
}

/** Tells the manifest of an extracted pack, which no proof covers. */
const isManifest = async (/** @type {File} */ file) =>
  file.name === 'pack.json' && /"proof"\s*:\s*"result/.test(await file.slice(0, SEARCHED_BYTES).text());

/** Ends the current check, and removes its verdict. Returns the signal that ends the next one. */
function restart() {
  current.abort();
  current = new AbortController();
  find('running').hidden = true;
  find('signer').hidden = true;
  find('key').oninput = null;
  find('actions').replaceChildren();
  say();
  clearDetails();
  return current.signal;
}

/** Runs a check in a worker, which can be stopped. `onRead` gets what is known before the run. */
async function check(/** @type {object} */ job, /** @type {(read: any) => void} */ onRead, /** @type {AbortSignal} */ signal) {
  const engine = await code;
  if (signal.aborted) return {};
  const own = new Worker(workerAddress);
  return new Promise((resolve) => {
    signal.onabort = () => resolve({});
    own.onmessage = ({ data }) => {
      if (data.share !== undefined) find('progress').value = data.share;
      else if (data.read) onRead(data.read);
      else resolve(data.verdict);
    };
    own.onerror = (event) => {
      event.preventDefault();
      resolve({ verdict: 'unverifiable', why: `this browser ended the run: ${event.message ?? 'it refuses the worker'}` });
    };
    find('stop').onclick = () => resolve({ verdict: 'unverifiable', why: 'the run was stopped' });
    own.postMessage({ code: engine, files: job });
  }).finally(() => own.terminate());
}

const lines = (/** @type {string} */ text) => (text.trim() ? text.replace(/\n+$/, '').split('\n') : []);

/** Checks what is there, and shows the result. Returns it, unless the files have changed since. */
async function update() {
  const signal = restart();
  // A file of an output tree has a slash in its name, and may look like a proof.
  const proofs = [...files].filter(([name, bytes]) => !name.includes('/') && isProof(bytes));
  const others = [...files].filter(([name]) => name !== proofs[0]?.[0]);
  if (!proofs.length) {
    const text = 'A proof ends with .proof, .proof.zip or .json, and was written by a node. Drop it here, too.';
    return say(['bad', 'None of these files is a proof.', text]);
  }
  if (proofs.length > 1) {
    files.clear();
    return say(['bad', 'These are several proofs. Drop one at a time.', 'Drop each with the files that it is about.']);
  }
  find('running').hidden = false;
  find('progress').removeAttribute('value');
  const variables = lines(find('env').value).map((line) => line.split(/=(.*)/s).slice(0, 2));
  const typed = find('args').value;
  const job = {
    proof: proofs[0][1],
    files: others.map(([, bytes]) => bytes),
    names: { proof: proofs[0][0], files: others.map(([name]) => name), is_whole_tree: true },
    args: typed === known.text ? known.args : lines(typed),
    env: Object.fromEntries(variables),
    with_view: true,
  };
  const onRead = (/** @type {any} */ read) => show({ ...read, is_running: true }, others);
  const withModules = () => ({ ...job, module: [...modules.values()][0], modules: [...modules.values()] });
  let result = await check(withModules(), onRead, signal);
  while (lacksModule(result) && !modules.has(result.proof.job.module)) {
    if (!(await fetchModule(result.proof.job.module, '?module='))) break;
    result = await check(withModules(), onRead, signal);
  }
  if (signal.aborted) return undefined;
  find('running').hidden = true;
  show({ ...result, file: pageNames.get(proofs[0][0]) ?? proofs[0][0] }, others);
  return result;
}

const lacksModule = (/** @type {any} */ result) =>
  result.is_missing && ranAs(result).why.includes(result.proof.job.module);

/** Gets a module from the node that served this page, and returns whether that worked. */
async function fetchModule(/** @type {string} */ digest, /** @type {string} */ route) {
  if (location.protocol === 'file:') return false;
  const response = await fetch(route + digest, { headers: { accept: 'application/wasm' } }).catch(() => undefined);
  if (response?.ok) modules.set(digest, new Uint8Array(await response.arrayBuffer()));
  return Boolean(response?.ok);
}

/** Gets the root tree of each known runtime that a pack omits, and returns whether that worked. */
async function fetchRoots(/** @type {any} */ result) {
  const { signal } = current;
  for (const name of omittedRuntimes(result)) {
    const response = await fetch(`v1/runtimes/${name}/root`, { signal }).catch(() => undefined);
    const root = response?.ok && (await response.arrayBuffer().catch(() => undefined));
    if (!root) return false;
    files.set(`${name}.tar`, new Uint8Array(root));
  }
  return true;
}

/** @returns {string[]} */
function omittedRuntimes(/** @type {import('../index.js').Verdict} */ { omitted, proof, view, unknown_program }) {
  const root = proof?.job.assets[proof.job.world.asset_names.indexOf('/')];
  return (!unknown_program && omitted?.some(({ blake3 }) => blake3 === root) && view?.programs?.filter((name) => name.includes('@'))) || [];
}

const expectedKey = () => find('key').value.trim().toLowerCase();

function show(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ others) {
  // Another key needs no other run.
  find('key').oninput = () => {
    say(...findingsOf(result, others, expectedKey()));
    const verdict = result.proof && otherSigner(result, expectedKey()) ? 'This is not the signer.' : 'This key has signed the proof.';
    find('signer').textContent = expectedKey() ? verdict : 'Without it, anybody may have signed.';
  };
  find('key').oninput();
  find('signer').hidden = !result.proof;
  find('actions').replaceChildren(...actionsFor(result, others));
  showDetails(result, others);
  if (!result.proof) return;
  const { job } = result.proof;
  if (result.args && !find('args').value) know(result.args);
  find('settings').hidden = Boolean(result.video ?? result.view?.session) || (job.args === NOTHING && job.world.environment === NOTHING);
  if (result.parts && !result.omitted && result.verdict !== 'not comparable') find('settings').hidden = true;
  find('environment').hidden = job.world.environment === NOTHING;
}

function* actionsFor(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ others) {
  if (result.is_running) return;
  const lacksRuntime = omittedRuntimes(result).length > 0;
  if ((lacksModule(result) || lacksRuntime) && location.protocol !== 'file:') {
    // The node may ask for a token, so it is not asked without a click.
    const get = button('Get the module from this node', async () => {
      const hasModule = !lacksModule(result) || (await fetchModule(result.proof.job.module, 'v1/modules/'));
      if (!get.isConnected) return;
      if (hasModule && (await fetchRoots(result))) await update();
      else get.replaceWith(`This node does not have the ${hasModule ? "runtime's files" : 'module'}, or refuses your request.`);
    });
    yield get;
  }
  const wrong = others.filter((_, index) => result.run && result.places?.[index] === null).map(([name]) => name);
  if (wrong.length) {
    yield button(wrong.length === 1 ? `Remove “${printable(wrong[0])}”` : `Remove these ${wrong.length} files`, () => {
      for (const name of wrong) files.delete(name);
      update();
    });
  }
  yield button('Start over', startOver);
}

function startOver() {
  restart();
  files.clear();
  modules.clear();
  know([]);
  find('env').value = '';
  find('settings').hidden = true;
}

/** Shows arguments that nobody has typed. */
function know(/** @type {string[]} */ args) {
  known = { text: args.join('\n'), args };
  find('args').value = known.text;
}

/** Returns the files in a page that `proof page` has written, and its arguments. */
async function packedIn(/** @type {Document} */ page, /** @type {string} */ name) {
  const parts = [.../** @type {NodeListOf<HTMLElement>} */ (page.querySelectorAll('script[data-name]'))];
  for (const { dataset } of parts) pageNames.set(dataset.name ?? '', name);
  const unpack = async (/** @type {HTMLElement} */ { dataset, textContent }) =>
    new File([await unpacked(textContent ?? '', 'gzip' in dataset)], dataset.name ?? '');
  const { args = '[]', env = '' } = page.getElementById('job')?.dataset ?? {};
  return { files: await Promise.all(parts.map(unpack)), args: JSON.parse(args), env };
}

/** Returns the files in a page that was dropped here; `undefined` for any other file. */
async function repacked(/** @type {File} */ file) {
  if (!/\.html?$/i.test(file.name)) return undefined;
  const packed = await packedIn(new DOMParser().parseFromString(await file.text(), 'text/html'), file.name);
  return packed.files.length ? packed : undefined;
}

const areEqual = (/** @type {Uint8Array} */ one, /** @type {Uint8Array | undefined} */ other) =>
  one.length === other?.length && one.every((byte, at) => byte === other[at]);

/** Adds files to those that are there. Another proof begins anew. */
async function keep(/** @type {File[]} */ list) {
  const arePacks = await Promise.all(list.map(isPack));
  const large = list.find((file, index) => arePacks[index] && file.size > PACK_BYTES_MAX);
  if (large) {
    const sizes = `it has ${Math.ceil(large.size / 2 ** 20)} MiB, and this page takes ${PACK_BYTES_MAX >> 20} MiB`;
    throw new Error(`The pack “${printable(large.name)}” is too large for a browser: ${sizes}.`);
  }
  const read = await Promise.all(list.map(async (file) => new Uint8Array(await file.arrayBuffer())));
  // Beside a proof, a pack is a file of that proof's job.
  for (const bytes of read.some(isProof) ? [] : read.filter((_, index) => arePacks[index])) packs.add(bytes);
  const former = [...files.values()].find(isProof);
  if (former && read.some((bytes) => isProof(bytes) && (packs.has(bytes) || !areEqual(bytes, former)))) {
    files.clear();
    modules.clear();
    if (find('args').value === known.text) know([]);
  }
  if (read.some((bytes) => packs.has(bytes))) {
    know([]);
    find('env').value = '';
  }
  const names = new Set();
  for (const [index, bytes] of read.entries()) {
    // A file must not hide another one of its name that came with it.
    let { name } = list[index];
    while (names.has(name) && !areEqual(bytes, files.get(name))) name += ` (${index + 1})`;
    names.add(name);
    files.set(name, bytes);
  }
}

/**
 * Adds files and checks them. Returns the result, unless more files have come since.
 * @param {File[]} list
 * @param {Awaited<ReturnType<typeof packedIn>>[]} pages
 */
async function add(list, pages = []) {
  const signal = restart();
  const loose = [];
  try {
    for (const file of list) {
      pageNames.delete(file.name);
      // Another page says what its author wants; this one checks the files in it.
      const packed = await repacked(file);
      if (packed) pages.push(packed);
      else if (!(await isManifest(file))) loose.push(file);
    }
    // Files of an earlier page must not stand in for those that this one lacks.
    for (const name of pages.length ? files.keys() : []) {
      if (name.includes('/')) files.delete(name);
    }
    // All at once, so that no file replaces the proof of a page that came with it.
    await keep([...pages.flatMap((page) => page.files), ...loose]);
    for (const { args, env } of pages) {
      know(args);
      find('env').value = env;
    }
  } catch (error) {
    return say(['', 'Cannot be decided here', `${/** @type {Error} */ (error).message} Use the command \`node verify\`.`]);
  }
  const isAlone = !signal.aborted;
  if (files.size) return update().then((result) => (isAlone ? result : undefined));
  const remedy = 'Drop the ZIP file itself, or the files in its folders `result`, `input` and `job`.';
  return list.length ? say(['', 'This is only the manifest of a pack', remedy]) : undefined;
}

/** Checks exactly these files for the web UI, whatever else the user drops here. */
async function verifyFiles(/** @type {File[]} */ list) {
  startOver();
  const result = await add(list);
  const agrees = result?.verdict === 'agree' && !(expectedKey() && otherSigner(result, expectedKey()));
  return { agrees, claim: result?.proof?.claim, caveat: agrees ? caveatsOf(result)[0]?.[1] : undefined };
}

find('files').onchange = (/** @type {any} */ event) => {
  const chosen = [...event.target.files];
  // So the same file can be chosen again after a change.
  event.target.value = '';
  add(chosen);
};
find('again').onclick = update;
document.ondragover = (event) => {
  event.preventDefault();
  find('drop').classList.add('over');
};
document.ondragleave = () => find('drop').classList.remove('over');
document.ondrop = (event) => {
  event.preventDefault();
  find('drop').classList.remove('over');
  add([...(event.dataTransfer?.files ?? [])]);
};

const own = await packedIn(document, (location.protocol === 'file:' && location.pathname.split('/').pop()) || '');
if (own.files.length) {
  // The recipient of this page wants a verdict, and has no files to drop.
  find('details').after(find('settings'), find('intro'));
  await add([], [own]);
}
// Somebody can have chosen files before this script ran.
if (find('files').files.length) await add([...find('files').files]);
Object.assign(globalThis, { verifyFiles });
