"""Time of the whole command of the JavaScript verifier in Node.js. The peer is `node verify`, which
has its compiled code from an earlier run.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT
from measuring import Bench, Row, compute, timed

TEXT_BYTES = 1 << 20


def row(bench: Bench, case: str, module: Path, data: Path, *options: str) -> Row:
    node = bench.optimised_node("run", "--module", module, "--out", out := bench.directory(), *options, data)
    files = [out / f"{data.name}.proof", data]

    def native_ms() -> float:
        return compute(node, "verify", *files, "--module", module, *options).wall_ms

    native_ms()
    script = bench.work / "package/cli.js"
    ours, theirs = bench.medians(5, lambda: timed("node", script, *files, module, *options).wall_ms, native_ms)
    return Row(case, "ms", ours, theirs, "`node verify`")


def rows(bench: Bench) -> Iterator[Row]:
    package = shutil.copytree(ROOT / "javascript", bench.work / "package", ignore=shutil.ignore_patterns("target"))
    shutil.copy(package / "dist/verify.wasm", package)
    words = (ROOT / "LICENSE").read_bytes()
    (text := bench.directory() / "text").write_bytes(words * (TEXT_BYTES // len(words)))
    yield row(bench, "count the words of 1 MiB", ROOT / "guest-workloads/dist/word-count-rust.wasm", text)
    image = ROOT / "examples/images/lake.jpg"
    yield row(bench, "convert an image", ROOT / "workloads/dist/image.wasm", image, "--arg=webp 640")
