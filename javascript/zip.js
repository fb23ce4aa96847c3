// @ts-check
// Reads a stranger's ZIP file (PKWARE's APPNOTE.TXT, section 4.3). It refuses what docs/design/packs.md lists,
// and whatever would show another program other names.

import { FormatError, gunzip, startsWith } from './bytes.js';

const LOCAL_HEADER = 'PK\x03\x04';
const CENTRAL_HEADER = 'PK\x01\x02';
const END_RECORD = 'PK\x05\x06';
const ZIP64_LOCATOR = 'PK\x06\x07';
const END_RECORD_BYTES = 22;
const ZIP64_LOCATOR_BYTES = 20;
const COMMENT_BYTES_MAX = 0xffff;
const ZIP64_FIELD = 0x0001;
const UNICODE_PATH_FIELD = 0x7075;
const STORED = 0;
const DEFLATED = 8;
/** The types in a Unix mode that are allowed: none, directory and regular file. */
const FILE_TYPES = [0, 4, 8];
const GZIP_HEADER = Uint8Array.of(0x1f, 0x8b, DEFLATED, 0, 0, 0, 0, 0, 0, 0);

/**
 * @typedef {object} ZipEntry
 * @property {string} name that of a directory ends with a slash
 * @property {number} size the declared length of its content
 * @property {number} start
 * @property {number} end
 * @property {() => Promise<Uint8Array>} read
 */

export const isZip = (/** @type {Uint8Array} */ bytes) => startsWith(bytes, LOCAL_HEADER);

function range(/** @type {Uint8Array} */ bytes, /** @type {number} */ at, /** @type {number} */ length) {
  if (at < 0 || at + length > bytes.length) throw new FormatError('the ZIP file is cut off or damaged');
  return bytes.subarray(at, at + length);
}

/** Reads a little-endian integer. */
const integer = (/** @type {Uint8Array} */ bytes, /** @type {number} */ at, /** @type {number} */ length) =>
  range(bytes, at, length).reduceRight((value, byte) => value * 256 + byte, 0);

const nameOf = (/** @type {Uint8Array} */ bytes) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes);

/** Returns the position of the central directory. */
function findDirectory(/** @type {Uint8Array} */ zip) {
  const last = zip.length - END_RECORD_BYTES;
  let end = last;
  while (!startsWith(range(zip, end, END_RECORD_BYTES), END_RECORD)) {
    end -= 1;
    if (last - end > COMMENT_BYTES_MAX) throw new FormatError('the ZIP file is cut off');
  }
  const locator = range(zip, end - ZIP64_LOCATOR_BYTES, ZIP64_LOCATOR_BYTES);
  if (!startsWith(locator, ZIP64_LOCATOR)) return { start: integer(zip, end + 16, 4), end };
  end = integer(locator, 8, 8);
  return { start: integer(zip, end + 48, 8), end };
}

/** @returns {Map<number, Uint8Array>} */
function extraFields(/** @type {Uint8Array} */ extra) {
  const fields = new Map();
  for (let at = 0; at + 4 <= extra.length; ) {
    const id = integer(extra, at, 2);
    const field = range(extra, at + 4, integer(extra, at + 2, 2));
    if (fields.has(id)) throw new FormatError('an entry has an extra field twice');
    fields.set(id, field);
    at += 4 + field.length;
  }
  return fields;
}

/** @returns {ZipEntry} */
function entryOf(/** @type {Uint8Array} */ zip, /** @type {Uint8Array} */ header) {
  const nameBytes = integer(header, 28, 2);
  const name = nameOf(range(header, 46, nameBytes));
  const refusal = (/** @type {string} */ rule) => new FormatError(`\`${name}\` ${rule}`);
  const fields = extraFields(range(header, 46 + nameBytes, integer(header, 30, 2)));
  let widened = 0;
  const [size, storedBytes, start] = [24, 20, 42].map((at) => {
    const value = integer(header, at, 4);
    return value === 0xffffffff ? integer(fields.get(ZIP64_FIELD) ?? new Uint8Array(), 8 * widened++, 8) : value;
  });
  const method = integer(header, 10, 2);
  const isEncrypted = integer(header, 8, 2) & 1;
  const localName = range(zip, start + 30, integer(zip, start + 26, 2));
  const unicodeName = fields.get(UNICODE_PATH_FIELD)?.subarray(5) ?? localName;
  const dataStart = start + 30 + localName.length + integer(zip, start + 28, 2);
  const data = range(zip, dataStart, storedBytes);

  const components = name.replace(/\/$/, '').split('/');
  const leavesOnWindows = name.split(/[/\\]/).includes('..') || /^(\\|[a-z]:[/\\])/i.test(name);
  if (components.some((it) => ['', '.'].includes(it)) || leavesOnWindows || name.includes('\0')) {
    throw refusal('is absolute, or has an empty, `.` or `..` component');
  }
  if (!FILE_TYPES.includes(integer(header, 40, 2) >> 12)) throw refusal('is a link or a special file');
  if (nameOf(localName) !== name || nameOf(unicodeName) !== name) throw refusal('has a second name');
  if (isEncrypted || ![STORED, DEFLATED].includes(method)) throw refusal('is encrypted, or neither stored nor deflated');
  if (method === STORED && size !== storedBytes) throw refusal('has another length than it declares');
  if (name.endsWith('/') && size > 0) throw refusal('is a directory with content');

  // As a gzip member, the data has its checksum and its length checked by the platform.
  const member = [GZIP_HEADER, data, range(header, 16, 4), Uint8Array.of(size, size >> 8, size >> 16, size >> 24)];
  const read = async () => (method === STORED ? data : gunzip(member, size, `\`${name}\``));
  return { name, size, start, end: dataStart + storedBytes, read };
}

/**
 * Lists the entries without decompressing any.
 * @returns {Generator<ZipEntry>}
 */
function* entriesOf(/** @type {Uint8Array} */ zip) {
  const { start, end } = findDirectory(zip);
  for (let at = start; at !== end; ) {
    const header = range(zip, at, 46 + integer(zip, at + 28, 2) + integer(zip, at + 30, 2) + integer(zip, at + 32, 2));
    if (!startsWith(header, CENTRAL_HEADER)) throw new FormatError('the directory of the ZIP file is damaged');
    yield entryOf(zip.subarray(0, start), header);
    at += header.length;
  }
}

/** Returns the entries in the order of the file; `undefined` if there are more than `entriesMax`. */
export function listZip(/** @type {Uint8Array} */ zip, /** @type {number} */ entriesMax) {
  /** @type {Map<string, ZipEntry>} */
  const named = new Map();
  for (const entry of entriesOf(zip)) {
    const name = entry.name.replace(/\/$/, '');
    if (named.has(name)) throw new FormatError(`two entries have the name \`${name}\``);
    if (named.size === entriesMax) return undefined;
    named.set(name, entry);
  }
  const entries = [...named.values()].sort((one, other) => one.start - other.start);
  const overlapping = entries.find((entry, index) => index > 0 && entry.start < entries[index - 1].end);
  if (overlapping) throw new FormatError(`\`${overlapping.name}\` overlaps another entry`);
  return entries;
}
