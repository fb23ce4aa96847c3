// A result is "signed" when it arrives, and "verified" after this browser has run it again.

import { at, wait } from './script.js';

/** @typedef {{agrees: boolean, caveat?: string, claim?: string}} Verdict */

/**
 * Lets the verifier page run a proof again, in a new tab. Returns whether the run of these
 * very files `agrees`, and any `caveat`.
 * @param {() => Promise<File[]>} readFiles
 * @returns {Promise<Verdict>}
 */
export async function verify(readFiles) {
  /**
   * Browsers open a tab only directly after a click.
   * @type {(Window & {verifyFiles?: (files: File[]) => Promise<Verdict>}) | null}
   */
  const tab = window.open(at('/verify'));
  if (!tab) {
    throw new Error('the browser blocks a new tab; allow pop-ups for this page');
  }
  const until = async (/** @type {() => unknown} */ isTrue) => {
    while (!tab.closed && !isTrue()) {
      await wait(0.1);
    }
    return !tab.closed;
  };
  const files = await readFiles().catch((error) => {
    tab.close();
    throw error;
  });
  /** @type {Verdict | undefined} */
  let verdict;
  if (await until(() => tab.verifyFiles)) {
    const { verifyFiles } = tab;
    verifyFiles?.(files).then((found) => {
      verdict = { ...found };
    });
    // A reload of the tab ends its check.
    await until(() => verdict || tab.verifyFiles !== verifyFiles);
  }
  return verdict ?? { agrees: false };
}

/**
 * Verifies a result, and changes its badge.
 * @param {HTMLElement} badge
 * @param {() => Promise<File[]>} readFiles
 * @param {() => Promise<string | undefined>} [readClaim]
 */
export async function verifyBadge(badge, readFiles, readClaim) {
  const { agrees, claim } = await verify(readFiles);
  if (!agrees) {
    return 'The result is not verified; the other tab has the reason.';
  }
  // One of the files may itself be a pack.
  const expected = await readClaim?.();
  if (expected && claim !== expected) {
    return 'The result is not verified: the other tab has checked another proof.';
  }
  badge.textContent = 'verified';
  badge.classList.add('good');
  return 'The result is verified: this browser ran the job again.';
}
