// The buttons on the page of a run.

import { download, listingOf, postFiles, savePack } from './cards.js';
import { actions, at, byId, element, nodesOf, request, save } from './script.js';
import { verifyBadge } from './verify.js';

actions.cancel = async ({ cancel: path }, button) => {
  await request(path, { method: 'POST' });
  button.remove();
  return 'The task has ended.';
};

actions.retry = async ({ retry: path }) => {
  const { task } = await (await request(path, { method: 'POST' })).json();
  location.assign(at(`/runs/${task}${location.search}`));
};

actions.copy = async ({ copy: id }) => {
  const source = byId(id);
  try {
    await navigator.clipboard.writeText(source.textContent);
    return 'The JSON is copied.';
  } catch {
    // Browsers give access to the clipboard only to pages over TLS or from this machine.
    source.closest('details')?.setAttribute('open', '');
    getSelection()?.selectAllChildren(source);
    source.focus();
    return 'The browser does not allow the page to copy. The JSON is selected: press Ctrl+C.';
  }
};

/** @param {string} id */
function filesOf(id) {
  const input = document.getElementById(id);
  return input instanceof HTMLInputElement ? [...(input.files ?? [])] : [];
}

actions.backtrace = async ({ backtrace: path }) => {
  const [body] = filesOf('traced-input');
  const response = await request(path, { method: 'POST', body });
  byId('backtrace').replaceChildren(...(await nodesOf(response)));
};

// Returns the chosen files of the run, beginning with its input.
function originals() {
  const files = filesOf('original');
  const { dataset } = byId('original');
  if (files[0] && files[0].size !== Number(dataset.bytes)) {
    throw new Error(`${files[0].name} is not the input, which has ${dataset.bytes} bytes`);
  }
  return [...files, ...filesOf('other-files')];
}

/**
 * Asks for the environment variables if the page has the element `choice`.
 * @param {string} path
 */
function withEnvironment(path, choice = '#with-env:checked') {
  const isChosen = document.querySelector(choice) !== null;
  return `${path}${path.includes('?') ? '&' : '?'}with_env=${isChosen}`;
}

actions.verify = ({ verify: path }) => {
  const files = originals();
  const badge = byId('trust');
  return verifyBadge(
    badge,
    async () => [await download(withEnvironment(path, '#with-env'), 'run.html'), ...files],
    async () => badge.dataset.claim,
  );
};

actions.pack = ({ pack: path, name }) => savePack(withEnvironment(path), originals(), name);

// Saves a page for a buyer, to which the node has added all that it has.
// The node checks the chosen files, and they are added here.
actions.page = async ({ page: path, file }) => {
  const files = originals();
  const response = await postFiles(withEnvironment(path), files);
  const [before, ...after] = (await response.text()).split('<!-- original -->');
  for (const original of files) {
    const reader = new FileReader();
    await new Promise((onload, onerror) =>
      Object.assign(reader, { onload, onerror }).readAsDataURL(original),
    );
    const part = element('script', { type: 'text/plain' }, String(reader.result).split(',')[1]);
    part.dataset.name = original.name;
    after.unshift(part.outerHTML);
  }
  const saved = save(new Blob([before, ...after], { type: 'text/html' }), file);
  return `${saved} ${listingOf(response, files)}`;
};
