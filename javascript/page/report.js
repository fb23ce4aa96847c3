// @ts-check
// Shows the result of a check: its headings, the most important one first, then its files and its proof.

import { clearDetails, element, elementsOf, find, printable, prose } from './elements.js';

/**
 * @typedef {import('../index.js').Verdict} Verdict
 * @typedef {[kind: string, title: string, text: string]} Finding `kind` is `good`, `caution`, `bad` or empty
 */

/** Most files of a pack that are listed. */
const LISTED_MAX = 500;

/** The verdict on the claim alone, whatever files are here. */
export const ranAs = (/** @type {any} */ result) => result.run ?? result;

const jobSigners = (/** @type {Verdict} */ result) => (result.video ?? result.split ?? result.view?.session)?.signers ?? [];

export function say(/** @type {Finding[]} */ ...findings) {
  const shown = findings.flatMap(([className, title, text], index) => [element(index ? 'h3' : 'h2', title, { className }), prose('p', text)]);
  find('verdict').replaceChildren(...shown);
  find('verdict').className = findings[0]?.[0] ?? '';
}

/**
 * @param {any} result
 * @param {[string, Uint8Array][]} files
 * @param {string} key the signer that the reader expects; or empty
 * @returns {Finding[]}
 */
export function findingsOf(result, files, key) {
  const run = runOf(result);
  if (run[0] === 'bad') return [run];
  const ofKey = key && result.proof && otherSigner(result, key);
  if (ofKey) return [ofKey];
  const ofFiles = fileVerdict(result, files);
  if (!ofFiles && result.is_running) return [];
  const caveats = caveatsOf(result);
  if (ofFiles?.[0] !== 'bad') {
    const others = ofFiles ? [...caveats, ofFiles] : caveats;
    return result.verdict === 'not comparable' ? [run, ...others] : [...others, run];
  }
  // A file that does not match never gets a positive verdict.
  const made = 'The proof itself is true: this browser ran the program again, and it made what is shown below.';
  return [ofFiles, ...caveats, run[0] === 'good' ? ['', 'What the program made', made] : run];
}

/**
 * Returns why even a true proof may not be what its reader has ordered, under one heading.
 * @returns {Finding[]}
 */
export function caveatsOf(/** @type {Verdict} */ { proof, unknown_program, view }) {
  if (!proof) return [];
  const failure = `The proof says that the run ended with \`${proof.outcome.code}\`, so any output may be incomplete.`;
  const doubt = `The program is not checked: ${unknown_program}.`;
  if (proof.outcome.code === 'done' || view?.session) return unknown_program ? [['caution', "The program is the sender's own", doubt]] : [];
  if (!unknown_program) return [['bad', 'The run failed', failure]];
  return [['bad', "The run failed, and the program is the sender's own", `${failure} ${doubt}`]];
}

/** @returns {Finding | undefined} */
export function otherSigner(/** @type {Verdict} */ result, /** @type {string} */ key) {
  if (!/^[0-9a-f]{64}$/.test(key)) {
    return ['bad', 'The expected key is not valid', 'A public key has 64 hexadecimal digits. Its owner gets it from `node key show`.'];
  }
  const signers = [(result.certificate ?? result.proof)?.signer, ...jobSigners(result)];
  const index = signers.findIndex((signer) => signer !== key);
  if (index < 0) return undefined;
  return ['bad', 'Signed by another key', `${index ? 'One of the jobs' : 'The proof'} is signed by \`${signers[index]}\`, not by the key that you expect.`];
}

/**
 * Tells whether a file is the one of the proof. That needs no run.
 * Returns `undefined` if no file can be meant, or only a run can tell.
 * @returns {Finding | undefined}
 */
function fileVerdict(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  const kindOf = (/** @type {number} */ index) => result.view?.kinds?.[index].replace('audio', 'audio file') ?? 'file';
  const placed = files.map(([name], index) => ({ name, kind: kindOf(index), place: result.places?.[index] }));
  const isUndecided = result.is_tree && !result.outcome;
  const unmatched = isUndecided ? [] : placed.filter(({ place }) => place === null);
  const outputs = placed.filter(({ place }) => place?.startsWith('output'));
  const named = (/** @type {{ name: string }[]} */ some) => some.map(({ name }) => `“${printable(name)}”`).join(' and ');
  const [first] = unmatched.length ? unmatched : outputs;
  if (!first) return undefined;
  if (unmatched.length) {
    const title = unmatched.length === 1 ? `This is another ${first.kind}` : 'These are other files';
    const rest = outputs.length ? ` ${named(outputs)} belongs to it.` : '';
    return ['bad', title, `${named(unmatched)}: not the ${first.kind} that this proof is about, nor any other file of it.${rest}`];
  }
  const [title, is] = outputs.length === 1 ? [`This is the ${first.kind} of the proof`, 'is'] : ['These are the files of the proof', 'are'];
  return ['good', title, `${named(outputs)} ${is}, to the last bit, what the signer says that the program made.`];
}

/** The reader may paste a command into a shell, so a stranger's name is a part of it only if it is plain. */
const shellWord = (name = '') => (/^\w[\w.-]*$/.test(name) ? name : 'FILE');

/** @returns {Finding} what the run has shown */
function runOf(/** @type {any} */ result) {
  const { verdict, why } = ranAs(result);
  const reason = why ? printable(`${why[0].toUpperCase()}${why.slice(1)}.`) : '';
  if (result.is_running) return ['', 'Running the program', 'This browser runs the program again, to see whether it makes the same.'];
  if (verdict === 'agree') {
    const { code } = result.proof.outcome;
    const what = code === 'done' ? 'the same output' : 'the same outcome';
    return ['good', 'Agrees', `This browser ran the program again, and found ${what} with the same gas, to the last unit.`];
  }
  if (verdict === 'disagree') return ['bad', 'Disagrees', `${reason} So this result is false.`];
  if (verdict === 'invalid') return ['bad', 'Not a valid proof', reason];
  if (result.view?.session) {
    const shown = 'The cells below match their signed proofs; this does not cover other files.';
    return ['', 'Signed; not run again', `${shown} ${reason} To run each cell again, use \`node verify ${shellWord(result.file)}\`.`];
  }
  if (result.omitted) {
    const remedy = 'Drop the files here, too, or type the environment. The sender can include all with `node proof pack --complete --with-env`.';
    return ['', 'Signed; not run yet', `${reason} ${remedy}`];
  }
  if (result.is_missing) return ['', 'Signed; not run yet', `${reason} Drop it here, too.`];
  if (verdict === 'not comparable') return ['', 'These files are not those of the proof', reason];
  return ['', 'Cannot be decided here', reason.includes('`node verify`') ? reason : `${reason} The command \`node verify\` may decide it.`];
}

export function showDetails(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  clearDetails();
  if (!result.proof) return;
  const details = find('details');
  if (result.view) details.append(elementsOf(result.view));
  if (result.claims) details.append(element('h2', 'The claim'), ...result.claims.map((/** @type {string} */ it) => prose('p', it)));
  const doubts = result.unknown_program ? [{ part: 'program', status: 'not checked', detail: result.unknown_program }] : [];
  if (result.parts?.length) details.append(element('h2', 'Files in the pack'), listOfParts([...doubts, ...result.parts]));
  details.append(element('h2', 'The proof'), listOfFacts(result, files));
}

function listOfFacts(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  const { job, output, gas, outcome } = result.proof;
  const rows = element('dl', '', { className: 'rows' });
  const row = (/** @type {string} */ name, /** @type {string} */ text) =>
    rows.append(element('dt', name), prose('dd', text));
  const signer = result.certificate ?? { signer: result.proof.signer, short: result.short };
  row('Signed by', `${signer.short} (key ${signer.signer})`);
  for (const { owner, signer } of result.certificate?.owners ?? []) row(`Agreed: ${owner}`, `key ${signer}`);
  for (const key of jobSigners(result)) {
    if (key !== signer.signer) row('Some jobs signed by', `key ${key}`);
  }
  const isUndecided = result.is_tree && !result.outcome;
  for (const [index, [name]] of files.entries()) {
    if (!result.places) break;
    const place = result.places[index];
    const unplaced = isUndecided ? 'only a run tells: this proof is about several files at once' : 'no part of this proof';
    row(printable(name), place ? `the ${place} of this proof` : unplaced);
  }
  if (result.video) {
    row('Claimed conversion', `${printable(result.video.to)}, in ${result.video.jobs} jobs`);
  } else if (result.view?.session) {
    row('Cells', `${result.view.session.cells}, of which ${result.view.session.failed} failed`);
  } else if (result.split) {
    row('Claimed job', `${result.split.parts} parts${result.split.is_reduced ? ' and a reduce step' : ''}`);
  } else {
    row('Module', `BLAKE3 ${job.module}`);
    row('Claimed outcome', outcome.code);
    row('Claimed output', `${output.bytes} bytes, BLAKE3 ${output.blake3}`);
    row('Claimed gas', String(gas));
  }
  if (result.seconds) row('Run here', `${result.seconds.toFixed(2)} s, ${result.gas ?? '–'} gas`);
  return rows;
}

/** Lists the files of a pack, the confirmed ones last. */
function listOfParts(/** @type {NonNullable<Verdict['parts']>} */ parts) {
  const classes = { refuted: 'bad', 'not checked': '', confirmed: 'good' };
  const sorted = Object.keys(classes).flatMap((status) => parts.filter((part) => part.status === status));
  const list = element('dl', '', { id: 'parts', className: 'rows' });
  for (const { part, status, detail } of sorted.slice(0, LISTED_MAX)) {
    const description = prose('dd', detail);
    description.prepend(`${printable(part)}: `);
    list.append(element('dt', status, { className: classes[status] }), description);
  }
  if (parts.length > LISTED_MAX) list.append(element('dt', 'not listed'), element('dd', `${parts.length - LISTED_MAX} more files`));
  return list;
}
