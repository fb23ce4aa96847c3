// @ts-check
// Calls host/view in `verify.wasm`, which renders jobs and sessions. It gets only files that a proof signs.

/** The part of a file that can be shown as text: `TEXT_BYTES_MAX` in host/view. */
const SHOWN_BYTES_MAX = 256 << 10;

/** Longest tree whose files are shown. A longer one is offered as an archive. */
const ARCHIVE_BYTES_MAX = 256 << 20;

/**
 * @typedef {{ role?: string, name: string, bytes: Uint8Array, size?: number }} ViewedFile
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 * @typedef {import('./layout.js').KnownJob} KnownJob
 */

/**
 * @param {string} method a function of src/view.rs
 * @param {ViewedFile[]} files
 * @param {KnownJob | undefined} job
 * @param {JobChecker} checker
 */
function callView(method, files, job, { layout }) {
  const { send } = layout.instance;
  send('proof', job?.proof ?? '');
  send('args', job?.args ?? '');
  for (const { role = '', bytes } of files) send('any', ['', 'archive', 'log'].includes(role) ? bytes : bytes.subarray(0, SHOWN_BYTES_MAX));
  const sent = files.map(({ role = '', name, bytes, size = bytes.length }) => ({ role, name, size, is_whole: size === bytes.length }));
  return layout.request(method, sent);
}

/** @type {(...call: Parameters<typeof callView>) => import('./index.js').View} */
function renderView(method, files, job, checker) {
  const { host, response } = checker.layout.instance;
  const { types, ...view } = callView(method, files, job, checker);
  const fileAt = (/** @type {string | null} */ type, /** @type {number} */ index) => {
    if (index < files.length) return ['given', undefined].includes(files[index].role) ? null : { type, bytes: files[index].bytes };
    host.extracted_file(index - files.length);
    return { type, bytes: response().slice() };
  };
  return { ...view, files: types.map(fileAt) };
}

/** @type {(files: ViewedFile[], job: KnownJob, checker: JobChecker) => boolean} */
export const isSignedTree = (files, job, checker) => callView('compare_tree', files, job, checker);

/** @type {(files: ViewedFile[], checker: JobChecker) => import('./index.js').View} */
export const viewSession = (files, checker) => renderView('view_session', files, undefined, checker);

/**
 * Replaces what a check has collected for the view with the view itself.
 * @param {any} found
 * @param {import('./index.js').Files} given
 * @param {JobChecker} checker
 */
export function withView({ subject, signedOutputs, ...found }, given, checker) {
  if (!given.with_view || !subject || !found.proof) return found;
  const isSigned = (/** @type {Uint8Array} */ bytes) => checker.digest(bytes) === found.proof.output.blake3;
  const dropped = (given.files ?? []).map((bytes, index) => ({ role: 'given', name: given.names?.files[index] ?? '', bytes }));
  // The files of a tree get their places from the rerun, whose output need not be the signed one.
  const differs = found.output && found.verdict !== 'agree' && !isSigned(found.output);
  const placed = dropped.filter(({ bytes }, index) => found.places?.[index]?.startsWith('output') && (!differs || isSigned(bytes)));
  /** @type {ViewedFile[]} */
  const outputs = signedOutputs?.length ? signedOutputs : placed;
  if (!outputs.length && found.output && !differs) outputs.push({ name: '', bytes: found.output });
  const isArchive = (/** @type {Uint8Array} */ bytes) =>
    ['tree', 'changes'].includes(found.proof.job.world.output) && bytes.length <= ARCHIVE_BYTES_MAX && isSigned(bytes);
  const files = [
    ...outputs.map(({ name, bytes }) => ({ name, bytes, role: isArchive(bytes) ? 'archive' : 'output' })),
    ...subject.sources,
    ...dropped,
    { role: 'log', name: '', bytes: new TextEncoder().encode(found.log ?? '') },
  ];
  const view = renderView('view_job', files, found.video || found.split ? undefined : subject.job, checker);
  return { ...found, view: { ...view, programs: subject.programs } };
}
