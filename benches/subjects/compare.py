"""`compare` of two guests with its default samples, beside one `run --no-cache` of each. Their code
is compiled already. Memory is the peak resident size of the command's largest process.
"""

import random
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, compute, timed, usage_of


def orders(bench: Bench, files: int, lines: int) -> Path:
    directory, rng = bench.directory(), random.Random(0)
    for number in range(bench.count(files, 3)):
        rows = (f"customer{rng.randrange(50)},{rng.randrange(10_000)}\n" for _ in range(lines))
        (directory / f"{number}.csv").write_text("".join(rows))
    return directory


def build(node: Node, level: str) -> Path:
    module = node.work / f"totals-{level}.wasm"
    options = ["--edition=2024", "--target=wasm32-wasip1", f"-Copt-level={level}"]
    timed("rustc", *options, ROOT / "examples/port/totals.rs", "-o", module)
    return module


def compare_ms(node: Node, guests: list[Path], inputs: Path) -> float:
    return compute(node, "compare", *guests, inputs).wall_ms


def runs_ms(node: Node, guests: list[Path], inputs: Path) -> float:
    return sum(compute(node, "run", "--no-cache", "--module", guest, inputs).wall_ms for guest in guests)


def peak_mb(node: Node, guests: list[Path], inputs: Path) -> float:
    return usage_of(node.program, "--data-dir", node.data, "compare", *guests, inputs).ru_maxrss / 1e3


def rows(bench: Bench) -> Iterator[Row]:
    node = bench.node()
    builds = [build(node, level) for level in "3s"]
    for files, lines, rounds, aim in ((200, 100, 9, 2), (200, 10_000, 9, 2), (20_000, 2, 3, 0.7)):
        inputs = orders(bench, files, lines)
        ways = [partial(way, node, builds, inputs) for way in (runs_ms, compare_ms)]
        bench.medians(1, *ways)
        ran, compared = bench.medians(rounds, *ways)
        case = f"two builds of a Rust program, {files:,} inputs of {lines:,} lines"
        yield Row(case, "ms", compared, ran, "`run`", aim)

    few, many = bench.medians(3, *(partial(peak_mb, node, builds, orders(bench, n, 100)) for n in (1_000, 10_000)))
    yield Row("memory for 10,000 inputs", "MB", many, few, "1,000 inputs", 1.25)
