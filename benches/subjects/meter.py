"""CPU time of the [kernels](kernels/README.md) with the meter, beside the unchanged modules in
`wasmtime run`. Both sides have optimised code, and their time for an empty guest is subtracted.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from statistics import geometric_mean

from harness import ROOT
from measuring import WASMTIME, Bench, Row, compute, timed

PLAIN = "wasmtime, unmetered"
BUILT_IN = "wasmtime with fuel, epochs and canonical NaNs"
BUILT_IN_OPTIONS = [f"-Wfuel={1 << 62},epoch-interruption,timeout=3600s,nan-canonicalization"]
EMPTY = '(module (memory (export "memory") 1) (func (export "run") (result i32) i32.const 0))'
HOST = '(module (func (export "output_write") (param i32 i32)))'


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


def rows(bench: Bench) -> Iterator[Row]:
    bench.peer_builds.add(" ".join(timed(WASMTIME, "--version").stdout.decode().split()[:2]))
    (empty := bench.directory() / "empty.wat").write_text(EMPTY)
    starts, modules = cpu_ms(bench, empty), sorted((ROOT / "benches/kernels/dist").glob("*.wasm"))
    kernels = {
        module.stem: [whole - start for whole, start in zip(cpu_ms(bench, module), starts, strict=True)]
        for module in modules[: bench.count(len(modules))]
    }
    ours, plain, built_in = map(geometric_mean, zip(*kernels.values(), strict=True))
    yield Row(f"geometric mean of {len(kernels)} kernels", "ms", ours, plain, PLAIN, ratio_max=1.07)
    yield Row("the same", "ms", ours, built_in, BUILT_IN)
    worst = max(kernels, key=lambda name: kernels[name][0] / kernels[name][1])
    yield Row(f"the worst kernel, `{worst}`", "ms", kernels[worst][0], kernels[worst][1], PLAIN, ratio_max=1.3)
