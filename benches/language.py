#!/usr/bin/env python3
"""Times transcription and classification in a node, beside the fastest native programs that PyPI has.

    python3 benches/language.py target/release/node [ROW...]

Prints a ratio of CPU time for each row: speech, reviews. Each is a median of interleaved rounds on one thread.
What both do once, such as reading the model, is measured apart and subtracted. Needs the packages ctranslate2,
onnxruntime, torch and transformers, and espeak-ng for speech. The models stay in the Hub's cache.
"""

import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
import wave
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "tests/language"))
import check  # type: ignore[import-not-found]  # noqa: E402

ROUNDS = 5
REVIEWS = 500

Seconds = Callable[[], float]


class Node:
    """A node, which runs one job at a time."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work = program, work
        # Processes of their own would not count: the system adds up the time of those that somebody waits for.
        (work / "data").mkdir()
        (work / "data/config.toml").write_text('[sandbox]\nisolation = "none"\n')
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"), NODE_JOBS="1")

    def folder(self, model: str) -> Path:
        """Returns the folder in which the node keeps a model that it has fetched."""
        hub = Path(os.environ.get("HF_HOME", Path.home() / ".cache/huggingface")) / "hub"
        cached = hub / f"models--{model.replace('/', '--')}"
        return cached / "snapshots" / (cached / "refs/main").read_text().strip()

    def infer(self, model: str, file: str, *arguments: str) -> float:
        """Returns the CPU time of one run, with all processes that worked for it."""
        command = [self.program, "compute", "infer", model, self.work / file, "--no-cache", *arguments]
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        ran = subprocess.run([*map(str, command)], capture_output=True, text=True, env=self.settings)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        if ran.returncode != 0:
            sys.exit(ran.stderr)
        return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

    def wait_for_optimised_code(self, model: str, file: str) -> None:
        """Runs the model until the node has compiled optimized code in the background."""
        out = self.work / "warm"
        while True:
            self.infer(model, file, "--out", str(out), "--proof")
            (proof,) = out.glob("*.proof")
            show = [str(self.program), "compute", "proof", "show", "--json", str(proof)]
            shown = subprocess.run(show, capture_output=True, check=True)
            proof.unlink()
            if "cranelift" in json.loads(shown.stdout)["observed"]["engine"]:
                return
            time.sleep(1)


def cpu_time(work: Callable[[], object]) -> float:
    """Returns the CPU time of some work in this process."""
    begin = time.process_time()
    work()
    return time.process_time() - begin


def interleaved(ours: Seconds, theirs: Seconds) -> tuple[float, float]:
    """Returns the medians of both."""
    rounds = [(ours(), theirs()) for _ in range(ROUNDS)]
    return statistics.median(one for one, _ in rounds), statistics.median(other for _, other in rounds)


def converted(folder: Path, work: Path) -> str:
    """Returns the folder of a model in the format of ctranslate2, quantized to int8."""
    from ctranslate2.converters import TransformersConverter  # type: ignore[import-not-found]  # noqa: PLC0415

    to = work / folder.parents[1].name
    return str(TransformersConverter(str(folder)).convert(str(to), quantization="int8", force=True))


def speech(node: Node) -> None:
    """Writing down of speech."""
    import ctranslate2  # type: ignore[import-not-found]  # noqa: PLC0415
    import numpy as np  # noqa: PLC0415
    from transformers import WhisperProcessor  # type: ignore[import-not-found]  # noqa: PLC0415

    spoken = check.speech(node.work)
    model = "openai/whisper-tiny"
    subprocess.run(
        [node.program, "compute", "convert", spoken, "--to", "wav mono rate=16000", "--out", node.work / "audio"],
        capture_output=True, env=node.settings, check=True,
    )
    with wave.open(str(node.work / "audio/spoken.wav")) as audio:
        parameters, frames = audio.getparams(), audio.readframes(audio.getnframes())
    samples = np.frombuffer(frames, "<i2") / 32768
    # The time for a second hearing is that without the reading of the model.
    for name, times in (("once.wav", 1), ("twice.wav", 2)):
        with wave.open(str(node.work / name), "wb") as audio:
            audio.setparams(parameters)
            audio.writeframes(frames * times)
    node.wait_for_optimised_code(model, spoken.name)
    folder = node.folder(model)
    whisper = ctranslate2.models.Whisper(converted(folder, node.work), compute_type="int8", intra_threads=1)
    ears = WhisperProcessor.from_pretrained(folder)
    start = ears.tokenizer.convert_tokens_to_ids(["<|startoftranscript|>", "<|en|>", "<|transcribe|>"])

    def hear() -> None:
        for first in range(0, len(samples), 30 * 16_000):
            part = samples[first : first + 30 * 16_000]
            moments = ears(part, sampling_rate=16_000, return_tensors="np").input_features
            whisper.generate(ctranslate2.StorageView.from_array(moments), [start], beam_size=1)

    def ours() -> float:
        both = (node.infer(model, name, "--arg", "language=en") for name in ("twice.wav", "once.wav"))
        return next(both) - next(both)

    our, their = interleaved(ours, lambda: cpu_time(hear))
    seconds = len(samples) / 16_000
    print(f"speech: {seconds / our:.1f} times as fast as it is spoken, {their / our:.2f} of ctranslate2", flush=True)


def reviews(node: Node) -> None:
    """Classes of 500 reviews."""
    import onnxruntime  # type: ignore[import-untyped]  # noqa: PLC0415
    import torch  # type: ignore[import-not-found]  # noqa: PLC0415
    from transformers import AutoModelForSequenceClassification, AutoTokenizer  # noqa: PLC0415

    sentences = [one.strip() + "." for one in check.ONE_LINE.split(".") if one.strip()]
    texts = [" ".join(sentences[(at + step) % len(sentences)] for step in range(1 + at % 5)) for at in range(REVIEWS)]
    (node.work / "reviews.txt").write_text("\n".join(texts))
    (node.work / "one.txt").write_text(texts[0])
    node.wait_for_optimised_code(check.SENTIMENT, "one.txt")
    folder = node.folder(check.SENTIMENT)
    tokenizer = AutoTokenizer.from_pretrained(folder)
    model = AutoModelForSequenceClassification.from_pretrained(folder).eval()
    exported = node.work / "reviews.onnx"
    example = tokenizer(texts[0], return_tensors="pt")
    names = ["input_ids", "attention_mask"]
    axes = {name: {0: "texts", 1: "tokens"} for name in names}
    with torch.no_grad():
        inputs = tuple(example[name] for name in names)
        options = {"dynamic_axes": axes, "opset_version": 14, "dynamo": False}
        torch.onnx.export(model, inputs, exported, input_names=names, **options)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(exported, options, providers=["CPUExecutionProvider"])

    def rate() -> None:
        for text in texts:
            tokens = tokenizer(text, return_tensors="np")
            session.run(None, {name: tokens[name] for name in names})

    def ours() -> float:
        both = (node.infer(check.SENTIMENT, name, "--lines") for name in ("reviews.txt", "one.txt"))
        return next(both) - next(both)

    our, their = interleaved(ours, lambda: cpu_time(rate))
    print(f"reviews: {REVIEWS / our:.1f} a second, {their / our:.2f} of onnxruntime", flush=True)


ROWS = {row.__name__: row for row in (speech, reviews)}


def main(program: Path, rows: list[str]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        node = Node(program, Path(folder))
        for row in rows or ROWS:
            ROWS[row](node)


if __name__ == "__main__":
    if len(sys.argv) < 2 or any(row not in ROWS for row in sys.argv[2:]):
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), sys.argv[2:])
