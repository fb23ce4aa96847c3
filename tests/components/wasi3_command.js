// A command for WASI 0.3, which copies its input without the letter `a`.
import stdin from "wasi:cli/stdin@0.3.0";
import stdout from "wasi:cli/stdout@0.3.0";

async function* filtered(input) {
  for await (const bytes of input) yield bytes.filter((byte) => byte !== 97);
}

export const run = {
  async run() {
    await stdout.writeViaStream(filtered(stdin.readViaStream()[0])).read();
  },
};
