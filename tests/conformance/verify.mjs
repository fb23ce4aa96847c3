// Verifies one request for each line of standard input, and prints one verdict a line.
// Usage: node verify.mjs PACKAGE_DIRECTORY PAGE.html
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { gunzipSync } from 'node:zlib';

const [directory, pageFile] = process.argv.slice(2);
const { verify } = await import(`${directory}/index.js`);

const page = readFileSync(pageFile, 'utf8');
const embedded = (id) => page.split(`<script type="text/plain" id="${id}">`)[1].split('</script>')[0];
const code = await WebAssembly.compile(gunzipSync(Buffer.from(embedded('code'), 'base64')));
const startWorker = new Function('self', embedded('worker'));

/** Runs the page's worker script in this thread. */
function verifyOnPage(files) {
  return new Promise((resolve) => {
    startWorker({
      addEventListener: (_, listener) => queueMicrotask(() => listener({ data: { code, files } })),
      postMessage: ({ verdict }) => verdict && resolve(verdict),
    });
  });
}

const bytes = (base64) => new Uint8Array(Buffer.from(base64, 'base64'));

for await (const line of createInterface({ input: process.stdin })) {
  const { verifier, proof, files, ...rest } = JSON.parse(line);
  const check = verifier === 'page' ? verifyOnPage : verify;
  const { verdict, why } = await check({ proof: bytes(proof), files: files?.map(bytes), ...rest });
  console.log(JSON.stringify({ verdict, why }));
}
