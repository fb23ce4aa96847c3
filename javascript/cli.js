#!/usr/bin/env node
// @ts-check
// Checks a proof on the command line, without a node.
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { verify } from './index.js';

const USAGE = `Usage: compute-verify PROOF FILE... [--arg TEXT]... [--env NAME=VALUE]... [--timeout MILLISECONDS]
       compute-verify PACK.zip [OMITTED_FILE]... [--env NAME=VALUE]... [--timeout MILLISECONDS]

Runs the job of a proof again, and compares the result. The files are the output, the slice, the module
and the assets, in any order. Exit codes: 0 the result is as claimed, and the files are those of the
proof; 1 the result is another one; 2 a file is another one, or it cannot be decided.`;

/** @type {Record<string, number>} */
const EXIT_CODES = { agree: 0, disagree: 1 };

/** In Node.js 20, optimised code sometimes traps where no other engine does, and so refutes a true proof. */
const NODEJS_MIN = 26;

/** Escapes control characters, with which a name in a pack could forge a line. */
const printable = (/** @type {string} */ line) =>
  line.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (letter) => `\\u{${letter.codePointAt(0)?.toString(16)}}`);

/** Yields the verdict, and then what was checked. */
function* report(/** @type {import('./index.js').Verdict} */ found, /** @type {string[]} */ paths) {
  const { verdict, why, proof, places = [], parts } = found;
  yield why ? `${verdict}: ${why}` : `${verdict}: claim ${proof?.claim}, signed by ${proof?.signer}`;
  for (const [index, place] of places.entries()) yield `${paths[index]}: ${place ? `the ${place} of this proof` : 'no part of this proof'}`;
  for (const { part, status, detail } of parts ?? []) yield `${status}: ${part}: ${detail}`;
  if (verdict !== 'agree') return;
  for (const claim of found.claims ?? []) yield `claim: ${claim}`;
  for (const key of (found.video ?? found.split)?.signers ?? []) {
    if (key !== proof?.signer) yield `some jobs are signed by ${key}`;
  }
  // The user has chosen the module of any other proof.
  if (found.unknown_program && (parts || found.video)) yield `not checked: program: ${found.unknown_program}`;
  if (proof?.outcome.code !== 'done') yield `the run has failed, as claimed: ${proof?.outcome.code}`;
  if (parts || !proof?.output.bytes || places.some((place) => /^output(,|$)/.test(place ?? ''))) return;
  const outputs = found.tree?.filter(({ blake3 }) => blake3).map(({ path }) => `output \`${path}\``) ?? ['output'];
  const given = new Set(places);
  for (const output of outputs.filter((it) => !given.has(it))) yield `not checked: the ${output}, which is not among the files`;
}

/** @returns {Promise<number>} */
async function main() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      arg: { type: 'string', multiple: true, default: [] },
      env: { type: 'string', multiple: true, default: [] },
      timeout: { type: 'string' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help || positionals.length === 0) {
    console.log(USAGE);
    return values.help ? 0 : 2;
  }
  if (Number.parseInt(process.versions.node, 10) < NODEJS_MIN) {
    throw new Error(`this check needs Node.js ${NODEJS_MIN} or later, and this is ${process.versions.node}; upgrade it`);
  }
  const [proof, ...files] = await Promise.all(positionals.map((file) => readFile(file)));
  const env = Object.fromEntries(values.env.map((variable) => variable.split(/=(.*)/s).slice(0, 2)));
  const signal = values.timeout ? AbortSignal.timeout(Number(values.timeout)) : undefined;
  const names = { proof: resolve(positionals[0]), files: positionals.slice(1).map((path) => resolve(path)) };
  const found = await verify({ proof, files, names, args: values.arg, env }, { signal });
  for (const line of report(found, positionals.slice(1))) console.log(printable(line));
  return EXIT_CODES[found.verdict] ?? 2;
}

// A reader such as `head` closes the pipe early, which changes no verdict.
process.stdout.on('error', (/** @type {NodeJS.ErrnoException} */ error) => {
  if (error.code === 'EPIPE') return;
  console.error(`error: cannot write the verdict: ${error.message}`);
  process.exit(2);
});

try {
  process.exitCode = await main();
} catch (error) {
  console.error(`error: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
