"""`node exec` with Go's formatter on a project of 2,000 files, of which it lists those that it would
change. Both sides have optimised code. The time is that of the whole command. Go reads the seed and
the clock, so only a repeat with `--reproducible` is replayed. The last row is the CPU time to
rewrite 2,000 files nine directories deep. Each has one function, so formatting costs little.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from measuring import CACHE, WASMTIME, Bench, Row, timed

GO = CACHE / "programs/go/go"
FILES = 2000
# Makes a run of the peer last about 2 s.
FUNCTIONS_PER_FILE = 16
DEEP = "src/main/go/org/example/shop/orders/internal"


def write_project(top: Path, files: int, functions_per_file: int) -> None:
    for number in range(files):
        body = f"{{\nif a>{number}{{return a*2}}\nreturn 0}}\n"
        functions = (f"func f{it}(a int)int{body}" for it in range(functions_per_file))
        os.makedirs(directory := top / f"package{number // 20}", exist_ok=True)
        (directory / f"file{number}.go").write_text("package p\n" + "".join(functions))


def rows(bench: Bench) -> Iterator[Row]:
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
