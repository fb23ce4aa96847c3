"""`examples/programs/count.py` on a CSV file, in parts of 64 MiB, and `sum.py` on their outputs.
Memory is the largest resident size of the command. Each run takes minutes, so it is measured once.
"""

import os
import time
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, usage_of

PROGRAMS = ROOT / "examples/programs"
ROWS = "".join(f'{number % 97},{number % 5_000},"{"a long note, " * 30}"\n' for number in range(10_000))


def table(bench: Bench, size: int) -> Path:
    path = bench.directory() / "trips.csv"
    with path.open("w") as file:
        file.write("zone,cents,note\n")
        # No two parts are equal.
        file.writelines(f"{block},0,\n{ROWS}" for block in range(size // len(ROWS) + 1))
    return path


def run(bench: Bench, node: Node, data: Path, jobs: int) -> tuple[float, float]:
    """Returns the seconds and the MB."""
    steps = ["--python", PROGRAMS / "count.py", "--split=64MiB", "--reduce", PROGRAMS / "sum.py"]
    options = ["--no-cache", f"--jobs={jobs}", "--out", bench.directory()]
    cores, began = sorted(os.sched_getaffinity(0))[:jobs], time.perf_counter()
    command = ["taskset", "-c", ",".join(map(str, cores)), node.program, "--data-dir", node.data, "run", data]
    usage = usage_of(*command, *steps, *options)
    return time.perf_counter() - began, usage.ru_maxrss / 1e3


def rows(bench: Bench) -> Iterator[Row]:
    node, size = bench.optimised_node("module", "get", "python"), bench.count(10**9, quick=10**6)
    small = table(bench, size)
    (one, _), (two, memory) = run(bench, node, small, 1), run(bench, node, small, 2)
    yield Row("1 GB on two cores", "s", two, one, "on one core", ratio_max=0.55)
    seconds, more_memory = run(bench, node, table(bench, 10 * size), 2)
    yield Row("10 GB", "s", seconds, 10 * two, "ten times 1 GB", ratio_max=1.1)
    yield Row("memory for 10 GB", "MB", more_memory, memory, "for 1 GB", ratio_max=1.1)
