// Base of the web UI: elements, requests, messages and buttons. All requests go to the own node.

const RETRIES_MAX = 5;

/**
 * The node's own address, which is below a path of some proxies. This script is in `page/`
 * there.
 */
export const root = new URL('../', import.meta.url);

/**
 * Returns the address of a path of the node, without the user name and password that the page's
 * own address may have. Browsers refuse requests to an address that has them.
 * @param {string} path
 */
export const at = (path) => root.origin + root.pathname + path.slice(1);

/**
 * Returns an element that the page must have.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} scope
 */
export function find(selector, type, scope = document) {
  const found = scope.querySelector(selector);
  if (!(found instanceof type)) {
    throw new Error(`the page lacks ${selector}`);
  }
  return found;
}

/** @param {string} id */
export const byId = (id) => find(`#${id}`, HTMLElement);

/**
 * @param {HTMLFormElement} form
 * @param {string} name
 */
export const inputOf = (form, name) => find(`[name=${name}]`, HTMLInputElement, form);

/**
 * Returns the text fields of a form.
 * @param {HTMLFormElement} form
 */
export const fieldsOf = (form) =>
  Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));

/**
 * Escapes control characters and those that change the direction of writing, as the node does.
 * @param {unknown} text
 */
export const printable = (text) =>
  String(text).replace(
    /(?![\t\n])[\p{Cc}\p{Bidi_Control}]/gu,
    (c) => `\\u{${c.charCodeAt(0).toString(16)}}`,
  );

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Partial<HTMLElementTagNameMap[K]>} properties
 * @param {(Node | string)[]} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function element(name, properties, ...children) {
  const created = Object.assign(document.createElement(name), properties);
  created.append(...children);
  return created;
}

/** @param {string} text */
export const note = (text) => element('p', { className: 'note' }, printable(text));

/** @param {unknown} error */
export const reasonOf = (error) => printable(error instanceof Error ? error.message : error);

/**
 * Shows a message. Screen readers announce each change, so an equal text is not set again.
 * @param {string} id
 * @param {string} text
 */
export function announce(id, text) {
  const status = document.getElementById(id);
  if (status && status.textContent !== text) {
    status.textContent = text;
  }
}

/** @param {number} number */
export const bytes = (number) =>
  number < 1024 ? `${number} B` : `${Math.ceil(number / 1024)} KiB`;

/** @param {number} seconds */
export const wait = (seconds) => new Promise((done) => setTimeout(done, 1000 * seconds));

/**
 * @typedef {{refusals: {message: string, hint: string, code: string}[]}} GateReport
 * @typedef {{code?: string, detail?: string, report?: GateReport}} Problem
 */

export class RequestError extends Error {
  /**
   * @param {Problem} problem
   * @param {Response} [response]
   */
  constructor(problem, response) {
    super(problem.detail ?? `the response has the status ${response?.status}`);
    this.problem = problem;
    this.cost = response?.headers.get('slice-cost');
    // Without a code, a proxy has responded.
    this.isLost = !response || (!problem.code && response.status >= 500);
  }
}

/**
 * Throws if a file of a body has changed on the disk. Browsers refuse to send such a file, and
 * report that like a lost connection.
 * @param {RequestInit['body']} body
 */
async function checkFiles(body) {
  for (const file of body instanceof FormData ? body.values() : [body]) {
    if (file instanceof File) {
      const reader = file.stream().getReader();
      await reader.read().catch(() => {
        throw new Error(`${file.name} has changed or gone since you chose it; choose it again`);
      });
      await reader.cancel();
    }
  }
}

/**
 * Returns the response, or throws a `RequestError` or the error of `checkFiles`.
 * @param {string} path
 * @param {RequestInit} [options]
 */
export async function request(path, options) {
  // With this header, the browser does not ask for a password.
  const headers = { 'x-requested-with': 'fetch', ...options?.headers };
  const response = await fetch(at(path), { ...options, headers }).catch(async () => {
    await checkFiles(options?.body);
    throw new RequestError({ detail: 'the node does not respond' });
  });
  if (response.ok) {
    return response;
  }
  throw new RequestError(await response.json().catch(() => ({})), response);
}

/** @param {string} text */
export const parse = (text) => new DOMParser().parseFromString(text, 'text/html');

/**
 * Returns the nodes of a fragment that the node has rendered.
 * @param {Response} response
 */
export const nodesOf = async (response) => [...parse(await response.text()).body.childNodes];

export const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join('-');

/**
 * Sends a file, a form, or else JSON. A customer's request is repeated if its response is lost,
 * because the node charges one key once.
 * @param {string} path
 * @param {object} content
 * @param {string} accept
 * @param {{key?: string, signal?: AbortSignal}} options
 */
export async function post(
  path,
  content,
  accept = 'application/json',
  { key = newKey(), signal } = {},
) {
  const isFile = content instanceof Blob;
  const isJson = !isFile && !(content instanceof FormData);
  const type = isFile ? 'application/octet-stream' : isJson && 'application/json';
  const headers = { accept, 'idempotency-key': key, ...(type && { 'content-type': type }) };
  const body = isJson ? JSON.stringify(content) : content;
  for (let left = document.body.dataset.unit ? RETRIES_MAX : 0; ; left -= 1) {
    try {
      return await request(path, { method: 'POST', headers, body, signal });
    } catch (error) {
      if (!(error instanceof RequestError && error.isLost) || left === 0 || signal?.aborted) {
        throw error;
      }
    }
    await wait(1);
  }
}

/**
 * @param {Blob} blob
 * @param {string} file
 */
export function save(blob, file) {
  const href = URL.createObjectURL(blob);
  element('a', { href, download: file }).click();
  wait(10).then(() => URL.revokeObjectURL(href));
  return `${file} is saved.`;
}

/**
 * Does the work of a button, once at a time, and shows the text that it returns or its error.
 * @param {HTMLElement} button
 * @param {() => unknown} work
 */
export async function perform(button, work) {
  if (button.ariaDisabled) {
    return;
  }
  // Unlike `disabled`, this keeps the focus.
  button.ariaDisabled = 'true';
  try {
    announce('outcome', printable((await work()) ?? ''));
  } catch (error) {
    announce('outcome', `That failed: ${reasonOf(error)}.`);
  }
  button.ariaDisabled = null;
  if (!button.isConnected && document.activeElement === document.body) {
    byId('main').focus({ preventScroll: true });
  }
}

/**
 * @param {string} label
 * @param {() => unknown} work
 */
export function buttonFor(label, work, className = '') {
  const button = element('button', { type: 'button', className }, label);
  button.addEventListener('click', () => perform(button, work));
  return button;
}

/**
 * The work of each button with `data-NAME`, by that name.
 * @type {Record<string, (data: Record<string, string>, button: HTMLElement) => unknown>}
 */
export const actions = {};

actions.download = async ({ download: path, accept = '*/*', file }) =>
  save(await (await request(path, { headers: { accept } })).blob(), file);

document.documentElement.classList.add('runs-scripts');
document.addEventListener('click', (event) => {
  announce('outcome', '');
  const button = event.target instanceof Element ? event.target.closest('button') : null;
  const name = Object.keys(button?.dataset ?? {}).find((key) => key in actions);
  if (button && name) {
    perform(button, () =>
      actions[name](/** @type {Record<string, string>} */ (button.dataset), button),
    );
  }
});
// A bookmark such as `/#modules` names a page.
const links = [...document.links].filter((link) => link.matches('nav a:not([aria-current])'));
const named = links.find(({ href }) => href.endsWith(`/${location.hash.slice(1)}`));
if (location.hash && named) {
  location.replace(named.href);
}
