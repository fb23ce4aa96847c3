// @ts-check
// The page that checks a proof: takes files, lets a worker run the job, and says in sentences what
// was found. Files can also be a part of the page. All text from files is set as text, and media are
// shown by their first bytes.

/** @typedef {import('../index.js').Verdict} Verdict */

const find = (/** @type {string} */ id) => /** @type {any} */ (document.getElementById(id));

/** Longest part of an output that is shown as text, in bytes. */
const TEXT_BYTES_MAX = 256 * 1024;

/** Longest pack that is read into memory. pack.js has this limit for the unpacked entries. */
const PACK_BYTES_MAX = 1 << 30;

/** Bytes at each end of a ZIP file in which the name of a pack's manifest is searched. */
const SEARCHED_BYTES = 1 << 20;

/** Most files of a pack that are listed, and most outputs that are shown. */
const LISTED_MAX = 500;
const SHOWN_MAX = 50;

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

/** Kinds of files by their extensions, for files that are damaged at their beginning. */
const KINDS = [
  ['image', /\.(png|jpe?g|gif|webp|avif|bmp|tiff?|heic|svg)$/i],
  ['audio file', /\.(wav|flac|ogg|oga|opus|mp3|m4a|aac|aiff?)$/i],
  ['video', /\.(mp4|m4v|mov|mkv|webm)$/i],
  ['text', /\.(txt|csv|json|md|html?|xml)$/i],
];

/** The digest of no arguments. */
const NOTHING = 'af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262';

/** @type {Map<string, Uint8Array>} */
const files = new Map();
/**
 * Those of `files` that are checked as packs.
 * @type {WeakSet<Uint8Array>}
 */
const packs = new WeakSet();
/**
 * The modules that came from the node, by their digests. The jobs of a video need several.
 * @type {Map<string, Uint8Array>}
 */
const modules = new Map();
/**
 * Arguments that nobody has typed, and the text that stands for them.
 * @type {{ text: string, args: string[] }}
 */
let known = { text: '', args: [] };
/** @type {Worker | undefined} */
let worker;
/**
 * Addresses of the shown outputs, which take memory as long as they are valid.
 * @type {string[]}
 */
const outputAddresses = [];
/** @type {Promise<WebAssembly.Module>} */
const code = compiled();

/** Unpacks and compiles the node's code, which is a part of this page. */
async function compiled() {
  return WebAssembly.compile(/** @type {any} */ (await unpacked(find('code').textContent, true)));
}

/** Returns the bytes of a part of this page. */
async function unpacked(/** @type {string} */ base64, /** @type {boolean} */ isCompressed) {
  const letters = atob(base64);
  const bytes = new Uint8Array(letters.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = letters.charCodeAt(at);
  if (!isCompressed) return bytes;
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

const workerAddress = URL.createObjectURL(new Blob([find('worker').textContent], { type: 'text/javascript' }));

/** Whether a file is a pack, or a proof or a certificate in one of their formats. */
function isProof(/** @type {Uint8Array} */ bytes) {
  const begin = new TextDecoder('latin1').decode(bytes.subarray(0, 4096)).trimStart();
  const isJson = begin.startsWith('{') && begin.includes('"slice_id"');
  return packs.has(bytes) || isJson || /^(SLCPROOF|SLCCERT|FLMPROF|SPLPROF)/.test(begin);
}

/** Tells a pack from a ZIP file that is an input or an output, without reading all of it. */
async function isPack(/** @type {File} */ file) {
  if (file.name.includes('/') || (await file.slice(0, 4).text()) !== 'PK\x03\x04') return false;
  const ends = new Blob([file.slice(0, SEARCHED_BYTES), file.slice(-SEARCHED_BYTES)]);
  return file.name.endsWith('.proof.zip') || /[^\w.-]pack\.json/.test(await ends.text());
}

/** Runs a check in a worker, which can be stopped. `onRead` gets what is known before the run. */
async function check(/** @type {object} */ job, /** @type {(read: any) => void} */ onRead) {
  worker?.terminate();
  const own = new Worker(workerAddress);
  worker = own;
  const engine = await code;
  return new Promise((resolve) => {
    own.onmessage = ({ data }) => {
      if (data.share !== undefined) find('progress').value = data.share;
      else if (data.read) onRead(data.read);
      else resolve(data.verdict);
    };
    own.onerror = (event) => {
      event.preventDefault();
      resolve({ verdict: 'unverifiable', why: `this browser ended the run: ${event.message ?? 'it refuses the worker'}` });
    };
    find('stop').onclick = () => {
      own.terminate();
      resolve({ verdict: 'unverifiable', why: 'the run was stopped' });
    };
    own.postMessage({ code: engine, files: job });
  });
}

const lines = (/** @type {string} */ text) => (text.trim() ? text.replace(/\n+$/, '').split('\n') : []);

/** Checks what is there, and shows the result. */
async function update() {
  // A file of an output tree has a slash in its name, and may look like a proof.
  const proofs = [...files].filter(([name, bytes]) => !name.includes('/') && isProof(bytes));
  const others = [...files].filter(([name]) => name !== proofs[0]?.[0]);
  if (!proofs.length) {
    const text = 'A proof ends with .proof, .proof.zip or .json, and was written by a node. Drop it here, too.';
    return say('bad', 'None of these files is a proof.', text);
  }
  if (proofs.length > 1) {
    files.clear();
    return say('bad', 'These are several proofs. Drop one at a time.', 'Drop each with the files that it is about.');
  }
  find('running').hidden = false;
  find('progress').removeAttribute('value');
  const variables = lines(find('env').value).map((line) => line.split(/=(.*)/s).slice(0, 2));
  const typed = find('args').value;
  const job = {
    proof: proofs[0][1],
    files: others.map(([, bytes]) => bytes),
    names: { proof: proofs[0][0], files: others.map(([name]) => name), is_whole_tree: true },
    args: typed === known.text ? known.args : lines(typed),
    env: Object.fromEntries(variables),
  };
  const onRead = (/** @type {any} */ read) => show({ ...read, is_running: true }, others);
  const withModules = () => ({ ...job, module: [...modules.values()][0], modules: [...modules.values()] });
  let result = await check(withModules(), onRead);
  while (lacksModule(result) && !modules.has(result.proof.job.module)) {
    if (!(await fetchModule(result.proof.job.module, '?module='))) break;
    result = await check(withModules(), onRead);
  }
  find('running').hidden = true;
  show(result, others);
}

/** The verdict on the claim alone, whatever files are here. */
const ranAs = (/** @type {any} */ result) => result.run ?? result;

const lacksModule = (/** @type {any} */ result) =>
  result.is_missing && ranAs(result).why.includes(result.proof.job.module);

/** Gets a module from the node that served this page, and returns whether that worked. */
async function fetchModule(/** @type {string} */ digest, /** @type {string} */ route) {
  if (location.protocol === 'file:') return false;
  const response = await fetch(route + digest, { headers: { accept: 'application/wasm' } }).catch(() => undefined);
  if (response?.ok) modules.set(digest, new Uint8Array(await response.arrayBuffer()));
  return Boolean(response?.ok);
}

function element(/** @type {string} */ name, /** @type {string} */ text = '', /** @type {object} */ properties = {}) {
  return Object.assign(document.createElement(name), { textContent: text }, properties);
}

function say(/** @type {string} */ kind, /** @type {string} */ title, /** @type {string} */ text) {
  find('verdict').replaceChildren(element('h2', title, { className: kind }), element('p', text));
  find('details').replaceChildren();
}

/** Shows characters that change the direction of writing, which could hide the extension of a name. */
const printable = (/** @type {string} */ name) =>
  name.replace(/[\p{Cc}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu, (letter) => `\\u{${letter.codePointAt(0)?.toString(16)}}`);

/** Returns the noun for a file: `image`, `audio file`, `video`, `text` or `file`. */
function kindOf(/** @type {string} */ name, /** @type {Uint8Array} */ bytes) {
  const type = mediaType(bytes);
  if (type) return type.split('/')[0].replace('audio', 'audio file');
  const [kind] = KINDS.find(([, extension]) => /** @type {RegExp} */ (extension).test(name)) ?? [];
  return String(kind ?? (textOf(bytes) === undefined ? 'file' : 'text'));
}

/**
 * Tells whether a file is the one of the proof. That needs no run.
 * Returns `undefined` if no file can be meant, or only a run can tell.
 * @returns {[string, string, string] | undefined}
 */
function fileVerdict(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  const placed = files.map(([name, bytes], index) => ({ name, kind: kindOf(name, bytes), place: result.places?.[index] }));
  const isUndecided = result.is_tree && !result.outcome;
  const unmatched = isUndecided ? [] : placed.filter(({ place }) => place === null);
  const outputs = placed.filter(({ place }) => place?.startsWith('output'));
  const named = (/** @type {{ name: string }[]} */ some) => some.map(({ name }) => `“${printable(name)}”`).join(' and ');
  const [first] = unmatched.length ? unmatched : outputs;
  if (!first) return undefined;
  if (unmatched.length) {
    const title = unmatched.length === 1 ? `This is another ${first.kind}` : 'These are other files';
    const rest = outputs.length ? ` ${named(outputs)} belongs to it.` : '';
    return ['bad', title, `${named(unmatched)}: not the ${first.kind} that this proof is about, nor any other file of it.${rest}`];
  }
  const [title, is] = outputs.length === 1 ? [`This is the ${first.kind} of the proof`, 'is'] : ['These are the files of the proof', 'are'];
  return ['good', title, `${named(outputs)} ${is}, to the last bit, what the signer says that the program made.`];
}

/** Returns what the run has shown: the kind of the verdict, its title, and a sentence. */
function runOf(/** @type {any} */ result) {
  const { verdict, why } = ranAs(result);
  const reason = why ? printable(`${why[0].toUpperCase()}${why.slice(1)}.`) : '';
  if (result.is_running) return ['', 'Running the program', 'This browser runs the program again, to see whether it makes the same.'];
  if (verdict === 'agree') {
    const { code } = result.proof.outcome;
    const what = code === 'done' ? 'the same output' : 'the same outcome';
    const failure = code === 'done' ? '' : `The run has failed, as the proof says: ${code}. `;
    return ['good', 'Agrees', `${failure}This browser ran the program again, and found ${what} with the same gas, to the last unit.`];
  }
  if (verdict === 'disagree') return ['bad', 'Disagrees', `${reason} So this result is false.`];
  if (verdict === 'invalid') return ['bad', 'Not a valid proof', reason];
  if (result.omitted) {
    const remedy = 'Drop the files here, too, or type the environment. The sender can include all with `node proof pack --complete --with-env`.';
    return ['', 'Signed; not run yet', `${reason} ${remedy}`];
  }
  if (result.is_missing) return ['', 'Signed; not run yet', `${reason} Drop it here, too.`];
  if (verdict === 'not comparable') return ['', 'These files are not those of the proof', reason];
  return ['', 'Cannot be decided here', reason.includes('`node verify`') ? reason : `${reason} The command \`node verify\` may decide it.`];
}

/** Says first whether the files are those of the proof, then what the run adds. */
function show(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  const [kind, title, text] = runOf(result);
  const ofFiles = kind === 'bad' ? undefined : fileVerdict(result, files);
  if (!ofFiles && result.is_running) {
    find('verdict').replaceChildren();
  } else if (!ofFiles) {
    say(kind, title, text);
  } else {
    say(...ofFiles);
    // A file that does not match never gets a positive verdict.
    const isOther = ofFiles[0] === 'bad';
    const added = isOther && kind === 'good' ? ['', 'What the program made', 'The proof itself is true: this browser ran the program again, and it made what is shown below.'] : [kind, title, text];
    find('verdict').append(element('h3', added[1], { className: added[0] }), element('p', added[2]));
  }
  if (lacksModule(result) && location.protocol !== 'file:') {
    // The node may ask for a token, so it is not asked without a click.
    const get = element('button', 'Get the module from this node', { type: 'button' });
    get.onclick = async () => {
      if (await fetchModule(result.proof.job.module, 'v1/modules/')) await update();
      else get.replaceWith('This node does not have the module, or does not give it to you.');
    };
    find('verdict').append(get);
  }
  if (result.proof) showProof(result, files);
}

function showProof(/** @type {any} */ result, /** @type {[string, Uint8Array][]} */ files) {
  const { job, output, gas, outcome } = result.proof;
  if (result.args && !find('args').value) know(result.args);
  find('settings').hidden = Boolean(result.video) || (job.args === NOTHING && job.world.environment === NOTHING);
  if (result.parts && !result.omitted && result.verdict !== 'not comparable') find('settings').hidden = true;
  find('environment').hidden = job.world.environment === NOTHING;
  const rows = element('dl');
  const row = (/** @type {string} */ name, /** @type {string} */ text) =>
    rows.append(element('dt', name), element('dd', text));
  const signer = result.certificate ?? { signer: result.proof.signer, short: result.short };
  row('Signed by', `${signer.short} (key ${signer.signer}). Compare the key with the one that its owner gave you.`);
  for (const { owner, signer } of result.certificate?.owners ?? []) row(`Agreed: ${owner}`, `key ${signer}`);
  for (const key of (result.video ?? result.split)?.signers ?? []) {
    if (key !== signer.signer) row('Some jobs signed by', `key ${key}`);
  }
  const isUndecided = result.is_tree && !result.outcome;
  for (const [index, [name]] of files.entries()) {
    if (!result.places) break;
    const place = result.places[index];
    const unplaced = isUndecided ? 'only a run tells: this proof is about several files at once' : 'no part of this proof';
    row(printable(name), place ? `the ${place} of this proof` : unplaced);
  }
  if (result.video) {
    row('Claimed conversion', `${printable(result.video.to)}, in ${result.video.jobs} jobs`);
    row('Not checked', 'whether the modules are the built-in ones; `node verify` checks that');
  } else if (result.split) {
    row('Claimed job', `${result.split.parts} parts${result.split.is_reduced ? ' and a reduce step' : ''}`);
  } else {
    row('Module', `BLAKE3 ${job.module}`);
    if (result.parts && result.args?.length) row('Arguments', printable(result.args.join(' ')));
    row('Claimed outcome', outcome.code);
    row('Claimed output', `${output.bytes} bytes, BLAKE3 ${output.blake3}`);
    row('Claimed gas', String(gas));
  }
  if (result.seconds) row('Run here', `${result.seconds.toFixed(2)} s, ${result.gas ?? '–'} gas`);
  const details = find('details');
  details.replaceChildren();
  for (const address of outputAddresses.splice(0)) URL.revokeObjectURL(address);
  const outputs = files.filter((_, index) => result.places?.[index]?.startsWith('output'));
  for (const { name, bytes } of result.outputs ?? []) outputs.push([name, bytes]);
  for (const [name, bytes] of outputs.slice(0, SHOWN_MAX)) details.append(element('h2', printable(name)), ...shown(bytes, name));
  if (outputs.length > SHOWN_MAX) details.append(element('p', `${outputs.length - SHOWN_MAX} more outputs are not shown.`));
  if (!outputs.length && result.output?.length) details.append(element('h2', 'Output of this run'), ...shown(result.output, 'output'));
  if (result.log) details.append(element('h2', 'Log of this run'), element('pre', result.log));
  if (result.parts?.length) details.append(element('h2', 'Files in the pack'), listOfParts(result.parts));
  details.append(element('h2', 'The proof'), rows);
}

/** Lists the files of a pack, the confirmed ones last. */
function listOfParts(/** @type {NonNullable<Verdict['parts']>} */ parts) {
  const classes = { refuted: 'bad', 'not checked': '', confirmed: 'good' };
  const sorted = Object.keys(classes).flatMap((status) => parts.filter((part) => part.status === status));
  const list = element('dl', '', { id: 'parts' });
  for (const { part, status, detail } of sorted.slice(0, LISTED_MAX)) {
    list.append(element('dt', status, { className: classes[status] }), element('dd', printable(`${part}: ${detail}`)));
  }
  if (parts.length > LISTED_MAX) list.append(element('dt', 'not listed'), element('dd', `${parts.length - LISTED_MAX} more files`));
  return list;
}

/** Shows arguments that nobody has typed. */
function know(/** @type {string[]} */ args) {
  known = { text: args.join('\n'), args };
  find('args').value = known.text;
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

/** Shows an output as what it is. */
function* shown(/** @type {Uint8Array} */ bytes, /** @type {string} */ name) {
  const type = mediaType(bytes);
  const address = URL.createObjectURL(new Blob([/** @type {any} */ (bytes)], { type: type ?? 'application/octet-stream' }));
  outputAddresses.push(address);
  const text = type ? undefined : textOf(bytes);
  if (type) {
    yield element(type.split('/')[0].replace('image', 'img'), '', { src: address, alt: 'The output, an image', controls: true });
  } else if (text !== undefined) {
    if (bytes.length > TEXT_BYTES_MAX) yield element('p', `Its first ${TEXT_BYTES_MAX} bytes:`);
    yield element('pre', text);
  }
  const link = element('p');
  link.append(element('a', 'Save the output', { href: address, download: name.split('/').pop() }), ` (${bytes.length} bytes)`);
  yield link;
}

/** Returns the files in a page that `proof page` has written, and its arguments. */
async function packedIn(/** @type {Document} */ page) {
  const parts = [.../** @type {NodeListOf<HTMLElement>} */ (page.querySelectorAll('script[data-name]'))];
  const unpack = async (/** @type {HTMLElement} */ { dataset, textContent }) =>
    new File([await unpacked(textContent ?? '', 'gzip' in dataset)], dataset.name ?? '');
  const { args = '[]', env = '' } = page.getElementById('job')?.dataset ?? {};
  return { files: await Promise.all(parts.map(unpack)), args: JSON.parse(args), env };
}

/** Returns the files in a page that was dropped here; `undefined` for any other file. */
async function repacked(/** @type {File} */ file) {
  if (!/\.html?$/i.test(file.name)) return undefined;
  const packed = await packedIn(new DOMParser().parseFromString(await file.text(), 'text/html'));
  return packed.files.length ? packed : undefined;
}

async function addPacked(/** @type {{ files: File[], args: string[], env: string }} */ { files: embedded, args, env }) {
  // Files of an earlier page must not stand in for those that this one lacks.
  for (const name of files.keys()) {
    if (name.includes('/')) files.delete(name);
  }
  await keep(embedded);
  know(args);
  find('env').value = env;
}

/** Adds files to those that are there. Another proof begins anew. */
async function keep(/** @type {File[]} */ list) {
  const arePacks = await Promise.all(list.map(isPack));
  const large = list.find((file, index) => arePacks[index] && file.size > PACK_BYTES_MAX);
  if (large) {
    const sizes = `it has ${Math.ceil(large.size / 2 ** 20)} MiB, and this page takes ${PACK_BYTES_MAX >> 20} MiB`;
    throw new Error(`The pack “${printable(large.name)}” is too large for a browser: ${sizes}.`);
  }
  const read = await Promise.all(list.map(async (file) => new Uint8Array(await file.arrayBuffer())));
  // Beside a proof, a pack is a file of that proof's job.
  for (const bytes of read.some(isProof) ? [] : read.filter((_, index) => arePacks[index])) packs.add(bytes);
  const former = [...files.values()].find(isProof);
  const isFormer = (/** @type {Uint8Array} */ bytes) => bytes.length === former?.length && bytes.every((byte, at) => byte === former[at]);
  if (former && read.some((bytes) => isProof(bytes) && (packs.has(bytes) || !isFormer(bytes)))) {
    files.clear();
    modules.clear();
    if (find('args').value === known.text) know([]);
  }
  if (read.some((bytes) => packs.has(bytes))) {
    know([]);
    find('env').value = '';
  }
  const names = new Set();
  for (const [index, bytes] of read.entries()) {
    // A file must not hide another one of its name that came with it.
    let { name } = list[index];
    while (names.has(name) && !isProof(bytes)) name += ` (${index + 1})`;
    names.add(name);
    files.set(name, bytes);
  }
}

async function add(/** @type {Iterable<File>} */ list) {
  // The former verdict is not about these files.
  worker?.terminate();
  find('running').hidden = true;
  find('verdict').replaceChildren();
  find('details').replaceChildren();
  const loose = [];
  try {
    for (const file of [...list]) {
      // Another page says what its author wants; this one checks the files in it.
      const packed = await repacked(file);
      if (packed) await addPacked(packed);
      else loose.push(file);
    }
    await keep(loose);
  } catch (error) {
    return say('', 'Cannot be decided here', `${/** @type {Error} */ (error).message} Use the command \`node verify\`.`);
  }
  if (files.size) await update();
}

find('files').onchange = (/** @type {any} */ event) => {
  const chosen = [...event.target.files];
  // So the same file can be chosen again after a change.
  event.target.value = '';
  add(chosen);
};
find('again').onclick = update;
document.ondragover = (event) => {
  event.preventDefault();
  find('drop').classList.add('over');
};
document.ondragleave = () => find('drop').classList.remove('over');
document.ondrop = (event) => {
  event.preventDefault();
  find('drop').classList.remove('over');
  add(event.dataTransfer?.files ?? []);
};

const own = await packedIn(document);
if (own.files.length) {
  // The recipient of this page wants a verdict, and has no files to drop.
  find('details').after(find('settings'), find('intro'));
  await addPacked(own);
  await update();
}
// Somebody can have chosen files before this script ran.
if (find('files').files.length) await add([...find('files').files]);
