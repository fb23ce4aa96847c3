// @ts-check
// The jobs of a proof of any kind: how they are read, and how several run in turn.

/**
 * @typedef {import('./index.js').Files & { joinedArgs?: Uint8Array, environment?: Uint8Array }} JobFiles
 *   arguments and environment may also be the bytes that the proof names
 * @typedef {{ proof: import('./index.js').Proof, module_is_included: boolean, settings: string }} SignedJob
 *   `settings` is equal for jobs that differ only in their inputs and the names of these
 * @typedef {object} JobChecker checks of single jobs
 * @property {import('./layout.js').Layout} layout
 * @property {(bytes: Uint8Array) => string} digest
 * @property {(proof: Uint8Array) => SignedJob} read throws a `FormatError` unless the signature is valid
 * @property {(files: JobFiles, onProgress: (share: number) => void, onRead?: (read: any) => void) => Promise<any>} run
 */

export const missing = (/** @type {string} */ what) =>
  /** @type {const} */ ({ verdict: 'unverifiable', why: `a file is missing: ${what}`, is_missing: true });

export const signersOf = (/** @type {SignedJob[]} */ jobs) => [...new Set(jobs.map((job) => job.proof.signer))];

/** The environment as the job has it: `NAME=VALUE`, with a zero byte between two. */
export function environmentOf(/** @type {Record<string, string> | undefined} */ variables = {}) {
  return Object.entries(variables)
    .map(([name, value]) => `${name}=${value}`)
    .join('\0');
}

/**
 * Runs jobs in order, until one does not agree.
 * @param {SignedJob[]} jobs
 * @param {(share: number) => void} onProgress
 * @param {(index: number, onProgress: (share: number) => void) => Promise<any>} runOne
 * @returns {Promise<import('./index.js').Verdict>}
 */
export async function runAll(jobs, onProgress, runOne) {
  const claimed = jobs.reduce((sum, job) => sum + job.proof.gas, 0);
  let gas = 0;
  let seconds = 0;
  for (const [index, { proof }] of jobs.entries()) {
    const ran = await runOne(index, (share) => onProgress((gas + share * proof.gas) / claimed));
    if (ran.verdict !== 'agree') return { verdict: ran.verdict, why: `job ${index + 1} of ${jobs.length}: ${ran.why}` };
    gas += ran.gas;
    seconds += ran.seconds;
  }
  return { verdict: 'agree', gas, seconds };
}
