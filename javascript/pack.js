// @ts-check
// Checks a pack (docs/design/packs.md). An entry gets a place when a proof covers it, and the verdict is `agree`
// only if all jobs agree and all entries have a place.

import { assemble, FormatError, startsWith } from './bytes.js';
import { environmentOf, missing, runAll, signersOf } from './jobs.js';
import { compareTree, describe, refute, videoJobs } from './result.js';
import { isSplitProof, SplitProof } from './split.js';
import { checkVideo, isVideoProof, parseVideo } from './video.js';
import { isSignedTree, viewSession } from './view.js';

/** Most bytes of all entries. A check has up to four copies of them in memory. */
const PACK_BYTES_MAX = 1 << 30;

/** Most entries: a split job can have 200,000 input files. */
const PACK_ENTRIES_MAX = 250_000;

/** Longest ZIP file: `verify.wasm` passes its offsets as signed 32-bit integers. */
const ZIP_BYTES_MAX = 2 ** 31 - 1;

/**
 * @typedef {import('./layout.js').NamedFile} NamedFile
 * @typedef {import('./jobs.js').JobChecker} JobChecker
 * @typedef {import('./jobs.js').SignedJob} SignedJob
 * @typedef {import('./layout.js').Manifest} Manifest
 * @typedef {(share: number) => void} Progress
 */

const unverifiable = (/** @type {string} */ why) => ({ verdict: 'unverifiable', why });

export const isZip = (/** @type {Uint8Array} */ bytes) => startsWith(bytes, 'PK\x03\x04');

/**
 * @param {import('./index.js').Files} given the pack, and the parts that it omits
 * @param {JobChecker} checker
 * @param {Progress} onProgress
 * @param {(read: any) => void} onRead
 */
export async function checkPack(given, checker, onProgress, onRead) {
  const { layout } = checker;
  const listed = given.proof.length <= ZIP_BYTES_MAX && layout.openPack(given.proof, PACK_ENTRIES_MAX);
  if (!listed || listed.entries.reduce((sum, entry) => sum + entry.size, 0) > PACK_BYTES_MAX) {
    const limits = `${PACK_BYTES_MAX >> 20} MiB in ${PACK_ENTRIES_MAX} entries`;
    return unverifiable(`the pack is too large for a browser or Node.js, which take ${limits}; use \`node verify\``);
  }
  const { manifest, entries, outside } = listed;
  const [proof] = entries.flatMap(({ name, size }, index) => (name === manifest.proof ? [layout.readEntry(index, size)] : []));
  const isDirectory = entries.some(({ name }) => name.startsWith(`${manifest.proof}/`));
  const isSession = entries.some(({ name }) => name.startsWith(`${manifest.proof}/.session/`));
  if (isSession && given.with_view) return readSession(`${manifest.proof}/`, entries, checker);
  if (isDirectory) return unverifiable('the pack has a session or a directory of proofs, which only `node verify` checks');
  if (!proof) throw new FormatError(`it lacks its proof \`${manifest.proof}\``);
  if (startsWith(proof, 'HTTP/')) return unverifiable("the pack has a handler's response, which only `node verify` checks");

  const split = isSplitProof(proof) ? await SplitProof.read(proof, checker) : undefined;
  const video = isVideoProof(proof) ? await parseVideo(proof) : undefined;
  const proofs = split?.proofs ?? video?.steps.map((step) => step.proof) ?? [proof];
  const jobs = split?.jobs ?? proofs.map(checker.read);
  layout.checkPackSize(jobs.reduce((sum, { proof }) => sum + proof.job.input.bytes + proof.output.bytes, 0));
  const files = entries.map(({ size, ...entry }, index) =>
    entry.name === manifest.proof ? { ...entry, bytes: proof, place: 'proof' } : { ...entry, bytes: layout.readEntry(index, size) },
  );
  const pack = new PackCheck(manifest, files, { jobs, proofs }, checker);
  const places = pack.findJobParts(given, split?.texts ?? []);
  /** @type {import('./result.js').LabelledJob[]} */
  const distinct = video ? videoJobs(video.steps, jobs) : [pack.knownJob(0, split && `Part 1 of ${split.parts.length}`)];
  if (split?.reduce) distinct.push(pack.knownJob(jobs.length - 1, 'Reduce step'));
  const said = {
    ...jobs.at(-1),
    split: split && { parts: split.parts.length, is_reduced: Boolean(split.reduce), signers: signersOf(jobs) },
  };
  onRead({ ...said, parts: [] });
  const checkKind = () => {
    if (split) return pack.checkSplit(split, onProgress);
    return video ? pack.checkVideo(proof, onProgress) : pack.checkJob(proof, onProgress);
  };
  const found = pack.otherJob(given, video?.to) ?? layout.misnamedFile(distinct, pack.jobFiles) ?? (await checkKind());
  // A script can also be among the caller's files, or in the proof of a split job.
  const added = (given.files ?? []).map((bytes, index) => ({ bytes, name: given.names?.files[index] ?? `files[${index}]` }));
  const jobFiles = [...pack.jobFiles, ...added, ...(split?.texts ?? []).map((bytes) => ({ bytes, name: '(in the proof)' }))];
  const inputs = pack.inputs.filter((file) => file.place);
  const { about, scriptParts } = describe({ jobs: distinct, jobFiles, inputs, isVideo: Boolean(video) }, given, checker);
  // The caller may add its own copy of an input or an output.
  const placeOf = (/** @type {Uint8Array} */ bytes) =>
    places.get(checker.digest(bytes)) ?? pack.files.find((it) => it.place && checker.digest(it.bytes) === checker.digest(bytes))?.place;
  const signedOutputs = given.with_view && pack.signedOutputs(found.verdict);
  return { ...said, ...about, ...pack.conclude(found, outside, scriptParts), signedOutputs, places: (given.files ?? []).map((bytes) => placeOf(bytes) ?? null) };
}

/**
 * Compares a session with its proofs, and renders it. No cell runs.
 * @param {string} directory
 * @param {import('./layout.js').PackEntry[]} entries
 * @param {JobChecker} checker
 */
function readSession(directory, entries, checker) {
  const { layout } = checker;
  const files = entries.flatMap(({ name, size, is_system }, index) => {
    if (is_system || !name.startsWith(directory) || name.endsWith('/')) return [];
    return { name: name.slice(directory.length), bytes: layout.readEntry(index, size) };
  });
  const view = viewSession(files, checker);
  const proofs = files.filter(({ name }) => /^\.session\/\d+\.proof$/.test(name)).map(({ bytes }) => bytes);
  const last = proofs.map(checker.read).at(-1);
  const unknown = proofs.map((proof) => layout.describeJob({ proof }, [])).find((job) => job.is_senders);
  return { ...last, ...unverifiable('a browser reruns no session'), unknown_program: unknown?.doubt, view };
}

class PackCheck {
  /**
   * Modules, assets, arguments and environments by their digests.
   * @type {Map<string, Uint8Array>}
   */
  jobParts = new Map();
  /** @type {NamedFile[] | undefined} */
  #outputs;

  /**
   * @param {Manifest} manifest
   * @param {NamedFile[]} files
   * @param {{ jobs: SignedJob[], proofs: Uint8Array[] }} steps
   * @param {JobChecker} checker
   */
  constructor(manifest, files, { jobs, proofs }, checker) {
    this.manifest = manifest;
    this.files = files;
    this.jobs = jobs;
    this.checker = checker;
    this.proofs = proofs;
    this.jobFiles = files.filter(({ name }) => name.startsWith('job/') && !name.endsWith('/'));
    this.named = new Map(files.map((file) => [file.name, file]));
    this.inputs = manifest.inputs.map((name) => {
      const file = this.named.get(name);
      if (!file) throw new FormatError(`it lacks its input \`${name}\``);
      return file;
    });
  }

  knownJob(/** @type {number} */ index, label = '') {
    const { args, world } = this.jobs[index].proof.job;
    return { label, proof: this.proofs[index], args: this.jobParts.get(args), environment: this.jobParts.get(world.environment) };
  }

  names(/** @type {import('./layout.js').OutputTree} */ tree = []) {
    return this.checker.layout.resultNames(this.manifest.proof, this.knownJob(this.jobs.length - 1), tree);
  }

  /** The files in the places of an output that is one file. */
  get outputs() {
    this.#outputs ??= [...new Set(this.names().places)].flatMap((name) => (name !== this.manifest.proof && this.named.get(name)) || []);
    return this.#outputs;
  }

  /** Collects the parts of the jobs. Returns the place of each digest that the jobs name. */
  findJobParts(/** @type {import('./index.js').Files} */ given, /** @type {Uint8Array[]} */ texts) {
    const { digest } = this.checker;
    const { files = [], modules = [], assets = [], args = [] } = given;
    const places = new Map();
    for (const { job } of this.jobs.map(({ proof }) => proof)) {
      places.set(job.module, 'module').set(job.args, 'arguments').set(job.world.environment, 'environment');
      for (const [index, asset] of job.assets.entries()) places.set(asset, `asset \`${job.world.asset_names[index] ?? index}\``);
    }
    for (const file of this.jobFiles) file.place ??= places.get(digest(file.bytes));
    const typed = ['', args.join('\0'), environmentOf(given.env)].map((text) => new TextEncoder().encode(text));
    for (const bytes of [...this.jobFiles.map((file) => file.bytes), ...texts, ...typed, ...files, ...modules, ...assets, given.module]) {
      if (bytes) this.jobParts.set(digest(bytes), bytes);
    }
    return places;
  }

  /** Returns a verdict if the caller expects another job than the pack has. `to` is the conversion of a video. */
  otherJob(/** @type {import('./index.js').Files} */ given, /** @type {string | undefined} */ to) {
    const { digest } = this.checker;
    const { job } = this.jobs[0].proof;
    const isText = (/** @type {string} */ text, /** @type {string} */ named) =>
      !text || digest(new TextEncoder().encode(text)) === named;
    const args = given.args?.join('\0') ?? '';
    const jobs = this.jobs.map(({ proof }) => proof.job);
    const { slice, module, assets = [] } = given;
    const matches = {
      'other arguments': args === to || isText(args, job.args),
      'another environment': isText(environmentOf(given.env), job.world.environment),
      'another input': !slice || digest(slice) === digest(assemble(this.inputs.map((file) => file.bytes))),
      'another module': !module || jobs.some((it) => it.module === digest(module)),
      'other assets': assets.every((asset) => jobs.some((it) => it.assets.includes(digest(asset)))),
    };
    const [other] = Object.entries(matches).find(([, isSame]) => !isSame) ?? [];
    return other === undefined ? undefined : { verdict: 'not comparable', why: `the pack has ${other} than given` };
  }

  /** Returns a verdict if a job cannot run for lack of a part. Usual arguments are found without a file. */
  lackingParts() {
    for (const signed of this.jobs) {
      const { module, assets, world } = signed.proof.job;
      const needed = assets.map((blake3) => ({ blake3, kind: 'asset', source: '' }));
      if (!signed.module_is_included) needed.push({ blake3: module, kind: 'module', source: '' });
      needed.push({ blake3: world.environment, kind: 'environment', source: '' });
      const omitted = needed
        .filter(({ blake3 }) => !this.jobParts.has(blake3))
        .map((part) => this.manifest.omitted.find(({ blake3 }) => blake3 === part.blake3) ?? part);
      const names = omitted.map(({ blake3, kind, source }) => `the ${kind} ${source && `\`${source}\` `}(${blake3})`);
      if (omitted.length) return { ...signed, ...missing(`the pack omits ${names.join(', ')}`), omitted };
    }
    return undefined;
  }

  /** Returns a verdict unless the input is that of the first job. */
  compareInput() {
    const { input } = this.jobs[0].proof.job;
    const [file] = this.inputs;
    if (!file) return input.bytes ? unverifiable('the pack lacks its input; ask its sender for a complete one') : undefined;
    if (this.checker.digest(file.bytes) !== input.blake3) {
      return { verdict: 'not comparable', why: `\`${file.name}\` is not what the proof has read` };
    }
    file.place = 'input';
    return undefined;
  }

  /** Returns a verdict if a file in the place of the output is another one. */
  compareOutputs(/** @type {(bytes: Uint8Array, index: number) => unknown} */ isOutput) {
    for (const [index, file] of this.outputs.entries()) {
      if (!isOutput(file.bytes, index)) return refute(file);
      file.place = 'output';
    }
    return undefined;
  }

  lackingOutput() {
    return this.outputs.length ? undefined : unverifiable('the pack lacks its output; ask its sender for a complete one');
  }

  /**
   * @param {number} index
   * @param {Uint8Array} proof
   * @param {Uint8Array | undefined} slice
   * @param {Progress} onProgress
   */
  run(index, proof, slice, onProgress) {
    const { job } = this.jobs[index].proof;
    const [module, joinedArgs, environment] = [job.module, job.args, job.world.environment].map((it) => this.jobParts.get(it));
    const assets = job.assets.flatMap((asset) => this.jobParts.get(asset) ?? []);
    return this.checker.run({ proof, slice, module, joinedArgs, environment, assets }, onProgress);
  }

  async checkJob(/** @type {Uint8Array} */ proof, /** @type {Progress} */ onProgress) {
    const { checker } = this;
    const { output } = this.jobs[0].proof;
    const ran =
      this.compareOutputs((bytes) => checker.digest(bytes) === output.blake3) ??
      this.compareInput() ??
      this.lackingParts() ??
      (await this.run(0, proof, this.inputs[0]?.bytes, onProgress));
    return this.compareFiles(ran);
  }

  /** Compares the files that the last job has written, if its run agrees. */
  compareFiles(/** @type {any} */ ran) {
    if (ran.verdict !== 'agree') return ran;
    const { checker } = this;
    const { output, outcome } = this.jobs[this.jobs.length - 1].proof;
    /** @type {import('./layout.js').OutputTree} */
    const tree = ran.tree ?? [];
    const names = this.names(tree);
    const below = this.files.filter(({ name }) => name.startsWith(names.directory));
    if (below.length && (ran.tree || !output.bytes)) {
      return { ...ran, ...compareTree(tree, names.in_directory, below.filter(({ name }) => name !== names.directory), checker) };
    }
    const converted = names.converted.flatMap((name) => this.named.get(name) ?? []);
    if (converted.length) return { ...ran, ...compareTree(tree, names.converted, converted, checker) };
    const hasOutput = outcome.code === 'done' && (ran.tree ? tree.length : output.bytes) > 0;
    return hasOutput ? { ...ran, ...this.lackingOutput() } : ran;
  }

  async checkVideo(/** @type {Uint8Array} */ proof, /** @type {Progress} */ onProgress) {
    const files = this.outputs.map((file) => file.bytes);
    // Without the source, nothing runs.
    const { places, video } = await checkVideo({ proof, files }, this.checker);
    const modules = [...this.jobParts.values()];
    const found =
      this.compareOutputs((_, index) => places?.[index]?.startsWith('output')) ??
      this.compareInput() ??
      this.lackingOutput() ??
      this.lackingParts() ??
      (await checkVideo({ proof, slice: this.inputs[0]?.bytes, modules }, this.checker, onProgress));
    return { ...found, video };
  }

  async checkSplit(/** @type {SplitProof} */ split, /** @type {Progress} */ onProgress) {
    const contradiction = split.contradiction();
    if (contradiction) return { verdict: 'disagree', why: `the proof contradicts itself: ${contradiction}` };
    const slices = await split.cut(this.inputs);
    if (typeof slices === 'string') return { verdict: 'not comparable', why: slices };
    if ('verdict' in slices) return slices;
    for (const file of this.inputs) file.place = 'input';
    if (split.reduce) {
      const name = this.names().part_outputs;
      const joined = this.named.get(name);
      if (!joined) return unverifiable(`the pack lacks \`${name}\`, which has the outputs that were reduced`);
      if (!split.isJoined(joined.bytes)) return refute(joined, 'is not what the parts have written and the reduce step has read');
      joined.place = 'input of the reduce step';
      slices.push([joined.bytes]);
    }
    const isTree = split.reduce?.job.world.output === 'tree';
    let last = {};
    const runStep = async (/** @type {number} */ index, /** @type {Progress} */ onShare) => {
      const step = await this.run(index, split.proofs[index], assemble(slices[index]), onShare);
      last = { tree: step.tree, outcome: step.outcome };
      return step;
    };
    const ran =
      this.compareOutputs((bytes) => split.isResult(bytes)) ??
      (isTree ? undefined : this.lackingOutput()) ??
      this.lackingParts() ??
      (await runAll(this.jobs, onProgress, runStep));
    return isTree && ran.verdict === 'agree' ? this.compareFiles({ ...ran, ...last }) : ran;
  }

  /** Returns the outputs that match the proof. Without a run, a tree matches only as a whole. */
  signedOutputs(/** @type {string} */ verdict) {
    const { directory } = this.names();
    const relative = (/** @type {NamedFile} */ { name, bytes }) => ({ name: name.startsWith(directory) ? name.slice(directory.length) : name, bytes });
    const tree = this.files.filter(({ name, is_system }) => name.startsWith(directory) && name !== directory && !is_system);
    if (verdict === 'unverifiable' && isSignedTree(tree.map(relative), this.knownJob(this.jobs.length - 1), this.checker)) {
      for (const file of tree) file.place = `output \`${relative(file).name}\``;
    }
    return this.files.filter(({ name, place }) => place?.startsWith('output') && !name.endsWith('/')).map(relative);
  }

  /** Adds the status of each entry to the verdict on the jobs. */
  conclude(/** @type {any} */ found, /** @type {string[]} */ outside, /** @type {import('./layout.js').Parts} */ scriptParts) {
    const files = this.files.filter(({ name, fault }) => fault || !name.endsWith('/'));
    const [listed, objection] = this.checker.layout.reportFiles([...files, ...outside.map((name) => ({ name }))], found.verdict);
    if (found.verdict !== 'agree') return { ...found, parts: listed };
    if (objection) return { ...found, parts: listed, ...objection };
    const scripts = new Map(scriptParts.map((it) => [it.part, it]));
    const parts = listed.map((it) => scripts.get(it.part) ?? it);
    const outputs = files.filter(({ place }) => place?.startsWith('output')).map(({ name, bytes }) => ({ name, bytes }));
    return { ...found, parts, outputs };
  }
}
