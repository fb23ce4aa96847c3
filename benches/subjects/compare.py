"""`compare` of two guests without a dependence, beside one `run --no-cache` of each. Their code is
compiled already. Each input also runs with other choices. With `--earlier`, the CPU time is also
measured beside that program. Memory is the peak resident size of the command's largest process.
"""

import random
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, compute, timed, usage_of

# Beside 0.7.0, which varied only a sample. The aims beside `run` are this multiple of its ratios.
CPU_RATIO_MAX = 4


def orders(bench: Bench, files: int, lines: int) -> Path:
    directory, rng = bench.directory(), random.Random(0)
    for number in range(bench.count(files, 3)):
        rows = (f"customer{rng.randrange(50)},{rng.randrange(10_000)}\n" for _ in range(lines))
        (directory / f"{number}.csv").write_text("".join(rows))
    return directory


def build(node: Node, level: str) -> Path:
    source, module = node.work / "totals.rs", node.work / f"totals-{level}.wasm"
    source.write_text((ROOT / "examples/port/totals.rs").read_text().replace("HashMap", "BTreeMap"))
    options = ["--edition=2024", "--target=wasm32-wasip1", f"-Copt-level={level}"]
    timed("rustc", *options, source, "-o", module)
    return module


def compare_ms(node: Node, guests: list[Path], inputs: Path) -> float:
    return compute(node, "compare", *guests, inputs).wall_ms


def compare_cpu_ms(node: Node, guests: list[Path], inputs: Path) -> float:
    return compute(node, "compare", *guests, inputs).cpu_ms


def runs_ms(node: Node, guests: list[Path], inputs: Path) -> float:
    return sum(compute(node, "run", "--no-cache", "--module", guest, inputs).wall_ms for guest in guests)


def peak_mb(node: Node, guests: list[Path], inputs: Path) -> float:
    return usage_of(node.program, "--data-dir", node.data, "compare", *guests, inputs).ru_maxrss / 1e3


def rows(bench: Bench) -> Iterator[Row]:
    node = bench.node()
    builds = [build(node, level) for level in "3s"]
    for files, lines, rounds, aim in ((200, 100, 9, 3.6), (200, 10_000, 9, 5), (20_000, 2, 3, 1.5)):
        inputs = orders(bench, files, lines)
        ways = [partial(way, node, builds, inputs) for way in (runs_ms, compare_ms)]
        bench.medians(1, *ways)
        ran, compared = bench.medians(rounds, *ways)
        case = f"two builds of a Rust program, {files:,} inputs of {lines:,} lines"
        yield Row(case, "ms", compared, ran, "`run`", aim)
        if bench.earlier:
            nodes = [node, Node(bench.earlier, bench.directory())]
            ways = [partial(compare_cpu_ms, it, builds, inputs) for it in nodes]
            bench.medians(1, *ways)
            ours, theirs = bench.medians(rounds, *ways)
            yield Row(f"{case}: CPU time", "ms", ours, theirs, "the earlier release", CPU_RATIO_MAX)

    few, many = bench.medians(3, *(partial(peak_mb, node, builds, orders(bench, n, 100)) for n in (1_000, 10_000)))
    yield Row("memory for 10,000 inputs", "MB", many, few, "1,000 inputs", 1.25)
