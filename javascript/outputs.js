// @ts-check
// Compares the files beside a proof with the tree that its job has written, path by path.

/** Files that an operating system adds to a directory or an archive. */
export const SYSTEM_FILE = /(^|\/)(__MACOSX\/|(\.DS_Store|Thumbs\.db|desktop\.ini)$)/;

/**
 * @typedef {object} NamedFile
 * @property {string} name that of a directory ends with a slash
 * @property {Uint8Array} bytes
 * @property {string} [place] what it is in the proof, once it has been compared
 * @property {string} [fault] why it is a false output
 * @typedef {{ path: string, blake3: string | null }[]} OutputTree
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 */

/** Returns `NAME` for `NAME.proof`. */
export const stemOf = (/** @type {string} */ proof) => proof.replace(/\.[^./]*$/, '');

/** Marks a file as a false output, and returns the verdict. */
export function refute(/** @type {NamedFile} */ file, fault = 'is not the output of this proof') {
  file.fault = fault;
  return { verdict: 'disagree', why: `\`${file.name}\` ${fault}` };
}

/** Returns the name under which `node convert` saves one of several files. */
export function convertedName(/** @type {string} */ stem, /** @type {string} */ path) {
  const rest = path.replace(/\.(wav|flac|opus|ogg|mp3)$/i.test(path) ? /^sound/ : /^picture/, '');
  return rest === path ? `${stem}-${path}` : stem + rest;
}

/**
 * Gives `files` their places in `tree`. Returns a verdict if one is changed, added or missing.
 * @param {OutputTree} tree
 * @param {(path: string) => string} nameOf returns the name that the file at a path must have
 * @param {NamedFile[]} files
 * @param {JobChecker} checker
 */
export function compareTree(tree, nameOf, files, checker) {
  const unseen = new Map(files.map((file) => [file.name, file]));
  for (const [index, { path, blake3 }] of tree.entries()) {
    const file = unseen.get(nameOf(path));
    unseen.delete(nameOf(path));
    const isDirectory = path.endsWith('/');
    // Only an empty directory needs an entry of its own.
    if (isDirectory && (file || tree[index + 1]?.path.startsWith(path))) continue;
    if (!file) return { verdict: 'disagree', why: `\`${nameOf(path)}\` is missing from the output` };
    if (checker.digest(file.bytes) !== blake3) return refute(file, 'is not what the job has written there');
    file.place = `output \`${path}\``;
  }
  const added = [...unseen.values()].find(({ name }) => name !== nameOf('') && !SYSTEM_FILE.test(name));
  return added && refute(added, 'is not among the files that the job has written');
}

/**
 * Corrects a verdict on loose files by their `names`. Digests alone would accept two files of a tree that have
 * changed places, or the input under the name of the output.
 * @param {import('./index.js').Verdict} found
 * @param {import('./index.js').Files} given
 * @param {JobChecker} checker
 */
export function compareNamed(found, { names, files = [] }, checker) {
  if (!names || found.verdict !== 'agree') return found;
  const stem = stemOf(names.proof);
  const nameOf = (/** @type {string} */ path) => `${stem}.output/${path}`;
  const tree = (found.tree ?? []).filter(({ path }) => !path.endsWith('/'));
  const expected = new Map(tree.flatMap((entry) => [nameOf(entry.path), convertedName(stem, entry.path)].map((name) => [name, entry])));
  const named = files.map((bytes, index) => ({ name: names.files[index], bytes }));
  const places = named.map(({ name, bytes }, index) => {
    const byDigest = found.places?.[index] ?? null;
    const entry = expected.get(name);
    if (entry && entry.blake3 === checker.digest(bytes)) return `output \`${entry.path}\``;
    if (name === `${stem}.output`) return /^output(,|$)/.test(byDigest ?? '') ? byDigest : null;
    // The input of a conversion can have the name of a new file.
    return name.startsWith(nameOf('')) || (entry && byDigest !== 'slice') ? null : byDigest;
  });
  const below = named.filter(({ name }) => name.startsWith(nameOf('')));
  const difference = names.is_whole_tree && below.length ? compareTree(tree, nameOf, below, checker) : undefined;
  return { ...found, places, ...difference };
}
