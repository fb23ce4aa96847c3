// Async functions with plain values, and one with a stream.
import clock from "wasi:clocks/monotonic-clock@0.3.0";

export async function shout(text) {
  await clock.waitFor(1_000_000n);
  return text.toUpperCase();
}

export async function invert(counts) {
  return new Map([...counts].map(([key, value]) => [value, key]));
}

export async function lines() {
  return [new Uint8Array(1)];
}
