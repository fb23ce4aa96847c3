// @ts-check
// Checks proofs of runs, in browsers, Node.js and Deno.

/** Stack of a thread of Node.js, in MiB: deep calls of a guest need as much in each engine. */
const STACK_MB = 256;

/** @type {Promise<WebAssembly.Module> | undefined} */
let code;

/** Compiles `verify.wasm` once. */
function compiled() {
  code ??= (async () => {
    const file = new URL('./verify.wasm', import.meta.url);
    if (file.protocol !== 'file:') return WebAssembly.compile(await (await fetch(file)).arrayBuffer());
    const { readFile } = await import('node:fs/promises');
    return WebAssembly.compile(await readFile(file));
  })();
  return code;
}

/** @returns {Promise<{ send(message: unknown): void, stop(): void }>} */
async function start(/** @type {(message: any) => void} */ onMessage, /** @type {(error: any) => void} */ fail) {
  if (globalThis.Worker) {
    const worker = new Worker(new URL('./worker.js', import.meta.url), { type: 'module' });
    worker.onmessage = ({ data }) => onMessage(data);
    worker.onerror = fail;
    return { send: (message) => worker.postMessage(message), stop: () => worker.terminate() };
  }
  const { Worker: Thread } = await import('node:worker_threads');
  const thread = new Thread(new URL('./worker.js', import.meta.url), { resourceLimits: { stackSizeMb: STACK_MB } });
  thread.on('message', onMessage).on('error', fail);
  return { send: (message) => thread.postMessage(message), stop: () => void thread.terminate() };
}

/** @type {typeof import('./index.js').verify} */
export async function verify(files, { signal, onProgress, onRead } = {}) {
  for (const [name, file] of Object.entries({ proof: files.proof, slice: files.slice, module: files.module })) {
    if (!(file instanceof Uint8Array) && (name === 'proof' || file !== undefined)) {
      throw new TypeError(`\`${name}\` must be the bytes of the file, as a Uint8Array`);
    }
  }
  if (files.args && !Array.isArray(files.args)) throw new TypeError('`args` must be a list of texts');
  const module = await compiled();
  signal?.throwIfAborted();
  /** @type {{ send(message: unknown): void, stop(): void } | undefined} */
  let worker;
  try {
    return await new Promise((resolve, reject) => {
      signal?.addEventListener('abort', () => reject(signal.reason), { once: true });
      const onMessage = (/** @type {any} */ message) => {
        if (message.verdict) resolve(message.verdict);
        else if (message.read) onRead?.(message.read);
        else onProgress?.(message.share);
      };
      // A worker that dies, or cannot start, says nothing about the proof.
      const fail = (/** @type {any} */ error) =>
        resolve({ verdict: 'unverifiable', why: `this engine ended the run: ${error.message}` });
      start(onMessage, fail).then((started) => {
        worker = started;
        // The caller has given up while the worker started, and nobody else would end it.
        if (signal?.aborted) worker.stop();
        else worker.send({ code: module, files });
      }, fail);
    });
  } finally {
    worker?.stop();
  }
}
