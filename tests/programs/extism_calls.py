"""Runs random sequences of calls to Extism's kernel in the node and in Extism, and compares outcome and output.

Usage: tests/programs/extism_calls.py NODE

One plugin interprets its input as such a sequence. It keeps each result in a slot for later calls, and in a trace that
can become its output. So the two hosts must also agree on addresses, and on the bytes of freed blocks.
"""

import json
import random
import struct
import sys
from collections.abc import Iterator
from pathlib import Path

import extism
import wasmtime

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, node_under_test, size

SEQUENCES = size(400, 4000)
CONFIG = {"a": "first", "bb": "x=" * 150, "c": ""}

# The types of the parameters, and that of the result.
KERNEL = {
    **dict.fromkeys(["alloc", "length", "length_unsafe", "load_u64", "input_load_u64"], ("i64", "i64")),
    **dict.fromkeys(["config_get", "var_get"], ("i64", "i64")),
    **dict.fromkeys(["load_u8", "input_load_u8"], ("i64", "i32")),
    **dict.fromkeys(["free", "error_set", "log_trace", "log_debug", "log_info", "log_warn", "log_error"], ("i64", "")),
    **dict.fromkeys(["store_u64", "input_set", "output_set", "var_set"], ("i64 i64", "")),
    **dict.fromkeys(["input_offset", "input_length", "output_offset", "output_length"], ("", "i64")),
    **dict.fromkeys(["error_get", "memory_bytes", "http_headers"], ("", "i64")),
    "store_u8": ("i64 i32", ""),
    "http_status_code": ("", "i32"),
    "reset": ("", ""),
}

# The memory has a buffer for WASI at 0, the slots at 256, the trace at 1024, and the sequence in its second page.
OWN = {
    # Writes a byte all over a block.
    "fill": """(local.set $left (call $length (local.get $a)))
        (loop $next (if (i64.ne (local.get $left) (i64.const 0)) (then
          (local.set $left (i64.sub (local.get $left) (i64.const 1)))
          (call $store_u8 (i64.add (local.get $a) (local.get $left)) (i32.wrap_i64 (local.get $b))) (br $next))))
        (i64.const 0)""",
    "print": """(i64.extend_i32_u (call $write (i32.wrap_i64 (local.get $a)) (i32.const 0) (i32.const 1) (i32.const 8)))
        (i64.add (i64.load32_u (i32.const 8)))""",
    "read": """(i64.extend_i32_u (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
        (i64.add (i64.load32_u (i32.const 8)))""",
    "exit": "(call $exit (i32.wrap_i64 (local.get $a))) (i64.const 0)",
    "trap": "unreachable",
    "return": "(global.set $code (i32.wrap_i64 (local.get $a))) (i64.const 0)",
    "clear_slots": "(memory.fill (i32.const 256) (i32.const 0) (i32.const 768)) (i64.const 0)",
    "output_trace": """(local.set $left (i64.extend_i32_u (global.get $trace_bytes)))
        (call $output_set (local.tee $a (call $alloc (local.get $left))) (local.get $left))
        (loop $next (local.set $left (i64.sub (local.get $left) (i64.const 8)))
          (call $store_u64 (i64.add (local.get $a) (local.get $left))
            (i64.load offset=1024 (i32.wrap_i64 (local.get $left))))
          (br_if $next (i64.ne (local.get $left) (i64.const 0))))
        (i64.const 0)""",
}
NAMES = [*KERNEL, *OWN]

# An operand is the sum of a slot and a number. The slot 0 is always 0.
Operand = tuple[int, int]
NUMBER, KEY, BLOCKS = 1, 2, range(3, 11)


def plugin_text() -> str:
    imports, bodies = [], dict(OWN)
    for name, (parameters, result) in KERNEL.items():
        imports.append(f'(import "extism:host/env" "{name}" (func ${name} (param {parameters}) (result {result})))')
        operands = (f"(local.get ${it}) {'i32.wrap_i64' * (ty == 'i32')}" for it, ty in zip("ab", parameters.split()))
        to_i64 = {"": "(i64.const 0)", "i32": "i64.extend_i32_u", "i64": ""}[result]
        bodies[name] = f"{' '.join(operands)} (call ${name}) {to_i64}"
    head = "(param $a i64) (param $b i64) (result i64)"
    steps = (f"(func $step_{name} {head} (local $left i64) {bodies[name]})" for name in NAMES)
    return f"""(module {" ".join(imports)}
      (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
      (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
      (memory (export "memory") 2) (data (i32.const 0) "\\10\\00\\00\\00\\05") (data (i32.const 16) "text\\n")
      (global $trace_bytes (mut i32) (i32.const 8)) (global $code (mut i32) (i32.const 0))
      (table funcref (elem {" ".join(f"$step_{name}" for name in NAMES)})) {" ".join(steps)}
      (func $slot (param $at i32) (result i32) (i32.shl (i32.load8_u offset=65536 (local.get $at)) (i32.const 3)))
      (func $operand (param $at i32) (result i64)
        (i64.add (i64.load offset=256 (call $slot (local.get $at))) (i64.load offset=65537 (local.get $at))))
      (func (export "_initialize")
        (call $error_set (call $alloc (i64.const 9))) (call $output_set (call $error_get) (i64.const 9)))
      (func (export "calls") (result i32) (local $at i32) (local $bytes i32) (local $result i64)
        (loop $copy
          (i32.store8 offset=65536 (local.get $bytes) (call $input_load_u8 (i64.extend_i32_u (local.get $bytes))))
          (local.set $bytes (i32.add (local.get $bytes) (i32.const 1)))
          (br_if $copy (i64.lt_u (i64.extend_i32_u (local.get $bytes)) (call $input_length))))
        (loop $steps
          (local.set $result (call_indirect (param i64 i64) (result i64)
            (call $operand (i32.add (local.get $at) (i32.const 2)))
            (call $operand (i32.add (local.get $at) (i32.const 11))) (i32.load8_u offset=65536 (local.get $at))))
          (i64.store offset=256 (call $slot (i32.add (local.get $at) (i32.const 1))) (local.get $result))
          (i64.store offset=1024 (global.get $trace_bytes) (local.get $result))
          (global.set $trace_bytes (i32.add (global.get $trace_bytes) (i32.const 8)))
          (br_if $steps (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 20))) (local.get $bytes))))
        (global.get $code)))"""


def call(name: str, a: Operand = (0, 0), b: Operand = (0, 0), to: int = 20) -> bytes:
    return struct.pack("<BBBQBQ", NAMES.index(name), to, *a, *b)


def new_block(slot: int, length: int, byte: int) -> bytes:
    return call("alloc", (0, length), to=slot) + call("fill", (slot, 0), (0, byte))


def random_calls(rng: random.Random, bytes_max: int) -> Iterator[bytes]:
    """Yields calls that write only within blocks: a damaged header can hang Extism."""
    slot, letter = rng.choice(BLOCKS), rng.choice(b"abc")
    block, inside = (slot, 0), (slot, rng.choice([0, 0, 1, 5, 8, 200, 1 << 24]))
    length = rng.choice([rng.randrange(20), rng.randrange(300), rng.randrange(bytes_max)])
    kinds = {"alloc": 30, "free": 20, "load": 15, "output": 6, "log": 5, "record": 12, "wasi": 4, "state": 6, "rare": 1}
    kind = rng.choices(list(kinds), list(kinds.values()))[0]
    if kind == "alloc":
        yield new_block(slot, length, letter) if rng.random() < 0.7 else call("alloc", (0, length), to=slot)
    elif kind == "free":
        yield call("free", rng.choice([block, block, block, inside]))
    elif kind == "load":
        yield call(rng.choice(["length", "load_u8", "load_u64"]), inside)
        yield call("length_unsafe", block)
        yield call(rng.choice(["input_load_u8", "input_load_u64"]), (0, length))
    elif kind == "output":
        yield call("length", block, to=NUMBER)
        yield call(rng.choice(["output_set"] * 4 + ["input_set"]), rng.choice([block, inside]), (NUMBER, 0))
        yield call("free", block) * rng.randrange(2)
    elif kind == "log":
        yield call(rng.choice([name for name in KERNEL if name.startswith("log_")]), block)
    elif kind == "record":
        name = rng.choice(["config_get", "var_get", "var_set", "var_set"])
        yield new_block(slot, length, letter) * (name == "var_set")
        yield new_block(KEY, rng.randrange(3), rng.choice(b"abc"))
        yield call(name, (KEY, 0), block, to=slot if name != "var_set" else NUMBER)
    elif kind == "wasi":
        yield call("print", (0, rng.choice([1, 1, 2]))) if rng.random() < 0.8 else call("read")
    elif kind == "state":
        name = rng.choice([name for name, (parameters, result) in KERNEL.items() if result and not parameters])
        yield call(name, to=slot if name == "input_offset" else NUMBER)
    elif kind == "rare":
        # A character at one of the limits of UTF-8, perhaps with a changed byte.
        key = bytearray(chr(rng.choice([0x80, 0x7FF, 0x800, 0xD7FF, 0xE000, 0x10000, 0x10FFFF])).encode())
        key[rng.randrange(len(key))] += rng.choice([0, 0, 1, -1])
        odd_key = call("alloc", (0, 8), to=KEY) + call("store_u64", (KEY, 0), (0, int.from_bytes(key, "little")))
        yield rng.choice(
            [
                odd_key + call("var_get", (KEY, 0)),
                call("reset") + call("clear_slots"),
                call("error_set", inside),
                call("error_set"),
                call(rng.choice(["config_get", "var_get", "var_set"]), block, (rng.choice(BLOCKS), 0)),
                call("store_u8", (0, 1 << 30), (0, 1)) + call("alloc", (0, 1 << 32)),
            ]
        )


def sequence(seed: int) -> bytes:
    rng = random.Random(seed)
    bytes_max = rng.choice([100, 5_000, 30_000, 100_000])
    calls = []
    if rng.random() < 0.4:
        # These blocks nearly fill the first page, so that the next one meets the limits of reuse.
        lengths = rng.choice([[65_396 - rng.randrange(20)], [130, 65_254 - rng.randrange(20)]])
        calls = [call("reset"), *(call("alloc", (0, it), to=slot) for it, slot in zip(lengths, BLOCKS))]
        calls += [call("free", (BLOCKS[0], 0)), call("alloc", (0, rng.choice([lengths[0], 2, 3])))]
    calls += [part for _ in range(rng.choice([5, 30, 150])) for part in random_calls(rng, bytes_max)]
    if rng.random() < 0.6:
        calls.append(call("output_trace"))
    end = rng.choices([("return", 0), ("exit", 0), ("return", 2), ("exit", 3), ("trap", 0)], [9, 9, 1, 1, 1])[0]
    return b"".join(calls) + call(end[0], (0, end[1]))


def output_on_extism(manifest: dict[str, object], calls: bytes) -> "bytes | None":
    try:
        return bytes(extism.Plugin(manifest, wasi=True, config=CONFIG).call("calls", calls))
    except extism.Error:
        return None


def compare(node: Node) -> None:
    wasm = bytes(wasmtime.wat2wasm(plugin_text()))
    (node.work / "calls.wasm").write_bytes(wasm)
    (node.work / "in").mkdir()
    sequences = {str(seed): sequence(seed) for seed in range(SEQUENCES)}
    for seed, calls in sequences.items():
        (node.work / "in" / seed).write_bytes(calls)
    settings = [word for pair in CONFIG.items() for word in ("--env", "=".join(pair))]
    ran = node.run("run", "calls.wasm", "--invoke", "calls", *settings, "in", "--out", "out", "--json")
    results = map(json.loads, ran.stdout.splitlines())
    outcomes = {Path(result["file"]).name: result["outcome"]["code"] for result in results}
    if outcomes.keys() != sequences.keys():
        sys.exit(f"not all sequences have run: {ran.stderr}")

    manifest = {"wasm": [{"data": wasm}], "memory": {"max_var_bytes": 1 << 30}}
    failures = 0
    for seed, calls in sequences.items():
        # An empty output gets no file.
        output = b"".join(map(Path.read_bytes, node.work.glob(f"out/{seed}.output")))
        ours, theirs = output if outcomes[seed] == "done" else None, output_on_extism(manifest, calls)
        node.expect(ours == theirs, f"seed {seed}: {outcomes[seed]} with {ours!r:.100}, and not {theirs!r:.100}")
        failures += theirs is None
    node.expect(0 < failures < SEQUENCES / 2, f"{failures} sequences fail on Extism")
    print(f"{SEQUENCES} sequences, of which {failures} fail")


if __name__ == "__main__":
    with node_under_test() as tested:
        compare(tested)
