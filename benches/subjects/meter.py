"""CPU time of the [kernels](kernels/README.md) with the meter, beside the unchanged modules on the
same engine. The bench `metering` measures it, also with `--node`.
"""

import json
import subprocess
from collections.abc import Iterator
from statistics import geometric_mean

from harness import ROOT
from measuring import Bench, Row

PLAIN = "wasmtime, unmetered"
BUILT_IN = "wasmtime with fuel, epochs and canonical NaNs"


def rows(bench: Bench) -> Iterator[Row]:
    quick = ["--test", "fib"] if bench.is_quick else []
    command = ["cargo", "bench", "--package=compute-benches", "--bench=metering", "--", "--json", *quick]
    printed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    kernels = [json.loads(line) for line in printed.splitlines()]
    ours, plain, built_in = (geometric_mean(one[name] for one in kernels) for name in ("ours", "plain", "all + NaN"))
    yield Row(f"geometric mean of {len(kernels)} kernels", "ms", ours, plain, PLAIN, ratio_max=1.07)
    yield Row("the same", "ms", ours, built_in, BUILT_IN)
    worst = max(kernels, key=lambda one: one["ours"] / one["plain"])
    yield Row(f"the worst kernel, `{worst['kernel']}`", "ms", worst["ours"], worst["plain"], PLAIN, ratio_max=1.3)
