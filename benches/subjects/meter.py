"""CPU time of the [kernels](kernels/README.md) and of two real programs with the meter, beside the
unchanged modules in `wasmtime run`. QuickJS sorts and counts words, and SQLite fills, indexes and
joins a table. Both sides have optimised code, and their time for no work is subtracted.
"""

import sys
from collections.abc import Iterator
from functools import partial
from importlib import import_module
from pathlib import Path
from statistics import geometric_mean

import tomllib
from harness import ROOT
from measuring import CACHE, WASMTIME, Bench, Row, compute, timed

sys.path.append(str(ROOT / "tests/programs"))
built = import_module("built")

PLAIN = "wasmtime, unmetered"
BUILT_IN = "wasmtime with fuel, epochs and canonical NaNs"
BUILT_IN_OPTIONS = [f"-Wfuel={1 << 62},epoch-interruption,timeout=3600s,nan-canonicalization"]
EMPTY = '(module (memory (export "memory") 1) (func (export "run") (result i32) i32.const 0))'
HOST = '(module (func (export "output_write") (param i32 i32)))'
JAVASCRIPT = """const counts = new Map();
for (let i = 0; i < {}; i++) {{
  const word = `w${{(i * 7919) % 50021}}`;
  counts.set(word, (counts.get(word) ?? 0) + 1);
}}
print([...counts.keys()].sort().join(' ').replace(/7+/g, '').length);"""
SQL = """PRAGMA temp_store = MEMORY;
CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {})
SELECT i, i * 7919 % 50021 AS key, hex(i) AS name FROM n;
CREATE INDEX keys ON t(key);
SELECT count(*), max(b.name) FROM t a JOIN t b ON a.i = b.key GROUP BY a.key % 7;"""


def cpu_ms(bench: Bench, module: Path) -> list[float]:
    """Returns the time of this program, and those of `PLAIN` and `BUILT_IN`."""
    work = bench.directory()
    (work / "host.wat").write_text(HOST)
    run = ["run", "--no-cache", "--module", module, work / "host.wat"]
    node = bench.optimised_node(*run)

    def peer(code: Path, options: list[str]) -> float:
        linked = ["--allow-precompiled", f"--preload=compute={work}/host.wat", "--invoke=run"]
        return timed(WASMTIME, "run", "-Ccache=n", *options, *linked, code).cpu_ms

    peers = {work / "plain": [], work / "built-in": BUILT_IN_OPTIONS}
    for code, options in peers.items():
        timed(WASMTIME, "compile", *options, module, "-o", code)
    return bench.medians(9, lambda: compute(node, *run).cpu_ms, *(partial(peer, *it) for it in peers.items()))


def sqlite() -> Path:
    manifest = tomllib.loads((ROOT / "guest-workloads/dist/manifest.toml").read_text())
    folder = CACHE / "programs/built"
    folder.mkdir(parents=True, exist_ok=True)
    zig = built.C(manifest["toolchain"]["wasi-c"], ROOT)
    return Path(built.built("sqlite3", built.PROGRAMS["sqlite3"], zig, folder)[0])


def program_row(bench: Bench, name: str, module: Path, option: str, source: str) -> Row:
    """Times a program with `source` as its last argument, whose placeholder is the size of the work."""
    node, code = bench.optimised_node("module", "add", module, "--name=program"), bench.directory() / "code"
    timed(WASMTIME, "compile", module, "-o", code)

    def ours(size: int) -> float:
        arguments = [f"--arg={option}", f"--arg={source.format(size)}"]
        return compute(node, "run", "--no-cache", "--module=program", *arguments, __file__).cpu_ms

    def theirs(size: int) -> float:
        return timed(WASMTIME, "run", "--allow-precompiled", code, option, source.format(size)).cpu_ms

    ways = [partial(way, size) for way in (ours, theirs) for size in (400_000, 0)]
    own, own_start, peer, peer_start = bench.medians(9, *ways)
    return Row(name, "ms", own - own_start, peer - peer_start, PLAIN, ratio_max=1.5)


def rows(bench: Bench) -> Iterator[Row]:
    bench.peer_builds.add(" ".join(timed(WASMTIME, "--version").stdout.decode().split()[:2]))
    (empty := bench.directory() / "empty.wat").write_text(EMPTY)
    starts, modules = cpu_ms(bench, empty), sorted((ROOT / "benches/kernels/dist").glob("*.wasm"))
    kernels = {
        module.stem: [whole - start for whole, start in zip(cpu_ms(bench, module), starts, strict=True)]
        for module in modules[: bench.count(len(modules))]
    }
    ours, plain, built_in = map(geometric_mean, zip(*kernels.values(), strict=True))
    yield Row(f"geometric mean of {len(kernels)} kernels", "ms", ours, plain, PLAIN, ratio_max=1.25)
    yield Row("the same", "ms", ours, built_in, BUILT_IN)
    worst = max(kernels, key=lambda name: kernels[name][0] / kernels[name][1])
    yield Row(f"the worst kernel, `{worst}`", "ms", kernels[worst][0], kernels[worst][1], PLAIN)
    yield program_row(bench, "QuickJS", CACHE / "programs/quickjs-wasi.wasm", "-e", JAVASCRIPT)
    yield program_row(bench, "SQLite", sqlite(), ":memory:", SQL)
