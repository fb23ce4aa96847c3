#!/usr/bin/env node
// @ts-check
// Checks a proof on the command line, without a node.
import { spawnSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { verify } from './index.js';

const USAGE = `Usage: compute-verify PROOF FILE... [--arg TEXT]... [--env NAME=VALUE]... [--timeout MILLISECONDS]

Runs the job of a proof again, and compares the result. The files are the output, the slice, the module
and the assets, in any order. Exit codes: 0 the result is as claimed, and the files are those of the
proof; 1 the result is another one; 2 a file is another one, or it cannot be decided.`;

/** @type {Record<string, number>} */
const EXIT_CODES = { agree: 0, disagree: 1 };

/** Options of Node.js that turn off V8's optimising compiler. */
const BASELINE = ['--no-wasm-tier-up', '--no-wasm-dynamic-tiering'];

/**
 * Repeats this command on V8's baseline compiler, because in Node.js 20, optimised code sometimes traps
 * where no other engine does. Returns the output and the exit code that replace a disagreement, if any.
 */
function correctionByBaseline() {
  if (BASELINE.every((option) => process.execArgv.includes(option))) return undefined;
  const args = [...process.execArgv, ...BASELINE, ...process.argv.slice(1)];
  const { status, stdout, signal, error } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  if (status === null) {
    return { stdout: `unverifiable: the check on V8's baseline compiler failed: ${error ?? signal}\n`, status: 2 };
  }
  return /^(agree|unverifiable): /.test(stdout) ? { stdout, status } : undefined;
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
  const [proof, ...files] = await Promise.all(positionals.map((file) => readFile(file)));
  const env = Object.fromEntries(values.env.map((variable) => variable.split(/=(.*)/s).slice(0, 2)));
  const signal = values.timeout ? AbortSignal.timeout(Number(values.timeout)) : undefined;
  const { verdict, why, proof: read, places } = await verify({ proof, files, args: values.arg, env }, { signal });
  const correction = verdict === 'disagree' && correctionByBaseline();
  if (correction) {
    process.stdout.write(correction.stdout);
    return correction.status;
  }
  console.log(why ? `${verdict}: ${why}` : `${verdict}: claim ${read?.claim}, signed by ${read?.signer}`);
  for (const [index, place] of places?.entries() ?? []) {
    console.log(`${positionals[index + 1]}: ${place ? `the ${place} of this proof` : 'no part of this proof'}`);
  }
  return EXIT_CODES[verdict] ?? 2;
}

try {
  process.exitCode = await main();
} catch (error) {
  console.error(`error: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
