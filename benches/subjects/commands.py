"""Time of whole commands on one data directory, without a serving node. The long job is a loop that
is calibrated to 5 s, and `xargs -P` starts two of them on new inputs. Its small slice is the same
guest with one iteration. The other rows count the words of files of one line, with compiled code.
Each first run of 20,000 files has a new node and an empty `--out`. The known file has `--out` too,
and its proof is the only one of the node without a history.
"""

import itertools
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from statistics import median

from harness import ROOT, Node
from measuring import Bench, Row, compute, timed

WORDS = ROOT / "guest-workloads/dist/word-count-rust.wasm"
# Iterates as often as the u64 at the start of its input says, and prints its state.
LOOP = r"""(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\10\00\00\00\08\00\00\00")
  (func (export "_start") (local $left i64) (local $state i64)
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $left (i64.load (i32.const 16)))
    (loop $next
      (local.set $state (i64.add (i64.mul (local.get $state) (local.get $state)) (local.get $left)))
      (local.set $left (i64.sub (local.get $left) (i64.const 1)))
      (br_if $next (i64.ne (local.get $left) (i64.const 0))))
    (i64.store (i32.const 16) (local.get $state))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""
# A fast core uses more than the default gas in 5 s.
RUN_LOOP = ["run", "--module=loop", "--gas=1e12", "--out=-"]
RUN_WORDS = ["run", "--module=words"]
# Makes each input new, because a node remembers results.
NUMBERS = itertools.count()


def rows(bench: Bench) -> Iterator[Row]:
    yield from long_jobs(bench)
    yield repeated_batch(bench)
    yield from history(bench)
    if bench.earlier:
        yield from new_slices(bench, bench.earlier)


def long_jobs(bench: Bench) -> Iterator[Row]:
    node = bench.node()
    (node.work / "loop.wat").write_text(LOOP)
    compute(node, "module", "add", node.work / "loop.wat", "--name=loop")

    def job(iterations: int) -> Path:
        return new_file(node.work, iterations.to_bytes(8, "little"))

    def run_ms(file: Path) -> float:
        return compute(node, *RUN_LOOP, file).wall_ms

    run_ms(job(1))
    sample = bench.count(10**9, 10**8)
    iterations = int(sample * bench.count(5000, 200) / run_ms(job(sample)))

    def two_runs_s(processes: int) -> float:
        xargs = ["xargs", "--null", "--max-args=1", f"--max-procs={processes}"]
        files = b"\0".join(bytes(job(iterations)) for _ in range(2))
        return timed(*xargs, node.program, "--data-dir", node.data, *RUN_LOOP, stdin=files).wall_ms / 1000

    at_once, in_turn = bench.medians(3, partial(two_runs_s, 2), partial(two_runs_s, 1))
    yield Row("two long runs at once", "s", at_once, in_turn, "in turn", 0.55)

    known = job(iterations)
    run_ms(known)
    repeat, small = bench.medians(21, lambda: run_ms(known), lambda: run_ms(job(1)))
    yield Row("the repeat of a job of 5 s, with `--out -`", "ms", repeat, small, "a small new slice", 1.2)


def repeated_batch(bench: Bench) -> Row:
    count = bench.count(20_000, 20)
    inputs = new_files(bench, count)

    def first_and_repeat_s() -> list[float]:
        node = word_counter(bench, bench.program)
        return [compute(node, *RUN_WORDS, inputs, "--out", node.work / "out").wall_ms / 1000 for _ in range(2)]

    rounds = [first_and_repeat_s() for _ in range(bench.count(3))]
    first, repeat = map(median, zip(*rounds, strict=True))
    return Row(f"the repeat of {count:,} small files, with `--out`", "s", repeat, first, "their first run", 0.5)


def history(bench: Bench) -> Iterator[Row]:
    count = bench.count(100_000, 100)
    nodes = [word_counter(bench, bench.program) for _ in range(2)]
    # The known file's proof is the oldest, and one more proof would evict it.
    inputs = new_files(bench, count - 1)
    compute(nodes[0], *RUN_WORDS, inputs)
    shutil.rmtree(inputs)

    def known_ms(node: Node) -> float:
        return compute(node, *RUN_WORDS, node.work / "known.txt", "--out", node.work / "out").wall_ms

    def list_ms(node: Node) -> float:
        return timed(node.program, "--data-dir", node.data, "list").wall_ms

    for case, command_ms in ("a known file", known_ms), ("`list`", list_ms):
        ways = [partial(command_ms, node) for node in nodes]
        bench.medians(1, *ways)
        many, none = bench.medians(21, *ways)
        yield Row(f"{case}, beside {count:,} proofs", "ms", many, none, "beside none", 1.5)


def new_slices(bench: Bench, earlier: Path) -> Iterator[Row]:
    count = bench.count(2000, 20)
    nodes = [word_counter(bench, program) for program in (bench.program, earlier)]
    version = timed(earlier, "--version").stdout.decode().split()[1]

    def single_ms(node: Node) -> float:
        return compute(node, *RUN_WORDS, new_file(node.work)).wall_ms

    def batch_ms(node: Node) -> float:
        # A history would slow the earlier program down, and so hide a regression.
        return compute(word_counter(bench, node.program), *RUN_WORDS, inputs).wall_ms

    inputs = new_files(bench, count)
    for case, rounds, run_ms in ("a small new slice", 101, single_ms), (f"{count:,} of them as a batch", 9, batch_ms):
        ours, theirs = bench.medians(rounds, *(partial(run_ms, node) for node in nodes))
        yield Row(case, "ms", ours, theirs, f"release {version}", 1.1)


def word_counter(bench: Bench, program: Path) -> Node:
    """Returns a new node that has run the module `words` on its file `known.txt`."""
    node = Node(program, bench.directory())
    (node.work / "known.txt").write_text("a known file\n")
    compute(node, "module", "add", WORDS, "--name=words")
    compute(node, *RUN_WORDS, node.work / "known.txt")
    return node


def new_files(bench: Bench, count: int) -> Path:
    directory = bench.directory()
    for _ in range(count):
        new_file(directory)
    return directory


def new_file(directory: Path, prefix: bytes = b"the words of ") -> Path:
    number = next(NUMBERS)
    file = directory / f"{number}.txt"
    file.write_bytes(prefix + f"{number}\n".encode())
    return file
