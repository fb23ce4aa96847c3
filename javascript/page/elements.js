// @ts-check
// Elements for a stranger's texts and files. Only host/view makes markup.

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

/** Shows characters that change the direction of writing, which could hide the extension of a name. */
export const printable = (/** @type {string} */ name) =>
  name.replace(/[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu, (letter) => `\\u{${letter.codePointAt(0)?.toString(16)}}`);

/** Returns the elements of a view, with the addresses of its files. */
export function elementsOf(/** @type {import('../index.js').View} */ { html, files }) {
  // A template loads nothing.
  const template = document.createElement('template');
  template.innerHTML = html;
  for (const attribute of ['src', 'href']) {
    for (const user of template.content.querySelectorAll(`[${attribute}^="#"]`)) {
      const file = files[Number(user.getAttribute(attribute)?.slice(1))];
      if (!file) continue;
      const address = URL.createObjectURL(new Blob([/** @type {any} */ (file.bytes)], { type: file.type ?? 'application/octet-stream' }));
      addresses.push(address);
      user.setAttribute(attribute, address);
    }
  }
  return template.content;
}

export function clearDetails() {
  find('details').replaceChildren();
  for (const address of addresses.splice(0)) URL.revokeObjectURL(address);
}
