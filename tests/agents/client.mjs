// Calls `run_python` with the official SDK for JavaScript. Usage: client.mjs COMMAND ARGUMENT...
import assert from "node:assert";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";

const [command, ...args] = process.argv.slice(2);
const client = new Client({ name: "test", version: "1" });
await client.connect(new StdioClientTransport({ command, args, env: process.env }));
assert.deepEqual((await client.listTools()).tools.map((tool) => tool.name), ["run_python"]);
const call = { name: "run_python", arguments: { code: "print(open('c').read())" } };
const result = await client.callTool(call, undefined, { timeout: 300_000 });
assert.equal(result.content[0].text, "12\n");
await client.close();
