"""`node exec` with Go's formatter on a project of 2,000 files, of which it lists those that it would
change. Both sides have optimised code. The time is that of the whole command. Go reads the seed and
the clock, so only a repeat with `--reproducible` is replayed. The third row is the CPU time to
rewrite 2,000 files nine directories deep. Each has one function, so formatting costs little.

The other rows are CPU times too. The tiny tool sorts three lines. Go's formatter reads three files
of a project, beside which `node_modules` has the others. zlib is built by `make -j2` with clang
and `--reproducible`, after an edit of its README. The filter copies a redirected file to a pipe, in
blocks of 64 KiB.
"""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT
from measuring import CACHE, WASMTIME, Bench, Row, both_runtimes, timed
from zlib_rebuild import rebuild_row

from subjects.small import PRINT_PEAK_KIB

GO = CACHE / "programs/go/go"
FILES = 2000
# Makes a run of the peer last about 2 s.
FUNCTIONS_PER_FILE = 16
DEEP = "src/main/go/org/example/shop/orders/internal"
TINY = ROOT / "guest-workloads/dist/sort-lines-c.wasm"
FILTER = """(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 2)
  (func (export "_start") (local $count i32)
    (loop $block
      (i64.store (i32.const 0) (i64.const 0x1000000010000))
      (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
      (if (i32.eqz (i32.load (i32.const 4))) (then return))
      (loop $rest
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
        (local.set $count (i32.load (i32.const 8)))
        (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (local.get $count)))
        (i32.store (i32.const 4) (i32.sub (i32.load (i32.const 4)) (local.get $count)))
        (br_if $rest (i32.load (i32.const 4))))
      (br $block))))"""


def write_project(top: Path, files: int, functions_per_file: int) -> None:
    for number in range(files):
        body = f"{{\nif a>{number}{{return a*2}}\nreturn 0}}\n"
        functions = (f"func f{it}(a int)int{body}" for it in range(functions_per_file))
        os.makedirs(directory := top / f"package{number // 20}", exist_ok=True)
        (directory / f"file{number}.go").write_text("package p\n" + "".join(functions))


def rows(bench: Bench) -> Iterator[Row]:
    yield from formatter(bench)
    yield from tiny_runs(bench)
    if not bench.is_quick:
        yield rebuild_row(bench)
    yield from long_filter(bench)


def redirected(file: Path, *command: object) -> list[object]:
    return ["sh", "-c", 'exec "$@" <"$0"', file, *command]


def tiny_runs(bench: Bench) -> Iterator[Row]:
    (lines := bench.directory() / "lines").write_text("pear\napple\nfig\n")
    ours, theirs = both_runtimes(bench, TINY)
    commands = [*ours, "--no-cache", TINY], [*ours, TINY], theirs
    ways = [lambda command=it: timed(*redirected(lines, *command)).cpu_ms for it in commands]
    run, replay, peer = bench.medians(101, *ways)
    yield Row("a tiny run", "ms", run, peer, "`wasmtime run`", ratio_max=2.5)
    yield Row("its replay", "ms", replay, peer, "`wasmtime run`", ratio_max=1.2)


def long_filter(bench: Bench) -> Iterator[Row]:
    work, megabytes = bench.directory(), bench.count(500, quick=20)
    (tool := work / "filter.wat").write_text(FILTER)
    (work / "input").write_bytes(os.urandom(10**6) * megabytes)
    ours, theirs = both_runtimes(bench, tool)

    def cpu_ms(*command: object) -> float:
        ran = timed("sh", "-c", '"$@" <"$0" | wc -c', work / "input", *command)
        if int(ran.stdout) != megabytes * 10**6:
            raise SystemExit(f"`{command[0]}` has not copied the file")
        return ran.cpu_ms

    run, peer = bench.medians(5, lambda: cpu_ms(*ours, tool), lambda: cpu_ms(*theirs))
    yield Row(f"a filter on {megabytes} MB", "ms", run, peer, "`wasmtime run`", ratio_max=2)
    commands = [redirected(work / "input", *it) for it in ([*ours, tool], theirs)]
    peaks = [timed(sys.executable, "-c", PRINT_PEAK_KIB, *command) for command in commands]
    ours_mb, theirs_mb = (int(peak.stdout) * 1024 / 1e6 for peak in peaks)
    yield Row("its largest process", "MB", ours_mb, theirs_mb, "`wasmtime run`", ours_max=100)


def formatter(bench: Bench) -> Iterator[Row]:
    node, project, files = bench.node(), bench.directory(), bench.count(FILES, 20)
    tool, compiled = node.work / "gofmt.wasm", node.work / "gofmt.cwasm"
    target = [f"GOROOT={GO}", "GOOS=wasip1", "GOARCH=wasm", "GOTOOLCHAIN=local"]
    timed("env", *target, GO / "bin/go", "build", "-o", tool, "cmd/gofmt")
    timed(WASMTIME, "compile", tool, "-o", compiled)
    write_project(project, files, FUNCTIONS_PER_FILE)
    mount = ["--dir", f"{project}::/"]

    def exec_s(*options: str) -> float:
        return timed(node.program, "--data-dir", node.data, "exec", *mount, *options, tool, "-l", ".").wall_ms / 1000

    def wasmtime_s() -> float:
        return timed(WASMTIME, "run", "--allow-precompiled", *mount, compiled, "-l", ".").wall_ms / 1000

    bench.optimise(node, "module", "add", tool)
    run, repeat, theirs = bench.medians(9, exec_s, lambda: exec_s("--reproducible"), wasmtime_s)
    yield Row("a run", "s", run, theirs, "`wasmtime run`", ratio_max=1.5)
    yield Row("its unchanged repeat", "s", repeat, theirs, "`wasmtime run`", ratio_max=0.1)

    deep = bench.directory()

    def rewrite_s(*runtime: object) -> float:
        write_project(deep / DEEP, files, 1)
        cpu_ms = timed(*runtime, "-w", ".").cpu_ms
        if "return a * 2" not in (deep / DEEP / "package0/file0.go").read_text():
            raise SystemExit(f"`{runtime[0]}` has not formatted the project")
        return cpu_ms / 1000

    ours, theirs = bench.medians(
        5,
        lambda: rewrite_s(node.program, "--data-dir", node.data, "exec", "--dir", f"{deep}::/", "--write", tool),
        lambda: rewrite_s(WASMTIME, "run", "--allow-precompiled", "--dir", f"{deep}::/", compiled),
    )
    yield Row("`--write`", "s", ours, theirs, "`wasmtime run`", ratio_max=4)

    small, large, count = bench.directory(), bench.directory(), bench.count(40_000, quick=100)
    write_project(small, 3, 1)
    write_project(large, 3, 1)
    write_project(large / "node_modules", count - 3, 0)

    def three_files_ms(top: Path) -> float:
        return timed(node.program, "--data-dir", node.data, "exec", "--dir", f"{top}::/", tool, "-l", "package0").cpu_ms

    beside, alone = bench.medians(21, lambda: three_files_ms(large), lambda: three_files_ms(small))
    yield Row(f"3 of {count:,} files", "ms", beside, alone, "without the others", ratio_max=1.2)
