"""Time of the [kernels](kernels/README.md) with the meter, as their proofs state it, beside that of
the unchanged modules in wasmtime's Python package, whose version may differ from the node's.
"""

import json
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import geometric_mean

import wasmtime
from harness import ROOT
from measuring import Bench, Row, compute

PEER = "wasmtime, unmetered"


def compare(bench: Bench, kernel: Path) -> Row:
    run = ["run", "--no-cache", "--json", "--module", kernel, __file__]
    node, engine = bench.optimised_node(*run), wasmtime.Engine()
    module, linker = wasmtime.Module.from_file(engine, kernel), wasmtime.Linker(engine)
    write = wasmtime.FuncType([wasmtime.ValType.i32(), wasmtime.ValType.i32()], [])
    linker.define_func("compute", "output_write", write, lambda *_: None)

    def metered() -> float:
        return float(json.loads(compute(node, *run).stdout)["observed"]["duration_us"]) / 1000

    def unmetered() -> float:
        store, began = wasmtime.Store(engine), time.perf_counter()
        function = linker.instantiate(store, module).exports(store)["run"]
        assert isinstance(function, wasmtime.Func) and function(store) == 0
        return 1000 * (time.perf_counter() - began)

    ours, theirs = bench.medians(7, metered, unmetered)
    return Row(f"the worst kernel, `{kernel.stem}`", "ms", ours, theirs, PEER, ratio_max=1.3)


def rows(bench: Bench) -> Iterator[Row]:
    kernels = sorted((ROOT / "benches/kernels/dist").glob("*.wasm"))
    each = [compare(bench, kernel) for kernel in kernels[: bench.count(len(kernels), quick=2)]]
    ours, theirs = geometric_mean(row.ours for row in each), geometric_mean(row.theirs for row in each)
    yield Row(f"geometric mean of {len(each)} kernels", "ms", ours, theirs, PEER, ratio_max=1.07)
    yield max(each, key=lambda row: row.ratio)
