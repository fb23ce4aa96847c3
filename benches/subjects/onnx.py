"""Time per input of a batch for published vision models, with all cores on both sides. The node is
serving and has prepared the model; its time includes the command, the proofs and the output files.
"""

import itertools
import sys
import time
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import numpy as np
import onnxruntime  # type: ignore[import-untyped]
from harness import ROOT, Node
from measuring import CACHE, Bench, Row, compute

sys.path.append(str(ROOT / "tests/onnx"))
inputs = import_module("inputs")

BATCH = 32
NUMBERS = itertools.count()
# The case, the model in `tests/onnx/models.tsv`, and its input.
MODELS = [
    ("object detection, YOLOv8n", "nudenet-320n", inputs.photograph),
    ("text detection, PP-OCRv4", "ppocr4-det", inputs.text_page),
    ("text recognition, PP-OCRv4", "ppocr4-rec", inputs.text_line),
]


def compare(bench: Bench, node: Node, model: Path, name: str, tensor: np.typing.NDArray[np.float32]) -> list[float]:
    files = [bench.directory() / f"{number}.npy" for number in range(bench.count(BATCH, quick=2))]
    shape = f"shape={name}:{'x'.join(map(str, tensor.shape))}"
    session = onnxruntime.InferenceSession(model, providers=["CPUExecutionProvider"])

    def ours() -> float:
        # Each input must be a new job. `--no-cache` would also prepare the model again for each.
        for file in files:
            tensor.flat[0] = next(NUMBERS) / 1000
            np.save(file, tensor)
        ran = compute(node, "infer", model, *files, "--arg", shape, "--out", bench.directory())
        return ran.wall_ms / len(files)

    def theirs() -> float:
        began = time.perf_counter()
        for _ in files:
            session.run(None, {name: tensor})
        return 1000 * (time.perf_counter() - began) / len(files)

    bench.medians(1, ours, theirs)
    return bench.medians(3, ours, theirs)


def rows(bench: Bench) -> Iterator[Row]:
    digits = ROOT / "examples/digits"
    node = bench.optimised_node("infer", digits / "digits.onnx", digits / "drawn-7.png")
    with node.serving():
        for case, model, make_input in MODELS:
            ((name, tensor),) = make_input(None).items()
            ours, theirs = compare(bench, node, CACHE / f"models/{model}.onnx", name, tensor)
            yield Row(case, "ms", ours, theirs, "onnxruntime", ratio_max=1.5)
