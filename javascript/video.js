// @ts-check
// Checks the proof of a video, which has the proofs of many jobs: the split, the segments, the audio and
// the concatenation. host/media/video/proof.rs defines the format, plan.rs that of plans, and
// host/split/recipe.rs that of recipes.

import { assemble, FormatError, lengthOf, openContainer, Postcard, startsWith } from './bytes.js';
import { missing, runAll, signersOf } from './jobs.js';

const VIDEO_MAGIC = 'FLMPROF1';

/**
 * @typedef {import('./bytes.js').Piece} Piece
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 * @typedef {{ proof: Uint8Array, args: string[], slice?: Piece[] }} Step
 * @typedef {{ to: string, plan: Uint8Array, steps: Step[], recipe?: Uint8Array, rest: Uint8Array }} VideoProof
 */

export const isVideoProof = (/** @type {Uint8Array} */ bytes) => startsWith(bytes, VIDEO_MAGIC);

/** Returns whether the built-in workloads for videos have run all jobs. The first job makes the plan. */
export const areVideoPrograms = (/** @type {(string | null)[]} */ programs) =>
  programs[0] === 'mux' && programs.every((name) => ['mux', 'video', 'audio'].includes(name ?? ''));

/** @returns {Promise<VideoProof>} */
export async function parseVideo(/** @type {Uint8Array} */ bytes) {
  const stored = await openContainer(bytes, VIDEO_MAGIC);
  const [to, split, plan] = [stored.text(), stored.bytes(), stored.bytes()];
  const [jobs, last] = [stored.list(stored.bytes), stored.bytes()];
  const [recipe, rest] = [stored.option(stored.bytes), stored.bytes()];
  const planned = new Postcard(plan, 'filmpln1');
  const readStep = () => ({ workload: planned.text(), args: planned.list(planned.text) });
  const segments = planned.list(() => ({ ...readStep(), frames: planned.number(), slice: planned.pieces() }));
  const concatenation = readStep();
  // Otherwise the bytes of the recipe would pass for the video.
  const needsRecipe = ['mux', 'film'].includes(concatenation.workload);
  if (needsRecipe !== (recipe !== undefined)) throw new FormatError('its recipe is missing, or out of place');
  if (segments.length !== jobs.length) throw new FormatError('it has another number of jobs than its plan');
  const steps = [
    { proof: split, args: ['cut', to] },
    ...segments.map(({ args, slice }, index) => ({ proof: jobs[index], args, slice })),
    { proof: last, args: concatenation.args },
  ];
  return { to, plan, steps, recipe, rest };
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
  const { to, plan, steps, recipe, rest } = await parseVideo(files.proof);
  const jobs = steps.map(({ proof }) => checker.read(proof));
  if (jobs.some((job) => job.proof.outcome.code !== 'done')) throw new FormatError('one of its jobs has failed');
  const isPlain = jobs.every(({ proof: { job } }) => job.world.output === 'stdout' && job.assets.length === 0);
  if (!isPlain) throw new FormatError('one of its jobs belongs to another conversion');

  const last = steps.length - 1;
  const is = (/** @type {Uint8Array | undefined} */ file, /** @type {{ blake3: string }} */ named) =>
    file !== undefined && checker.digest(file) === named.blake3;
  const [split, concatenation] = [jobs[0].proof, jobs[last].proof];
  if (!is(plan, split.output)) throw new FormatError('its plan is not the output of the split');
  if (recipe && !is(recipe, concatenation.output)) throw new FormatError('its recipe is not the output of the concatenation');
  const pieces = recipe && new Postcard(recipe, 'recipe 1').pieces();
  const { input } = concatenation.job;
  const isOutput = (/** @type {Uint8Array} */ file) =>
    pieces ? is(restore(pieces, file, rest, input.bytes), input) : is(file, concatenation.output);

  const given = [...(files.files ?? []), files.slice, files.module, ...(files.modules ?? [])].filter((it) => it !== undefined);
  const found = new Map(given.map((file) => [checker.digest(file), file]));
  const placeOf = (/** @type {Uint8Array} */ file) => {
    const isModule = jobs.some((job) => job.proof.job.module === checker.digest(file));
    const places = [isOutput(file) && 'output', isModule && 'module', is(file, split.job.input) && 'slice'];
    return places.filter(Boolean).join(', ') || null;
  };
  const about = { video: { to, jobs: jobs.length, signers: signersOf(jobs) }, places: (files.files ?? []).map(placeOf) };
  const said = { ...jobs[last], ...about };
  onRead(said);

  if (files.args?.length && files.args.join('\0') !== to) {
    return { ...said, verdict: 'not comparable', why: `the proof is of another conversion: \`${to}\`` };
  }
  const source = found.get(split.job.input.blake3);
  if (!source && files.slice) return { ...said, verdict: 'not comparable', why: 'the proof is of another source video' };
  if (!source) return { ...said, ...missing(`the source video, a file of ${split.job.input.bytes} bytes`) };
  const lacking = jobs.find((job) => !found.has(job.proof.job.module));
  if (lacking) return { ...lacking, ...about, ...missing(`the module ${lacking.proof.job.module}`) };

  /** @type {Uint8Array[]} */
  const outputs = [];
  const ran = await runAll(jobs, onProgress, async (index, onShare) => {
    const { proof, args, slice: planned } = steps[index];
    const slice = index === 0 ? source : assemble(planned ?? outputs, source);
    const job = await checker.run({ proof, args, slice, module: found.get(jobs[index].proof.job.module) }, onShare);
    if (planned) outputs.push(job.output);
    // The proof itself has supplied the slice and the arguments, so a difference refutes it.
    const isRefuted = job.verdict === 'not comparable' && !job.why.includes('execution profile');
    return isRefuted ? { ...job, verdict: 'disagree' } : job;
  });
  return { ...said, ...ran };
}
