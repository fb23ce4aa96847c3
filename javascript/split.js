// @ts-check
// The proof of a split job, and the links between its input, its parts and its reduce step.
// host/split/proof.rs defines the format.

import { assemble, FormatError, gunzip, openContainer, startsWith } from './bytes.js';
import { CutError, RecordFile } from './records.js';

const SPLIT_MAGIC = 'SPLPROF1';
const RECORD_FORMATS = ['lines', 'csv', 'tsv', 'escaped', 'record_lines'];

/** Most parts of a job, and most lines of a header or a record, as in the node. */
const PARTS_MAX = 200_000;
const LINES_MAX = 0xffff;

/** Most bytes that the compressed inputs of a job may have in memory. */
const CONTENT_BYTES_MAX = 1 << 30;

/** @typedef {import('./jobs.js').JobChecker} JobChecker */

export const isSplitProof = (/** @type {Uint8Array} */ bytes) => startsWith(bytes, SPLIT_MAGIC);

/** @returns {import('./records.js').RecordRule} */
function readRule(/** @type {import('./bytes.js').Postcard} */ stored) {
  const format = RECORD_FORMATS[stored.number()];
  const recordLines = format === 'record_lines' ? stored.number() : 1;
  const headerLines = stored.option(() => stored.number());
  if (!format || !recordLines || Math.max(recordLines, headerLines ?? 0) > LINES_MAX) {
    throw new FormatError('the proof has an unknown rule for records');
  }
  return { format, recordLines, headerLines };
}

/** Returns the content of a gzip file, and any other file as it is. */
async function contentOf(/** @type {Uint8Array} */ file, /** @type {number} */ bytesMax) {
  if (!startsWith(file, '\x1f\x8b\x08')) return file;
  const content = await gunzip([file], bytesMax, 'its content');
  // Engines differ in what they do with bytes behind the first member, which ends with its length.
  const stated = new DataView(file.buffer, file.byteOffset).getUint32(file.length - 4, true);
  if (stated !== content.length) throw new FormatError('it is not a single gzip member');
  return content;
}

export class SplitProof {
  /** Reads a proof, and checks its signatures. */
  static async read(/** @type {Uint8Array} */ bytes, /** @type {JobChecker} */ checker) {
    return new SplitProof(await openContainer(bytes, SPLIT_MAGIC), checker);
  }

  constructor(/** @type {import('./bytes.js').Postcard} */ stored, /** @type {JobChecker} */ checker) {
    this.digest = checker.digest;
    this.partBytes = stored.number();
    /** How each input file is cut; `undefined` if it is one part. */
    this.rules = stored.list(() => stored.option(() => readRule(stored)), PARTS_MAX);
    const parts = stored.list(stored.bytes, PARTS_MAX);
    if (!parts.length) throw new FormatError('the proof has no parts');
    const reduce = stored.option(stored.bytes);
    /** The proofs of all steps, in their order. */
    this.proofs = reduce ? [...parts, reduce] : parts;
    this.jobs = this.proofs.map(checker.read);
    this.parts = this.jobs.slice(0, parts.length).map((job) => job.proof);
    this.reduce = this.jobs.at(parts.length)?.proof;
    /** The names under which the guest has seen the parts: one, or that of each file. */
    this.inputNames = new Set(this.parts.map((part) => part.job.world.input_name));
    /** The last asset of the reduce step. */
    this.lengths = new TextEncoder().encode(this.parts.map((part) => `${part.output.bytes}\n`).join(''));
    /** Arguments and assets that the steps name by digest. */
    this.texts = [...stored.list(stored.bytes, PARTS_MAX), this.lengths];
  }

  /** Returns why the steps do not belong together, as far as that needs no file. */
  contradiction() {
    if (this.jobs.some((job) => job.proof.outcome.code !== 'done')) return 'one of its steps has failed';
    const jobs = new Set(this.jobs.slice(0, this.parts.length).map((job) => job.settings));
    if (jobs.size > 1 || this.inputNames.size > Math.max(this.rules.length, 1)) {
      return 'its parts are not all of the same job';
    }
    if (this.reduce && this.reduce.job.assets.at(-1) !== this.digest(this.lengths)) {
      return 'its reduce step has not read the outputs of its parts';
    }
    return undefined;
  }

  /**
   * Cuts the inputs as the proof says. Returns the pieces of each part, or why they are not the signed ones,
   * or a verdict if an input may be the true one but cannot be read here.
   * @returns {Promise<Uint8Array[][] | string | { verdict: 'unverifiable', why: string }>}
   */
  async cut(/** @type {{ name: string, bytes: Uint8Array }[]} */ inputs) {
    const { rules, parts } = this;
    if (inputs.length !== rules.length) return `the number of input files is ${inputs.length}, and ${rules.length} in the proof`;
    const slices = [];
    const named = parts.reduce((sum, part) => sum + part.job.input.bytes, 0);
    let bytesLeft = Math.min(named, CONTENT_BYTES_MAX);
    for (const [index, { name, bytes }] of inputs.entries()) {
      const rule = rules[index];
      const baseName = name.slice(name.lastIndexOf('/') + 1).normalize();
      const ownName = rule ? baseName.replace(/(?<=.)\.gz$/, '') : baseName;
      try {
        const content = rule ? await contentOf(bytes, bytesLeft) : bytes;
        bytesLeft -= content.length;
        for (const pieces of rule ? new RecordFile(content, rule).parts(this.partBytes) : [[bytes]]) {
          if (this.digest(assemble(pieces)) !== parts.at(slices.length)?.job.input.blake3) {
            return `part ${slices.length + 1}, of \`${name}\`, is not what the proof has read`;
          }
          const seen = parts[slices.length].job.world.input_name;
          if (this.inputNames.size > 1 && seen.normalize() !== ownName) {
            const why = `the guest has seen \`${name}\` under the name \`${seen}\``;
            // Here, a backslash in an entry's name has become a slash.
            const mayBeOwn = seen.includes('\\');
            return mayBeOwn ? { verdict: 'unverifiable', why: `${why}; use \`node verify\`` } : why;
          }
          slices.push(pieces);
        }
      } catch (error) {
        if (error instanceof CutError) return `cannot split \`${name}\`: ${error.message}`;
        if (!(error instanceof FormatError)) throw error;
        if (error.cause === 'length' && named <= CONTENT_BYTES_MAX) return `the content of \`${name}\` is longer than the parts`;
        return { verdict: 'unverifiable', why: `cannot split \`${name}\` here: ${error.message}; use \`node verify\`` };
      }
    }
    return slices.length === parts.length ? slices : `the number of parts is ${slices.length}, and ${parts.length} in the proof`;
  }

  /** Returns whether a file has the outputs of the parts, and is what the reduce step has read. */
  isJoined(/** @type {Uint8Array} */ file) {
    let at = 0;
    for (const { output } of this.parts) {
      if (this.digest(file.subarray(at, at + output.bytes)) !== output.blake3) return false;
      at += output.bytes;
    }
    return at === file.length && (!this.reduce || this.digest(file) === this.reduce.job.input.blake3);
  }

  /** Returns whether a file is the result of the whole job. */
  isResult(/** @type {Uint8Array} */ file) {
    return this.reduce ? this.digest(file) === this.reduce.output.blake3 : this.isJoined(file);
  }
}
