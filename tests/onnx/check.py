#!/usr/bin/env python3
"""Runs published models by the workload `onnx` in a node, and compares them with onnxruntime.

    tests/onnx/check.py target/release/node target/models

The models come from a model hub, PyPI and npm, and stay in the second directory. The script reports
a model that cannot be fetched, and does not fail for it. It needs the Python packages numpy, onnx,
onnxruntime, pillow, huggingface_hub and tokenizers, and takes a minute at most, if nothing else
runs.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import classical
import convolutions
import inputs
import numpy as np
import onnxruntime  # type: ignore[import-untyped]
import processors
import texts
from inputs import Reference, Tensors

HERE = Path(__file__).resolve().parent
FETCH = HERE.parents[1] / "benches/real-modules/fetch.py"
DIGITS = HERE.parents[1] / "examples/digits"

# How to ask each model.
QUESTIONS: dict[str, Callable[[Reference], Tensors]] = {
    "basic-pitch": inputs.chords,
    "crnn": inputs.captcha,
    "gru-decoder": inputs.name_so_far,
    "gru-encoder": inputs.name,
    "magika": inputs.source_file,
    "nudenet-320n": inputs.photograph,
    "orinet": inputs.page_on_its_side,
    "oww-embedding": inputs.spectrogram,
    "oww-hey-jarvis": inputs.embeddings,
    "oww-mel": inputs.loud_speech,
    "ppocr-cls": inputs.text_upside_down,
    "ppocr4-det": inputs.text_page,
    "ppocr4-rec": inputs.text_line,
    "silero-openvino": inputs.speech_window,
    "silero-sequence": inputs.speech_windows,
    "silero-v6": inputs.speech_windows,
}
# The first output of these models has a score for each class in its last dimension.
CLASSIFIERS = ["crnn", "gru-decoder", "magika", "orinet", "ppocr-cls", "ppocr4-rec"]
BEST = 3

# Models that the node must refuse, and the operator that its message must name.
REFUSED: dict[str, tuple[Callable[[Reference], Tensors], str]] = {
    "silero-if": (inputs.speech_window_with_rate, "If"),
    "voicefilter-int8": (inputs.voices, "DynamicQuantizeLSTM"),
}

# A model for texts, in three files.
TEXT_FILES = ["minilm.onnx", "minilm-tokenizer.json", "minilm-config.json"]

# Both sides round each sum in their own order.
OF_LARGEST, ABSOLUTE = 5e-5, 1e-6
# Programs scale a picture a little differently.
OF_PICTURE = 0.02
ENOUGH = 8


class Bench:
    """A node, the models, and a directory for questions and answers."""

    def __init__(self, node: Path, models: Path, work: Path) -> None:
        self.node, self.models, self.work, self.faults = node, models, work, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))

    def reference(self, model: str, tensors: Tensors) -> Tensors:
        """Runs a model in onnxruntime, on one thread."""
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = 1
        options.log_severity_level = 3
        # Higher levels change the layout by the processor, and with it the order of the sums.
        options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_ENABLE_BASIC
        session = onnxruntime.InferenceSession(self.path(model), options, ["CPUExecutionProvider"])
        names = [output.name for output in session.get_outputs()]
        return dict(zip(names, session.run(names, tensors), strict=True))

    def path(self, model: str) -> Path:
        return (DIGITS if model == "digits" else self.models) / f"{model}.onnx"

    def run(self, model: str, questions: list[Path]) -> "subprocess.CompletedProcess[str]":
        """Writes each answer to `QUESTION.output` in the directory `out`."""
        command = [self.node, "compute", "run", "--workload", "onnx", "--memory", "4GiB"]
        command += ["--asset", f"model={self.path(model)}", "--out", self.work / "out", *questions]
        return subprocess.run(
            [*map(str, command)], capture_output=True, text=True, env=self.settings
        )

    def expect(self, well: bool, fault: str) -> None:
        if not well:
            self.faults += 1
            print(f"WRONG: {fault}", flush=True)


def answer(bench: Bench, question: Path, names: list[str]) -> Tensors:
    """Reads an answer in the form of NumPy. A file of one tensor has no name for it."""
    loaded = np.load(bench.work / "out" / f"{question.name}.output")
    if isinstance(loaded, np.ndarray):
        return dict(zip(names, [loaded], strict=True))
    return dict(loaded)


def asked_twice(bench: Bench, model: str, tensors: Tensors) -> list[Path]:
    """Writes the same tensors as two different files: in another form, or in another order."""
    one, other = bench.work / f"{model}.npz", bench.work / f"{model}-again.npz"
    np.savez(one, **tensors)
    if len(tensors) == 1:
        other = other.with_suffix(".npy")
        np.save(other, next(iter(tensors.values())))
    else:
        np.savez(other, **dict(reversed(tensors.items())))
    return [one, other]


def compare(bench: Bench, model: str) -> bool:
    """Compares the node's answers with that of onnxruntime. Returns whether the model ran."""
    tensors = QUESTIONS[model](bench.reference)
    questions = asked_twice(bench, model, tensors)
    ran = bench.run(model, questions)
    if ran.returncode != 0:
        bench.expect(False, f"{model} does not run:\n{ran.stderr}")
        return False
    expected = bench.reference(model, tensors)
    ours, again = (answer(bench, question, list(expected)) for question in questions)
    bench.expect(ours.keys() == expected.keys(), f"{model} has the outputs {list(ours)}")
    worst = 0.0
    for name in ours.keys() & expected.keys():
        mine, theirs = ours[name], expected[name]
        same = (again[name].dtype, again[name].tobytes()) == (mine.dtype, mine.tobytes())
        bench.expect(same, f"{model}: `{name}` has other bits in another slice")
        ours_is, theirs_is = (f"{tensor.dtype}{tensor.shape}" for tensor in [mine, theirs])
        bench.expect(ours_is == theirs_is, f"{model}: `{name}` is {ours_is}, and not {theirs_is}")
        if ours_is != theirs_is:
            continue
        difference = np.abs(mine.astype(float) - theirs).max()
        allowed = OF_LARGEST * np.abs(theirs.astype(float)).max() + ABSOLUTE
        near = difference <= allowed
        bench.expect(near, f"{model}: `{name}` differs by {difference:.2g}, not {allowed:.2g}")
        worst = max(worst, difference / allowed)
    if model in CLASSIFIERS:
        scores = next(iter(expected))
        mine, theirs = (np.argsort(-side[scores])[..., :BEST] for side in [ours, expected])
        bench.expect(np.array_equal(mine, theirs), f"{model} has other best classes")
    print(f"{model}: {worst:.1%} of the difference that is allowed", flush=True)
    return True


def refuse(bench: Bench, model: str) -> None:
    make, operator = REFUSED[model]
    np.savez(question := bench.work / f"{model}.npz", **make(bench.reference))
    ran = bench.run(model, [question])
    explained = ran.returncode != 0 and re.search(rf"\b{operator}\b", ran.stderr) is not None
    bench.expect(explained, f"{model}: not refused for `{operator}`:\n{ran.stderr}")
    if explained:
        print(f"{model}: refused for {operator}", flush=True)


def read_digits(bench: Bench) -> None:
    """Reads the pictures of examples/digits, whose names end with the digit."""
    pictures = sorted(DIGITS.glob("*.png"))
    command = [bench.node, "compute", "infer", bench.path("digits"), "--top", "1", "--json"]
    ran = subprocess.run(
        [*map(str, command), *map(str, pictures)],
        capture_output=True,
        text=True,
        env=bench.settings,
    )
    lines = [json.loads(line) for line in ran.stdout.splitlines()]
    answers = {Path(line["file"]): line["answer"] for line in lines}
    bench.expect(sorted(answers) == pictures, f"not each picture has an answer:\n{ran.stderr}")
    for picture, found in answers.items():
        [[best]] = found["classes"]
        [scores] = bench.reference("digits", inputs.digit(picture))["probabilities"]
        digit = int(picture.stem[-1])
        bench.expect(best["index"] == scores.argmax() == digit, f"{picture.name} is read as {best}")
        near = abs(best["score"] - scores[digit]) <= OF_PICTURE
        bench.expect(near, f"{picture.name} has the score {best['score']}, and not {scores[digit]}")
    print(f"{len(answers)} pictures of digits are read", flush=True)


def fetch(models: Path) -> None:
    """Fetches the models that can be had. The others are reported."""
    command = [sys.executable, str(FETCH), str(models), "--list", str(HERE / "models.tsv")]
    if (code := subprocess.run(command, stdout=subprocess.DEVNULL).returncode) > 1:
        sys.exit(code)


def main(node: Path, models: Path) -> int:
    fetch(models)
    with tempfile.TemporaryDirectory() as work:
        bench = Bench(node, models, Path(work))
        read_digits(bench)
        ran = sum(compare(bench, model) for model in QUESTIONS if bench.path(model).exists())
        for model in REFUSED:
            if bench.path(model).exists():
                refuse(bench, model)
        convolutions.check(node, bench.work, bench.settings, bench.expect)
        classical.check(node, bench.work, bench.settings, bench.expect)
        processors.check(node, bench.work, bench.settings, bench.expect)
        if all((models / name).exists() for name in TEXT_FILES):
            texts.check(node, models, bench.work, bench.settings, bench.expect)
        else:
            print("not checked: texts, because their model cannot be fetched")
    print(f"{ran} models ran" + (f", and not {ENOUGH}" if ran < ENOUGH else ""))
    return 1 if bench.faults else 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()))
