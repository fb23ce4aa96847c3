#!/usr/bin/env python3
"""Times answers of published models in a node, beside onnxruntime on one thread.

    python3 benches/inference.py target/release/node target/models [MODEL...]

The models are those of `tests/onnx/check.py`, and stay in the directory. Each time is that of a further question
about a prepared model: a batch of 20 takes longer than one of 4, and 16 questions are the difference.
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
    """A serving node, and a directory for questions and answers."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work, self.asked = program, work, 0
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

    def wait_for_optimised_code(self, question: Path) -> None:
        model = ROOT / "examples/digits/digits.onnx"
        run = ["run", "--workload", "onnx", "--asset", f"model={model}", "--no-cache", "--json"]
        while "cranelift" not in json.loads(self.run(*run, question))["observed"]["engine"]:
            time.sleep(1)

    def seconds(self, model: Path, tensors: dict[str, Any], count: int) -> float:
        """Asks `count` new questions. A repeated one would be answered from its proof."""
        questions = []
        name = next(iter(tensors))
        for _ in range(count):
            self.asked += 1
            changed = tensors[name].copy()
            changed.flat[0], changed.flat[1] = self.asked % 100 + 1, self.asked // 100 + 1
            np.savez(question := self.work / f"{self.asked}.npz", **(tensors | {name: changed}))
            questions.append(question)
        shapes = [(name, "x".join(map(str, tensor.shape))) for name, tensor in tensors.items()]
        shapes = [(name, shape) for name, shape in shapes if shape]
        words = [word for name, shape in shapes for word in ("--arg", f"shape={name}:{shape}")]
        begin = time.perf_counter()
        self.run("infer", model, *questions, *words, "--out", self.work / "answers")
        return time.perf_counter() - begin


def milliseconds(node: Node, model: Path, tensors: dict[str, Any]) -> tuple[float, float]:
    """Returns the medians of the node and of onnxruntime, which take turns."""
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
    check.fetch(models)
    with tempfile.TemporaryDirectory() as work:
        node = Node(program, Path(work))
        try:
            node.wait_for_optimised_code(ROOT / "examples/digits/drawn-2.png")
            bench = check.Bench(program, models, Path(work))
            print("| model | node, ms | onnxruntime, ms | ratio |\n|---|---|---|---|")
            for name in names or check.QUESTIONS:
                if (model := bench.path(name)).exists():
                    ours, theirs = milliseconds(node, model, check.QUESTIONS[name](bench.reference))
                    print(f"| {name} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.1f} |", flush=True)
        finally:
            node.process.terminate()
            node.process.wait()


if __name__ == "__main__":
    if len(sys.argv) < 3 or any(name not in check.QUESTIONS for name in sys.argv[3:]):
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), sys.argv[3:])
