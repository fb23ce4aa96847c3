#!/usr/bin/env python3
"""Times answers of published models in a node, beside onnxruntime on one thread.

    python3 benches/inference.py target/release/node target/models [MODEL...]

The models are those of `tests/onnx/check.py`, and stay in the directory. Each time is that of a further input
of a prepared model: a batch of 20 takes longer than one of 4, and 16 inputs are the difference.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime  # type: ignore[import-untyped]

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "tests/onnx"))
import check  # type: ignore[import-not-found]  # noqa: E402

FEW, MANY = 4, 20
ROUNDS = 5
CONFIG = """
[compute]
jobs = 1
[limits]
memory_bytes = 4294967296
gas = 10000000000000
"""


class Node:
    """A serving node, and a directory for inputs and outputs."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work, self.runs = program, work, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))
        (work / "data").mkdir()
        (work / "data/config.toml").write_text(CONFIG)
        serve = [str(program), "serve", "--listen", "127.0.0.1:0"]
        self.process = subprocess.Popen(serve, env=self.settings, stderr=subprocess.DEVNULL)

    def run(self, *arguments: object) -> str:
        command = [str(self.program), "compute", *map(str, arguments)]
        ran = subprocess.run(command, capture_output=True, text=True, env=self.settings)
        if ran.returncode != 0:
            sys.exit(ran.stderr)
        return ran.stdout

    def wait_for_optimised_code(self, file: Path) -> None:
        model = ROOT / "examples/digits/digits.onnx"
        run = ["run", "--workload", "onnx", "--asset", f"model={model}", "--no-cache", "--json"]
        while "cranelift" not in json.loads(self.run(*run, file))["observed"]["engine"]:
            time.sleep(1)

    def seconds(self, model: Path, tensors: dict[str, Any], count: int) -> float:
        """Runs `count` new inputs. A repeated one would be answered from its proof."""
        files = []
        name = next(iter(tensors))
        for _ in range(count):
            self.runs += 1
            changed = tensors[name].copy()
            changed.flat[0], changed.flat[1] = self.runs % 100 + 1, self.runs // 100 + 1
            np.savez(file := self.work / f"{self.runs}.npz", **(tensors | {name: changed}))
            files.append(file)
        shapes = [(name, "x".join(map(str, tensor.shape))) for name, tensor in tensors.items()]
        shapes = [(name, shape) for name, shape in shapes if shape]
        options = [option for name, shape in shapes for option in ("--arg", f"shape={name}:{shape}")]
        begin = time.perf_counter()
        self.run("infer", model, *files, *options, "--out", self.work / "outputs")
        return time.perf_counter() - begin


def milliseconds(node: Node, model: Path, tensors: dict[str, Any]) -> tuple[float, float]:
    """Returns the medians of the node and of onnxruntime, in interleaved rounds."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.log_severity_level = 3
    session = onnxruntime.InferenceSession(model, options, ["CPUExecutionProvider"])
    node.seconds(model, tensors, FEW)
    ours, theirs = [], []
    for _ in range(ROUNDS):
        few, many = (node.seconds(model, tensors, count) for count in (FEW, MANY))
        ours.append(1000 * (many - few) / (MANY - FEW))
        begin = time.perf_counter()
        for _ in range(MANY):
            session.run(None, tensors)
        theirs.append(1000 * (time.perf_counter() - begin) / MANY)
    return statistics.median(ours), statistics.median(theirs)


def main(program: Path, models: Path, names: list[str]) -> None:
    with tempfile.TemporaryDirectory() as work:
        onnx = check.OnnxNode(program, Path(work))
        onnx.fetch_models(models)
        node = Node(program, Path(work))
        try:
            node.wait_for_optimised_code(ROOT / "examples/digits/drawn-2.png")
            print("| model | node, ms | onnxruntime, ms | ratio |\n|---|---|---|---|")
            for name in names or check.INPUTS:
                ours, theirs = milliseconds(node, onnx.path(name), check.INPUTS[name](onnx.reference))
                print(f"| {name} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.1f} |", flush=True)
        finally:
            node.process.terminate()
            node.process.wait()


if __name__ == "__main__":
    if len(sys.argv) < 3 or any(name not in check.INPUTS for name in sys.argv[3:]):
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), sys.argv[3:])
