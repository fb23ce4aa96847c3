// @ts-check
// Checks the proof of a video, which has the proofs of many jobs: the split, the segments, the audio and
// the concatenation. host/media/video/proof.rs defines the format, plan.rs that of plans, and
// host/split/recipe.rs that of recipes.

const VIDEO_MAGIC = 'FLMPROF1';

/** Longest contents of a proof, as in the node. */
const CONTENTS_BYTES_MAX = 512 << 20;

/**
 * @typedef {Uint8Array | { offset: number, length: number }} Piece literal bytes, or a range of the source
 * @typedef {{ proof: Uint8Array, args: string[], slice?: Piece[] }} Step
 * @typedef {{ to: string, plan: Uint8Array, steps: Step[], recipe?: Uint8Array, rest: Uint8Array }} VideoProof
 * @typedef {object} JobChecker checks of single jobs
 * @property {(files: import('./index.js').Files) => Promise<any>} read checks the signature, and places the files
 * @property {(files: import('./index.js').Files, onProgress: (share: number) => void) => Promise<any>} run
 */

const startsWith = (/** @type {Uint8Array} */ bytes, /** @type {string} */ magic) =>
  String.fromCharCode(...bytes.subarray(0, magic.length)) === magic;

export const isVideoProof = (/** @type {Uint8Array} */ bytes) => startsWith(bytes, VIDEO_MAGIC);

/** Reads values in the postcard format. */
class Postcard {
  constructor(/** @type {Uint8Array} */ data, magic = '') {
    if (!startsWith(data, magic)) throw new Error('a part has an unknown version');
    this.data = data.subarray(magic.length);
  }

  take(/** @type {number} */ length) {
    if (!(length <= this.data.length)) throw new Error('it is too short');
    const taken = this.data.subarray(0, length);
    this.data = this.data.subarray(length);
    return taken;
  }

  number() {
    for (let value = 0, unit = 1; ; unit *= 128) {
      const [byte] = this.take(1);
      value += (byte & 127) * unit;
      if (byte < 128) return value;
    }
  }

  /** @type {<T>(item: () => T) => T[]} */
  list = (item) => {
    const items = [];
    for (let left = this.number(); left > 0; left--) items.push(item());
    return items;
  };
  bytes = () => this.take(this.number());
  text = () => new TextDecoder().decode(this.bytes());
  /** @returns {Piece[]} */
  pieces = () => this.list(() => (this.number() ? { offset: this.number(), length: this.number() } : this.bytes()));

  /** Returns the arguments of a step, and skips the name of its workload. */
  args() {
    this.text();
    return this.list(this.text);
  }
}

async function gunzip(/** @type {Uint8Array} */ bytes) {
  const stream = new Blob([/** @type {any} */ (bytes)]).stream().pipeThrough(new DecompressionStream('gzip'));
  const [reader, chunks] = [stream.getReader(), /** @type {Uint8Array[]} */ ([])];
  for (let length = 0; length <= CONTENTS_BYTES_MAX; ) {
    const { value } = await reader.read();
    if (!value) return assemble(chunks);
    chunks.push(value);
    length += value.length;
  }
  throw new Error(`it has more than ${CONTENTS_BYTES_MAX} bytes`);
}

/** @returns {Promise<VideoProof>} */
async function parse(/** @type {Uint8Array} */ bytes) {
  const stored = new Postcard(await gunzip(bytes.subarray(VIDEO_MAGIC.length)));
  const [to, split, plan] = [stored.text(), stored.bytes(), stored.bytes()];
  const [jobs, last] = [stored.list(stored.bytes), stored.bytes()];
  const [recipe, rest] = [stored.number() ? stored.bytes() : undefined, stored.bytes()];
  const planned = new Postcard(plan, 'filmpln1');
  const segments = planned.list(() => ({ args: planned.args(), frames: planned.number(), slice: planned.pieces() }));
  if (segments.length !== jobs.length) throw new Error('it has another number of jobs than its plan');
  const steps = [
    { proof: split, args: ['cut', to] },
    ...segments.map(({ args, slice }, index) => ({ proof: jobs[index], args, slice })),
    { proof: last, args: planned.args() },
  ];
  return { to, plan, steps, recipe, rest };
}

const lengthOf = (/** @type {Piece[]} */ pieces) => pieces.reduce((sum, piece) => sum + piece.length, 0);

/** Returns the file that a recipe makes of its source. */
function assemble(/** @type {Piece[]} */ pieces, /** @type {Uint8Array} */ source = new Uint8Array()) {
  const file = new Uint8Array(lengthOf(pieces));
  let at = 0;
  for (const piece of pieces) {
    file.set('offset' in piece ? source.subarray(piece.offset, piece.offset + piece.length) : piece, at);
    at += piece.length;
  }
  return file;
}

/** Returns the source of `length` bytes from which a recipe makes `video`; `undefined` if there is none. */
function restore(/** @type {Piece[]} */ pieces, /** @type {Uint8Array} */ video, /** @type {Uint8Array} */ rest, length = 0) {
  if (lengthOf(pieces) !== video.length || length > video.length + rest.length) return undefined;
  const [source, ranges] = [new Uint8Array(length), [{ offset: length, length: 0 }]];
  let at = 0;
  for (const piece of pieces) {
    if ('offset' in piece) {
      if (piece.offset + piece.length > length) return undefined;
      source.set(video.subarray(at, at + piece.length), piece.offset);
      ranges.push(piece);
    }
    at += piece.length;
  }
  let [end, used] = [0, 0];
  for (const range of ranges.sort((one, other) => one.offset - other.offset)) {
    const gap = Math.max(range.offset - end, 0);
    source.set(rest.subarray(used, used + gap), end);
    [end, used] = [Math.max(end, range.offset + range.length), used + gap];
  }
  return assemble(pieces, source).every((byte, index) => byte === video[index]) ? source : undefined;
}

/**
 * Checks all signatures and places the files, then runs each job again.
 * @param {import('./index.js').Files} files
 * @param {JobChecker} checker
 * @param {(share: number) => void} onProgress
 * @param {(read: any) => void} onRead
 * @returns {Promise<import('./index.js').Verdict>}
 */
export async function checkVideo(files, checker, onProgress = () => {}, onRead = () => {}) {
  const damaged = (/** @type {string} */ why) => /** @type {const} */ ({ verdict: 'invalid', why: `the proof is damaged: ${why}` });
  const video = await parse(files.proof).catch((error) => String(error.message || 'it cannot be decompressed'));
  if (typeof video === 'string') return damaged(video);
  const { to, plan, steps, recipe, rest } = video;
  /** @type {any[]} */
  const jobs = [];
  for (const { proof } of steps) jobs.push(await checker.read({ proof }));
  const invalid = jobs.find((job) => job.verdict);
  if (invalid) return invalid;
  if (jobs.some((job) => job.proof.outcome.code !== 'done')) return damaged('one of its jobs has failed');

  const last = steps.length - 1;
  const is = async (/** @type {string} */ place, /** @type {number} */ step, /** @type {Uint8Array | undefined} */ file) =>
    file !== undefined && (await checker.read({ proof: steps[step].proof, files: [file] })).places[0]?.includes(place);
  if (!(await is('output', 0, plan))) return damaged('its plan is not the output of the split');
  if (recipe && !(await is('output', last, recipe))) return damaged('its recipe is not the output of the concatenation');
  const pieces = recipe && new Postcard(recipe, 'recipe 1').pieces();
  const isOutput = (/** @type {Uint8Array} */ file) =>
    pieces ? is('slice', last, restore(pieces, file, rest, jobs[last].proof.job.input.bytes)) : is('output', last, file);

  // The files by their places, and the modules by their digests.
  const [found, places] = [new Map(), /** @type {(string | null)[]} */ ([])];
  const stepsOfModules = new Map(jobs.map((job, step) => [job.proof.job.module, step]));
  for (const file of [...(files.files ?? []), files.slice, files.module, ...(files.modules ?? [])].filter((it) => it !== undefined)) {
    let place = (await is('slice', 0, file)) ? 'slice' : (await isOutput(file)) ? 'output' : null;
    found.set(place, file);
    for (const [digest, step] of place ? [] : stepsOfModules) {
      if (!(await is('module', step, file))) continue;
      found.set(digest, file);
      place = 'module';
    }
    places.push(place);
  }
  const signers = [...new Set(jobs.map((job) => job.proof.signer))];
  const about = { video: { to, jobs: jobs.length, signers }, places: places.slice(0, files.files?.length ?? 0) };
  const said = { ...jobs[last], ...about };
  onRead(said);

  if (files.args?.length && files.args.join('\0') !== to) {
    return { ...said, verdict: 'not comparable', why: `the proof is of another conversion: \`${to}\`` };
  }
  const source = found.get('slice');
  if (!source && files.slice) return { ...said, verdict: 'not comparable', why: 'the proof is of another source video' };
  const missing = (/** @type {string} */ what) => ({ verdict: 'unverifiable', why: `a file is missing: ${what}`, is_missing: true });
  if (!source) return { ...said, ...missing(`the source video, a file of ${jobs[0].proof.job.input.bytes} bytes`) };
  const lacking = jobs.find((job) => !found.has(job.proof.job.module));
  if (lacking) return { ...lacking, ...about, ...missing(`the module ${lacking.proof.job.module}`) };
  return { ...said, ...(await runAll(steps, jobs, found, checker, onProgress)) };
}

/** Runs the steps in order, until one does not agree. */
async function runAll(
  /** @type {Step[]} */ steps,
  /** @type {any[]} */ jobs,
  /** @type {Map<string, Uint8Array>} */ found,
  /** @type {JobChecker} */ checker,
  /** @type {(share: number) => void} */ onProgress,
) {
  const [source, outputs] = [found.get('slice'), /** @type {Uint8Array[]} */ ([])];
  const claimed = jobs.reduce((sum, job) => sum + job.proof.gas, 0);
  let [gas, seconds] = [0, 0];
  for (const [index, { proof, args, slice: pieces }] of steps.entries()) {
    const claim = jobs[index].proof;
    const slice = index === 0 ? source : pieces ? assemble(pieces, source) : assemble(outputs);
    const files = { proof, args, slice, module: found.get(claim.job.module) };
    const ran = await checker.run(files, (share) => onProgress((gas + share * claim.gas) / claimed));
    if (ran.verdict !== 'agree') {
      // The proof itself has supplied the slice and the arguments, so a difference refutes it.
      const isRefuted = ran.verdict === 'not comparable' && !ran.why.includes('execution profile');
      return { verdict: isRefuted ? 'disagree' : ran.verdict, why: `job ${index + 1} of ${steps.length}: ${ran.why}` };
    }
    if (pieces) outputs.push(ran.output);
    [gas, seconds] = [gas + ran.gas, seconds + ran.seconds];
  }
  return { verdict: 'agree', gas, seconds };
}
