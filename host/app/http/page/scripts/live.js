// Refreshes the live parts of a page while it is visible, and the page after an action.

import { actions, announce, byId, find, parse, reasonOf, request, root, wait } from './script.js';
import { Idiomorph } from './vendor/idiomorph.js';

/**
 * Returns whether an attribute is one that the user changes.
 * @param {string} name
 * @param {Element} node
 */
const isOfUser = (name, node) =>
  ['open', 'checked', 'selected'].includes(name) ||
  (name === 'value' && node.matches('textarea, input:not([type=hidden])'));

/**
 * Gives `old` the children of `fresh`. Focus, selection and scroll position stay.
 * @param {Element} old
 * @param {Element} fresh
 */
function morphChildren(old, fresh) {
  for (const parent of [old, fresh]) {
    // idiomorph recognises a row by its id, and two parts may have a row with the same key.
    for (const row of parent.querySelectorAll('[data-key]')) {
      const part = (row.closest('[data-part]') ?? old).getAttribute('data-part');
      row.id ||= encodeURIComponent(`${part ?? 'page'}-${row.getAttribute('data-key')}`);
    }
  }
  Idiomorph.morph(old, [...fresh.childNodes], {
    morphStyle: 'innerHTML',
    callbacks: { beforeAttributeUpdated: (name, node) => !isOfUser(name, node) },
  });
}

// Names of the parts whose last refresh failed, and the last text of each part.
const failing = new Set();
const lastTexts = new Map();

/** @param {Element} part */
async function refresh(part) {
  const name = part.getAttribute('data-part');
  try {
    const text = await (await request(`/page/${name}`, { redirect: 'error' })).text();
    if (lastTexts.get(name) !== text) {
      lastTexts.set(name, text);
      morphChildren(part, parse(text).body);
    }
    failing.delete(name);
  } catch (error) {
    failing.add(name);
    announce('freshness', `Not up to date: ${reasonOf(error)}.`);
  }
  if (failing.size === 0) {
    announce('freshness', '');
  }
}

/** Refreshes the whole content of the page. */
export async function refreshPage() {
  const response = await request(
    location.pathname.slice(root.pathname.length - 1) + location.search,
  );
  morphChildren(byId('main'), find('main', HTMLElement, parse(await response.text())));
  lastTexts.clear();
}

const untilVisible = () =>
  new Promise((done) => {
    const check = () => {
      if (document.visibilityState === 'visible') {
        document.removeEventListener('visibilitychange', check);
        done(undefined);
      }
    };
    document.addEventListener('visibilitychange', check);
    check();
  });

/** @param {Element} part */
async function keepFresh(part) {
  // The end of a task is its last change.
  while (!part.querySelector('[data-final]')) {
    await wait(Number(part.getAttribute('data-seconds')));
    await untilVisible();
    await refresh(part);
  }
}

actions.post = async ({ post: path, method = 'POST', confirm: question, done, stays }, button) => {
  if (question && !confirm(question)) {
    return '';
  }
  const row = button.closest('tr');
  const answer = await (await request(path, { method })).json().catch(() => null);
  // The action is done, whether or not the page can show it.
  await refreshPage().catch(() => {});
  // A module stays in the list while others have it.
  if (answer?.module_removed === false && row?.isConnected) {
    return stays;
  }
  return done ?? (typeof answer === 'string' ? answer : '');
};

for (const part of document.querySelectorAll('[data-part]')) {
  keepFresh(part);
}
