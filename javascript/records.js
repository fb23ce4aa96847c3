// @ts-check
// Cuts a text file between its records, as host/split/records.rs does. The rules never change, and
// docs/split.md states them. Positions count code units, of which UTF-16 has one in two bytes.

import { startsWith } from './bytes.js';

/** Code units that decide how a file is read. */
const HEAD_UNITS = 64 << 10;

/** Records of a table that are compared with its header. */
const COMPARED_RECORDS = 10;

/** Delimiters of CSV. Among equally frequent ones, the last is taken. */
const DELIMITERS = ['|', '\t', ';', ','];

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const UNDERSCORE = 0x5f;

/** @typedef {{ format: string, recordLines?: number, headerLines?: number }} RecordRule */

/** The rule does not apply to a file. */
export class CutError extends Error {}

const countOf = (/** @type {string[]} */ found, /** @type {string} */ delimiter) => found.filter((it) => it === delimiter).length;

const commonest = (/** @type {string[]} */ found) =>
  DELIMITERS.reduce((best, next) => (countOf(found, next) >= countOf(found, best) ? next : best));

const withoutEmptyLines = (/** @type {string} */ text) => text.replace(/^[\r\n]+/, '');

/** Returns the possible delimiters of the first record that a value follows, and the text from its line end on. */
function delimitersOfRecord(/** @type {string} */ text) {
  const found = [];
  let isQuoted = false;
  for (let at = 0; at < text.length; at++) {
    if (isQuoted) {
      isQuoted = text[at] !== '"';
    } else if ('\r\n'.includes(text[at])) {
      return { found, later: text.slice(at) };
    } else if (!DELIMITERS.includes(text[at])) {
      const beginsField = DELIMITERS.includes(text[at - 1]);
      isQuoted = text[at] === '"' && (beginsField || at === 0 || text[at - 1] === '"');
      if (beginsField) found.push(text[at - 1]);
    }
  }
  return { found, later: '' };
}

/** Returns a copy in which each unit that a backslash escapes is `_`. */
function maskEscaped(/** @type {Uint8Array} */ units) {
  const masked = new Uint8Array(units);
  for (let at = 1; at < masked.length; at++) {
    if (masked[at - 1] === BACKSLASH) masked[at] = UNDERSCORE;
  }
  return masked;
}

export class RecordFile {
  unitBytes = 1;
  /** The end of what each part repeats. */
  headerEnd = 0;
  /** Empty if quotes have no meaning. */
  delimiter = '';
  recordLines = 1;

  constructor(/** @type {Uint8Array} */ file, /** @type {RecordRule} */ rule) {
    this.file = file;
    /** In UTF-16, each unit beyond a byte becomes 255. */
    this.units = file;
    this.textStart = startsWith(file, '\xef\xbb\xbf') ? 3 : 0;
    const low = ['\xff\xfe', '\xfe\xff'].findIndex((mark) => startsWith(file, mark));
    if (low >= 0) {
      this.units = new Uint8Array(file.length >>> 1).map((_, at) => (file[2 * at + 1 - low] ? 255 : file[2 * at + low]));
      this.unitBytes = 2;
      this.textStart = 1;
      this.headerEnd = 1;
    }
    let start = this.textStart;
    const head = this.head(start);
    if (head.includes('\0')) throw new CutError('it is not text');
    this.lineEnd = head.includes('\r') && !head.includes('\n') ? '\r' : '\n';
    if (rule.format === 'escaped') this.units = maskEscaped(this.units);
    const isTable = !['lines', 'record_lines'].includes(rule.format);
    // The last line of a table's header is a record, which may have quotes.
    for (let line = Number(isTable); line < (rule.headerLines ?? 0); line++) {
      start = this.endOfRecords(start, 0);
      this.headerEnd = start;
    }
    this.recordLines = rule.recordLines ?? 1;
    if (!isTable) return;
    start += this.readDialect(this.head(start), rule);
    if (rule.headerLines !== 0) this.headerEnd = this.endOfRecords(start, 0);
  }

  head(/** @type {number} */ start) {
    return Array.from(this.units.subarray(start, start + HEAD_UNITS), (unit) => String.fromCharCode(unit)).join('');
  }

  /** Takes the delimiter and the line end from the first record. Returns the length of what precedes it. */
  readDialect(/** @type {string} */ head, /** @type {RecordRule} */ rule) {
    const excelLine = /^("?)sep=(.)\1[\r\n]/s.exec(head);
    const stated = excelLine?.[2] ?? (rule.format === 'tsv' ? '\t' : undefined);
    const rest = withoutEmptyLines(head.slice(excelLine?.[0].length));
    const first = delimitersOfRecord(rest);
    if (/^\r./s.test(first.later)) this.lineEnd = first.later[1] === '\n' ? '\n' : '\r';
    this.delimiter = stated ?? commonest(first.found);
    let record = first;
    for (let left = rule.headerLines === undefined ? COMPARED_RECORDS : 0; left > 0; left--) {
      record = delimitersOfRecord(withoutEmptyLines(record.later));
      const delimiter = stated ?? commonest(first.found.length ? first.found : record.found);
      if (countOf(record.found, delimiter) > countOf(first.found, delimiter)) {
        throw new CutError('its first line has fewer values than a later one');
      }
    }
    return head.length - rest.length;
  }

  /** Returns the end of the last record within `unitsMax` of `start`, or else of the first one. */
  endOfRecords(/** @type {number} */ start, /** @type {number} */ unitsMax) {
    const { units } = this;
    const limit = start + unitsMax;
    if (limit >= units.length) return units.length;
    const lineEnd = this.lineEnd.charCodeAt(0);
    const delimiter = this.delimiter.charCodeAt(0);
    let isQuoted = false;
    // Whether a quote begins a quoted field here, or continues the one that a quote has just ended.
    let mayOpen = true;
    let lines = 0;
    let end;
    for (let at = start; at < units.length && (at < limit || end === undefined); at++) {
      if (units[at] === QUOTE && this.delimiter) {
        isQuoted = mayOpen && !isQuoted;
      } else if (!isQuoted) {
        mayOpen = units[at] === delimiter || units[at] === lineEnd;
        if (units[at] === lineEnd && ++lines % this.recordLines === 0) end = at + 1;
      }
    }
    return end ?? units.length;
  }

  /** Yields the header and the records of each part. Only a part with one record has more than `bytesMax`. */
  *parts(/** @type {number} */ bytesMax) {
    const { file, unitBytes, headerEnd, textStart } = this;
    const header = file.subarray(0, headerEnd * unitBytes);
    const unitsMax = Math.max(Math.floor(bytesMax / unitBytes) - Math.max(headerEnd, textStart), 0);
    for (let start = headerEnd; ; ) {
      const end = this.endOfRecords(Math.max(start, textStart), unitsMax);
      const isLast = end === this.units.length;
      yield [header, file.subarray(start * unitBytes, isLast ? file.length : end * unitBytes)];
      if (isLast) return;
      start = end;
    }
  }
}
