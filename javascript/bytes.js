// @ts-check
// Binary formats that several kinds of proofs share: postcard, gzip, and recipes (host/split/recipe.rs).

/** Longest contents of a proof of many jobs, as in host/split/container.rs. */
const CONTENTS_BYTES_MAX = 512 << 20;

/** Bytes that are decompressed at once. They can become a thousand times as many. */
const CHUNK_BYTES = 32 << 10;

/** @typedef {Uint8Array | { offset: number, length: number }} Piece literal bytes, or a range of the source */

/** A proof or a pack breaks its format. */
export class FormatError extends Error {}

export const startsWith = (/** @type {Uint8Array} */ bytes, /** @type {string} */ magic) =>
  String.fromCharCode(...bytes.subarray(0, magic.length)) === magic;

/** Reads values in the postcard format. */
export class Postcard {
  constructor(/** @type {Uint8Array} */ data, magic = '') {
    if (!startsWith(data, magic)) throw new FormatError('a part has an unknown version');
    this.data = data.subarray(magic.length);
  }

  take(/** @type {number} */ length) {
    if (!(length <= this.data.length)) throw new FormatError('a part is cut off');
    const taken = this.data.subarray(0, length);
    this.data = this.data.subarray(length);
    return taken;
  }

  number() {
    for (let value = 0, unit = 1; unit < 2 ** 64; unit *= 128) {
      const [byte] = this.take(1);
      value += (byte & 127) * unit;
      if (byte < 128) return value;
    }
    throw new FormatError('a number has more than 64 bits');
  }

  /** @type {<T>(item: () => T, lengthMax?: number) => T[]} */
  list = (item, lengthMax = this.data.length) => {
    const length = this.number();
    if (length > lengthMax) throw new FormatError(`a list has more than ${lengthMax} items`);
    return Array.from({ length }, item);
  };
  /** @type {<T>(item: () => T) => T | undefined} */
  option = (item) => (this.number() ? item() : undefined);
  bytes = () => this.take(this.number());
  text = () => new TextDecoder().decode(this.bytes());
  /** @returns {Piece[]} */
  pieces = () => this.list(() => (this.number() ? { offset: this.number(), length: this.number() } : this.bytes()));
}

/** Decompresses the concatenation of `parts`. `name` is their name in messages. */
export async function gunzip(/** @type {Uint8Array[]} */ parts, /** @type {number} */ bytesMax, /** @type {string} */ name) {
  const source = new ReadableStream({
    start(queue) {
      for (const part of parts) {
        for (let at = 0; at < part.length; at += CHUNK_BYTES) queue.enqueue(part.subarray(at, at + CHUNK_BYTES));
      }
      queue.close();
    },
  });
  const reader = source.pipeThrough(new DecompressionStream('gzip')).getReader();
  const chunks = [];
  for (let length = 0; length <= bytesMax; ) {
    const { value } = await reader.read().catch(() => {
      throw new FormatError(`${name} cannot be decompressed`);
    });
    if (!value) return assemble(chunks);
    chunks.push(value);
    length += value.length;
  }
  throw new FormatError(`${name} has more than ${bytesMax} bytes`, { cause: 'length' });
}

/** Opens the file of a proof of many jobs. */
export async function openContainer(/** @type {Uint8Array} */ bytes, /** @type {string} */ magic) {
  return new Postcard(await gunzip([bytes.subarray(magic.length)], CONTENTS_BYTES_MAX, 'the proof'));
}

export const lengthOf = (/** @type {Piece[]} */ pieces) => pieces.reduce((sum, piece) => sum + piece.length, 0);

/** Returns the file that a recipe makes of its source. */
export function assemble(/** @type {Piece[]} */ pieces, /** @type {Uint8Array} */ source = new Uint8Array()) {
  const file = new Uint8Array(lengthOf(pieces));
  let at = 0;
  for (const piece of pieces) {
    file.set('offset' in piece ? source.subarray(piece.offset, piece.offset + piece.length) : piece, at);
    at += piece.length;
  }
  return file;
}
