"""Time of the first `verify` of a result, beside the command that computed it. `image` has its
optimised code, and `python-data` its baseline code. The steps of a session share a snapshot,
whereas `verify` loads Python's memory image for each step.
"""

import shutil
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, compute

from subjects.agents import session
from subjects.images import photos

RATIO_MAX = 1.5


def reset(node: Node, out: Path) -> None:
    """Removes the last result, and the sums of gas that would start the optimising compiler."""
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir()
    for file in node.data.glob("cache/*.gas"):
        file.unlink()


def run_ms(node: Node, out: Path, *arguments: object) -> float:
    reset(node, out)
    return compute(node, *arguments, "--no-cache", "--out", out).wall_ms


def session_ms(node: Node, out: Path, steps: int) -> float:
    reset(node, out)
    began = time.perf_counter()
    with session(node, out) as client:
        for number in range(1, steps):
            client.run_ms(f"print({number})")
        return 1000 * (time.perf_counter() - began)


def first_verify_ms(node: Node, *arguments: object) -> float:
    shutil.rmtree(node.data / "cache/verifier", ignore_errors=True)
    return compute(node, "verify", *arguments).wall_ms


def small_steps(bench: Bench, node: Node) -> Row:
    out = bench.directory()
    run = partial(session_ms, node, out, bench.count(30, quick=2))
    ran, verified = bench.medians(3, run, partial(first_verify_ms, node, out))
    return Row("`verify` of 30 small steps", "ms", verified, ran, "`mcp`", ratio_max=3)


def rows(bench: Bench) -> Iterator[Row]:
    lake = ROOT / "examples/images/lake.jpg"
    node = bench.optimised_node("convert", lake, "--to", "png", "--out", bench.directory())
    out = node.work / "out"
    run = partial(run_ms, node, out)
    verify = partial(first_verify_ms, node)

    for case, photo in [
        ("the photo `lake.jpg`", lake),
        ("a photo of 11 megapixels", photos(bench.directory(), 1)[0]),
    ]:
        convert = partial(run, "convert", photo, "--to", "webp 400", "--proof")
        ran, verified = bench.medians(15, convert, partial(verify, out / f"{photo.stem}.webp.proof", photo))
        yield Row(case, "ms", verified, ran, "`convert`", RATIO_MAX)

    node.output("module", "get", "python-data")
    sales = ROOT / "examples/agents/sales.csv"
    script = partial(run, "run", "--python", sales.with_name("report.py"), sales)
    ran, verified = bench.medians(3, script, partial(verify, out / "sales.csv.proof", sales))
    yield Row("a Python script that draws a chart", "ms", verified, ran, "`run`", RATIO_MAX)

    yield small_steps(bench, node)
