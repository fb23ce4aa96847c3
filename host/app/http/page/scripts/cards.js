// The cards of results, and the line with the proof of each.

import { costOf } from './costs.js';
import { at, buttonFor, byId, element, post, printable, request, save } from './script.js';
import { verifyBadge } from './verify.js';

/**
 * @typedef {(...content: (Node | string)[]) => void} Show
 * @typedef {{item: Element, show: Show, fail: (reason: string, ...more: Node[]) => void}} Card
 */

// Older cards are removed, because each uses memory.
const CARDS_MAX = 60;
const FILE_NAME_BYTES_MAX = 255;

/**
 * @param {string} path
 * @param {string} name
 */
export const download = async (path, name) => new File([await (await request(path)).blob()], name);

/**
 * @param {string} path
 * @param {File[]} files
 */
export function postFiles(path, files) {
  const form = new FormData();
  for (const file of files) {
    form.append('file', file);
  }
  return request(path, { method: 'POST', body: files.length > 0 ? form : null });
}

/**
 * Saves the pack of a run. `files` are those that the node does not keep.
 * @param {string} path
 * @param {File[]} files
 * @param {string} name
 */
export async function savePack(path, files, name) {
  const response = await postFiles(path, files);
  return `${save(await response.blob(), `${name}.proof.zip`)} ${listingOf(response)}`;
}

/**
 * Says what a pack or a page has.
 * @param {Response} response
 * @param {File[]} added
 */
export function listingOf(response, added = []) {
  const listed = decodeURIComponent(response.headers.get('pack-listing') ?? '');
  return `It has: ${[...added.map((file) => file.name), listed].join(', ')}.`;
}

/**
 * @param {string} id
 * @param {File[]} files
 */
export function packButton(id, files) {
  const work = () =>
    savePack(`/runs/${encodeURIComponent(id)}/pack`, files, files[0]?.name ?? 'run');
  return buttonFor('Save a pack', work, 'pack');
}

/**
 * Returns the line below a result: its badge, its cost, a link to its proof, and a button that
 * verifies it with the files of `readFiles`.
 * @param {Node} link
 * @param {() => Promise<File[]>} [readFiles]
 * @param {string | null} [cost]
 * @param {() => Promise<string>} [readClaim]
 */
export function signed(link, readFiles, cost, readClaim) {
  const badge = element('span', { className: 'badge' }, 'signed');
  const line = element('p', { className: 'actions' }, badge, link, ...costOf(cost));
  if (readFiles) {
    line.append(buttonFor('Verify', () => verifyBadge(badge, readFiles, readClaim)));
  }
  return line;
}

/**
 * Returns that line for the response to a run. `files` are those that the node does not keep.
 * @param {Response} response
 * @param {File[]} [files]
 */
export function signedRun(
  { headers },
  files,
  id = headers.get('slice-id') ?? '',
  cost = headers.get('slice-cost'),
) {
  const path = `/runs/${encodeURIComponent(id)}`;
  const readFiles = files && (async () => [await download(`${path}/page`, 'run.html'), ...files]);
  const readClaim = async () =>
    (await (await request(`/v1/proofs/${encodeURIComponent(id)}`)).json()).claim;
  const line = signed(element('a', { href: at(path) }, 'Details'), readFiles, cost, readClaim);
  line.append(files ? packButton(id, files) : '');
  return line;
}

/**
 * Adds a card, and returns the functions that replace what it shows below its title.
 * @param {string} title
 * @returns {Card}
 */
export function addCard(title) {
  const [results, body] = [byId('results'), element('div', {})];
  const item = element('li', { className: 'panel' }, element('strong', {}, printable(title)), body);
  results.prepend(item);
  for (const old of [...results.children].slice(CARDS_MAX)) {
    for (const media of old.querySelectorAll('[src]')) {
      URL.revokeObjectURL(media.getAttribute('src') ?? '');
    }
    old.remove();
  }
  return {
    item,
    show: (...content) => body.replaceChildren(...content),
    fail: (reason, ...more) =>
      body.replaceChildren(element('p', { className: 'bad' }, printable(reason)), ...more),
  };
}

/**
 * Runs a slice, whose run gets the name of the file. `body` may be a form that contains the file.
 * @param {URLSearchParams} query
 * @param {File} file
 * @param {string} [accept]
 * @param {File | FormData} [body]
 */
export function runSlice(query, file, accept, body = file) {
  // The node's limit counts bytes, and that of some file systems counts characters.
  const { read } = new TextEncoder().encodeInto(file.name, new Uint8Array(FILE_NAME_BYTES_MAX));
  const name = new URLSearchParams({ file_name: file.name.slice(0, read) });
  return post(`/v1/slices?${name}&${query}`, body, accept);
}
