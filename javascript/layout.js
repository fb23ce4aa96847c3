// @ts-check
// Calls host/layout in `verify.wasm`, which reads packs, names the files of a result, and words claims and verdicts.

import { FormatError } from './bytes.js';

/**
 * @typedef {object} NamedFile
 * @property {string} name in its normal form; that of a directory ends with a slash
 * @property {Uint8Array} bytes
 * @property {boolean} [is_system] whether an operating system has added it
 * @property {string} [place] what it is in the proof, once it has been compared
 * @property {string} [fault] why it is a false output
 * @typedef {{ path: string, blake3: string | null }[]} OutputTree
 * @typedef {{ proof: string, inputs: string[], omitted: import('./index.js').OmittedPart[] }} Manifest
 * @typedef {{ name: string, size: number, is_system: boolean }} PackEntry
 * @typedef {{ proof: Uint8Array, args?: Uint8Array | string, environment?: Uint8Array | string }} KnownJob
 * @typedef {NonNullable<import('./index.js').Verdict['parts']>} Parts
 */

export class Layout {
  /** @type {Uint8Array} */
  pack = new Uint8Array();
  /** The content of the entry that is being read. */
  content = new Uint8Array();

  /**
   * @param {import('./check.js').Instance} instance
   * @param {(bytes: Uint8Array) => string} digest
   */
  constructor(instance, digest) {
    this.instance = instance;
    this.digest = digest;
  }

  /** @returns {{ manifest: Manifest, entries: PackEntry[], outside: string[] } | undefined} nothing for too many entries */
  openPack(/** @type {Uint8Array} */ pack, /** @type {number} */ entriesMax) {
    this.pack = pack;
    const listed = this.#call('open_pack', pack.length, entriesMax);
    return listed.is_too_large ? undefined : { manifest: listed[0], entries: listed[1], outside: listed[2] };
  }

  checkPackSize(/** @type {number} */ provenBytes) {
    this.#call('check_pack_size', provenBytes);
  }

  readEntry(/** @type {number} */ index, /** @type {number} */ size) {
    this.content = new Uint8Array(size);
    this.#call('copy_entry', index);
    return this.content;
  }

  /** @returns {{ name: string, is_system: boolean }[]} */
  normalNames(/** @type {string[]} */ paths) {
    return this.request('normal_names', { paths });
  }

  /**
   * Returns the `places` of the whole output, and the names of the files of `tree`: in the output's
   * `directory`, and after `node convert`.
   * @returns {{ stem: string, places: string[], part_outputs: string, directory: string, in_directory: string[], converted: string[] }}
   */
  resultNames(/** @type {string} */ proof_name, /** @type {KnownJob} */ job, /** @type {OutputTree} */ tree = []) {
    return this.request('result_names', { proof_name, paths: tree.map(({ path }) => path) }, [job]);
  }

  /** Returns a verdict if a file has the name of another file of these jobs. */
  misnamedFile(/** @type {KnownJob[]} */ jobs, /** @type {NamedFile[]} */ files) {
    const why = this.request('misnamed_file', this.#digests(files), jobs);
    return why ? { verdict: 'not comparable', why } : undefined;
  }

  /** @returns {{ claim: string, program: string | null, is_senders: boolean, doubt: string, script: string | null, parts: Parts }} */
  describeJob(/** @type {KnownJob} */ job, /** @type {NamedFile[]} */ files) {
    return this.request('describe_job', this.#digests(files), [job]);
  }

  /** @returns {[parts: Parts, objection: { verdict: string, why: string } | null]} */
  reportFiles(/** @type {Omit<NamedFile, 'bytes'>[]} */ files, /** @type {string} */ verdict) {
    const compared = files.map(({ name, place, fault }) => [name, place, fault]);
    return this.request('report_files', { compared, jobs_agree: verdict === 'agree' });
  }

  #digests(/** @type {NamedFile[]} */ files) {
    return { job_files: files.map(({ name, bytes }) => [name, this.digest(bytes)]) };
  }

  request(/** @type {string} */ name, /** @type {object} */ request, /** @type {KnownJob[]} */ jobs = []) {
    const { send } = this.instance;
    for (const { proof } of jobs) send('any', proof);
    send('args', jobs[0]?.args);
    send('environment', jobs[0]?.environment);
    // Rust refuses half of a surrogate pair, which the name of a file can have.
    send('request', JSON.stringify(request, (_, it) => (typeof it === 'string' ? it.replace(/\p{Cs}/gu, '\ufffd') : it)));
    return this.#call(name);
  }

  #call(/** @type {string} */ name, /** @type {number[]} */ ...values) {
    const response = this.instance.ask(() => this.instance.host[name](...values));
    if (response?.refusal && !response.is_too_large) throw new FormatError(response.refusal);
    return response;
  }
}
