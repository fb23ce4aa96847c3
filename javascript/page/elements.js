// @ts-check
// Elements for a stranger's texts and files. Text never becomes markup, and media are shown by their first bytes.

/** Longest part of a file that is shown as text, in bytes. */
const TEXT_BYTES_MAX = 256 * 1024;

/** First bytes of media, with the offset at which they stand. Only types that cannot run scripts. */
const MEDIA = [
  ['image/png', 0, '\x89PNG'],
  ['image/jpeg', 0, '\xff\xd8\xff'],
  ['image/gif', 0, 'GIF8'],
  ['image/webp', 8, 'WEBP'],
  ['image/avif', 4, 'ftypavif'],
  ['video/mp4', 4, 'ftypisom'],
  ['video/webm', 0, '\x1aE\xdf\xa3'],
  ['audio/wav', 8, 'WAVE'],
  ['audio/flac', 0, 'fLaC'],
  ['audio/ogg', 0, 'OggS'],
];

/**
 * Addresses of the shown files, which take memory as long as they are valid.
 * @type {string[]}
 */
const addresses = [];

export const find = (/** @type {string} */ id) => /** @type {any} */ (document.getElementById(id));

export function element(/** @type {string} */ name, /** @type {string} */ text = '', /** @type {object} */ properties = {}) {
  return Object.assign(document.createElement(name), { textContent: text }, properties);
}

/** Returns an element with a message, in which backticks enclose code. */
export function prose(/** @type {string} */ name, /** @type {string} */ message) {
  const parent = element(name);
  const pieces = printable(message).split(/`([^`]+)`/);
  for (const [index, piece] of pieces.entries()) parent.append(index % 2 ? element('code', piece) : piece);
  return parent;
}

export const button = (/** @type {string} */ label, /** @type {() => unknown} */ onclick) =>
  element('button', label, { type: 'button', onclick });

/** Returns a text that the keyboard can scroll. */
export const textBlock = (/** @type {string} */ label, /** @type {string} */ text) =>
  element('pre', text, { tabIndex: 0, role: 'group', ariaLabel: label });

/** Shows characters that change the direction of writing, which could hide the extension of a name. */
export const printable = (/** @type {string} */ name) =>
  name.replace(/[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu, (letter) => `\\u{${letter.codePointAt(0)?.toString(16)}}`);

/** Returns the noun for a file: `image`, `audio file`, `video`, `text` or `file`. */
export function kindOf(/** @type {Uint8Array} */ bytes) {
  const kind = mediaType(bytes)?.split('/')[0].replace('audio', 'audio file');
  return kind ?? (textOf(bytes) === undefined ? 'file' : 'text');
}

/** Returns the type of an image, an audio file or a video, by its first bytes. */
function mediaType(/** @type {Uint8Array} */ bytes) {
  const begin = String.fromCharCode(...bytes.subarray(0, 16));
  const [type] = MEDIA.find(([, at, magic]) => begin.startsWith(String(magic), Number(at))) ?? [];
  return type === undefined ? undefined : String(type);
}

/** Returns the beginning of a text; `undefined` if the bytes are none. */
function textOf(/** @type {Uint8Array} */ bytes) {
  const part = bytes.subarray(0, TEXT_BYTES_MAX);
  try {
    // The part can end within a character.
    const text = new TextDecoder('utf-8', { fatal: true }).decode(part, { stream: part.length < bytes.length });
    return text.includes('\0') ? undefined : text;
  } catch {
    return undefined;
  }
}

/**
 * Shows a file as what it is. If `size` is larger, `bytes` are only its beginning.
 * @param {{ role: string, name: string, bytes: Uint8Array, size?: number }} file
 */
export function preview({ role, name, bytes, size = bytes.length }) {
  const panel = element('div', '', { className: `panel ${role}` });
  const title = `${role[0].toUpperCase()}${role.slice(1)}`;
  panel.append(element('h2', name ? `${title}: ${printable(name)}` : title));
  const isWhole = size === bytes.length;
  // A script can begin like an image, or have invalid UTF-8, and must be readable all the same.
  const isScript = role === 'script';
  const type = isWhole && !isScript ? mediaType(bytes) : undefined;
  const text = isScript ? scriptText(bytes) : textOf(bytes);
  const address = URL.createObjectURL(new Blob([/** @type {any} */ (bytes)], { type: type ?? 'application/octet-stream' }));
  addresses.push(address);
  if (type) {
    panel.append(element(type.split('/')[0].replace('image', 'img'), '', { src: address, alt: `The ${role}, an image`, controls: true }));
  } else if (text !== undefined) {
    if (size > TEXT_BYTES_MAX) panel.append(element('p', `Its first ${TEXT_BYTES_MAX} bytes:`));
    panel.append(textBlock(title, text));
  }
  const line = panel.appendChild(element('p', ` (${size} bytes)`));
  if (isWhole) line.prepend(element('a', `Save the ${role}`, { href: address, download: name.split('/').pop() || role }));
  return panel;
}

/** Breaks lines where an interpreter does, and escapes controls, so that no code passes for a comment. */
function scriptText(/** @type {Uint8Array} */ bytes) {
  const text = new TextDecoder().decode(bytes.subarray(0, TEXT_BYTES_MAX));
  return text.replace(/\r\n?/g, '\n').replace(/[^\t\n]+/g, printable);
}

export function clearDetails() {
  find('details').replaceChildren();
  for (const address of addresses.splice(0)) URL.revokeObjectURL(address);
}
