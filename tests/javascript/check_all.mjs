// Checks each proof `NAME.proof` of a folder with the module `NAME.wasm`, and prints each verdict that is not `agree`.
//
//     node tests/javascript/check_all.mjs FOLDER
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';

const sources = new URL('../../javascript/', import.meta.url);
const code = await WebAssembly.compile(readFileSync(new URL('dist/verify.wasm', sources)));
const worker = new Worker(new URL('worker.js', sources), { resourceLimits: { stackSizeMb: 256 } });
const folder = process.argv[2];
for (const file of readdirSync(folder).sort()) {
  const [, name] = file.match(/(.*)\.proof$/) ?? [];
  if (!name) continue;
  const [proof, module] = ['proof', 'wasm'].map((kind) => readFileSync(`${folder}/${name}.${kind}`));
  worker.postMessage({ code, files: { proof, module } });
  let answer;
  do [answer] = await once(worker, 'message');
  while (!answer.verdict);
  const { verdict, why } = answer.verdict;
  if (verdict !== 'agree') console.log(`${name}: ${verdict}: ${why}`);
}
await worker.terminate();
