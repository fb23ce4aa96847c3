// @ts-check
// Compares files with the names that layout.js gives them, and collects what a person reads of a result.

import { environmentOf } from './jobs.js';
import { areVideoPrograms, isVideoProof, parseVideo } from './video.js';

/** Longest input or script that a page gets whole, and the bytes that it gets of a longer one. */
const SOURCE_BYTES_MAX = 32 << 20;
const SOURCE_HEAD_BYTES = 1 << 20;

/** Most inputs of a split job that a page gets. */
const INPUTS_SHOWN_MAX = 5;

/**
 * @typedef {import('./layout.js').NamedFile} NamedFile
 * @typedef {import('./layout.js').KnownJob & { label?: string }} LabelledJob
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 */

/** Marks a file as a false output, and returns the verdict. */
export function refute(/** @type {NamedFile} */ file, fault = 'is not the output of this proof') {
  file.fault = fault;
  return { verdict: 'disagree', why: `\`${file.name}\` ${fault}` };
}

/**
 * Gives `files` their places in `tree`. Returns a verdict if one is changed, added or missing.
 * @param {import('./layout.js').OutputTree} tree
 * @param {string[]} names the name that each file of the tree must have
 * @param {NamedFile[]} files
 * @param {JobChecker} checker
 */
export function compareTree(tree, names, files, checker) {
  if (new Set(names).size < names.length) return { verdict: 'unverifiable', why: 'two files of the output need the same name' };
  const unseen = new Map(files.map((file) => [file.name, file]));
  for (const [index, { path, blake3 }] of tree.entries()) {
    const file = unseen.get(names[index]);
    unseen.delete(names[index]);
    // Only an empty directory needs an entry of its own.
    if (path.endsWith('/') && (file || tree[index + 1]?.path.startsWith(path))) continue;
    if (!file) return { verdict: 'disagree', why: `\`${names[index]}\` is missing from the output` };
    if (checker.digest(file.bytes) !== blake3) return refute(file, 'is not what the job has written there');
    file.place = `output \`${path}\``;
  }
  const added = [...unseen.values()].find((file) => !file.is_system);
  return added && refute(added, 'is not among the files that the job has written');
}

/** Returns the first job of each module of a video. */
export function videoJobs(/** @type {import('./video.js').Step[]} */ steps, /** @type {import('./jobs.js').SignedJob[]} */ jobs) {
  const seen = new Set();
  return steps.flatMap(({ proof, args }, index) => {
    const { module } = jobs[index].proof.job;
    if (seen.has(module)) return [];
    seen.add(module);
    return { proof, args: args.join('\0'), label: `Job ${index + 1} of ${steps.length}` };
  });
}

/**
 * Returns the fields of a verdict that say what has run on what, and the status of each script.
 * @param {{ jobs: LabelledJob[], jobFiles: NamedFile[], inputs: NamedFile[], isVideo: boolean }} result
 * @param {import('./index.js').Files} given
 * @param {JobChecker} checker
 */
export function describe({ jobs, jobFiles, inputs, isVideo }, given, checker) {
  const worded = jobs.map((job) => checker.layout.describeJob(job, jobFiles));
  const isUnknown = worded.some((job) => job.is_senders) || (isVideo && !areVideoPrograms(worded.map((job) => job.program)));
  const scripts = new Set(worded.flatMap(({ script }) => jobFiles.find(({ bytes }) => checker.digest(bytes) === script) ?? []));
  const source = (/** @type {string} */ role, /** @type {NamedFile} */ { name, bytes }) => {
    const size = bytes.length;
    return { role, name, size, bytes: size > SOURCE_BYTES_MAX ? bytes.slice(0, SOURCE_HEAD_BYTES) : bytes };
  };
  const sources = [...[...scripts].map((it) => source('script', it)), ...inputs.slice(0, INPUTS_SHOWN_MAX).map((it) => source('input', it))];
  const about = {
    claims: worded.map(({ claim }, index) => (jobs[index].label ? `${jobs[index].label}: ${claim}` : claim)),
    ...(isUnknown && { unknown_program: worded[0].doubt }),
    ...(given.with_sources && { sources }),
    subject: { job: jobs[0], sources, programs: worded.flatMap(({ program }) => program ?? []) },
  };
  return { about, scriptParts: worded.flatMap((job) => job.parts) };
}

/** The files of a proof that is not in a pack. */
export class LooseFiles {
  static async read(/** @type {import('./index.js').Files} */ given, /** @type {JobChecker} */ checker) {
    return new LooseFiles(given, isVideoProof(given.proof) ? (await parseVideo(given.proof)).steps : undefined, checker);
  }

  /**
   * @param {import('./index.js').Files} given
   * @param {import('./video.js').Step[] | undefined} steps those of a video
   * @param {JobChecker} checker
   */
  constructor(given, steps, checker) {
    const { files = [], names } = given;
    this.given = given;
    this.checker = checker;
    this.videoJobs = steps && videoJobs(steps, steps.map(({ proof }) => checker.read(proof)));
    const normal = checker.layout.normalNames(files.map((_, index) => names?.files[index] ?? `files[${index}]`));
    /** @type {NamedFile[]} */
    this.files = files.map((bytes, index) => ({ ...normal[index], bytes }));
  }

  /** Sorts the files by the places that their digests have. */
  #sorted(/** @type {Partial<import('./index.js').Verdict>} */ { places = [] }) {
    const { proof, args, env } = this.given;
    const withPlace = (/** @type {RegExp} */ pattern) =>
      this.files.filter((_, index) => pattern.test(places[index]?.replace(/`.*`/s, '') ?? ''));
    const job = {
      proof,
      args: withPlace(/arguments/)[0]?.bytes ?? args?.join('\0'),
      environment: withPlace(/environment/)[0]?.bytes ?? environmentOf(env),
    };
    return {
      jobs: this.videoJobs ?? [job],
      jobFiles: withPlace(/asset|module/),
      inputs: withPlace(/slice/).slice(0, 1),
      isVideo: Boolean(this.videoJobs),
      // An input keeps its own name, even if it is also an asset.
      onlyOfJob: withPlace(/^(?!.*(output|slice))./),
    };
  }

  describe(/** @type {Partial<import('./index.js').Verdict>} */ read) {
    return describe(this.#sorted(read), this.given, this.checker).about;
  }

  /**
   * Corrects a verdict by the names. Digests alone would accept two files of a tree that have changed
   * places, or the input under the name of the output.
   */
  compareNames(/** @type {import('./index.js').Verdict} */ found) {
    const { given, checker, files } = this;
    if (!given.names || found.verdict !== 'agree') return found;
    const { jobs, onlyOfJob } = this.#sorted(found);
    const tree = (found.tree ?? []).filter(({ path }) => !path.endsWith('/'));
    const names = checker.layout.resultNames(given.names.proof, jobs[0], tree);
    const expected = new Map([names.in_directory, names.converted].flatMap((all) => all.map((name, index) => [name, tree[index]])));
    const places = files.map(({ name, bytes }, index) => {
      const byDigest = found.places?.[index] ?? null;
      const entry = expected.get(name);
      if (entry && entry.blake3 === checker.digest(bytes)) return `output \`${entry.path}\``;
      if (name !== names.stem && names.places.includes(name)) return /^output(,|$)/.test(byDigest ?? '') ? byDigest : null;
      // The input of a conversion can have the name of a new file.
      return name.startsWith(names.directory) || (entry && byDigest !== 'slice') ? null : byDigest;
    });
    if (!given.names.is_whole_tree) return { ...found, places };
    const below = files.filter(({ name }) => name.startsWith(names.directory));
    const difference = below.length ? compareTree(tree, names.in_directory, below, checker) : undefined;
    const jobFiles = onlyOfJob.filter(({ name }) => !expected.has(name));
    return { ...found, places, ...(difference ?? checker.layout.misnamedFile(jobs, jobFiles)) };
  }
}
