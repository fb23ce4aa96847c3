"""Text input for a model of the Hugging Face Hub. The tokens must be those of the package `tokenizers`, and the
embeddings near those of onnxruntime."""

import json
import shutil
import subprocess
from pathlib import Path

import numpy as np
import onnxruntime  # type: ignore[import-untyped]
import tokenizers  # type: ignore[import-untyped]
from harness import Node
from numpy.typing import NDArray
from onnx import parser, save

TEXTS = [
    "The ferry leaves at noon.",
    "Ein schöner Tag – naïve café, ΣΑΣ und İstanbul\nauf zwei Zeilen, 3.14 und 1,000",
    "日本語のテキスト と 한국어 😀 [SEP] don't",
    "x",
    "A text that is longer than the file allows. " * 40,
]

# The same word as other programs save it, and files that are not text.
SAVED = ["naïve\n".encode(), b"\xef\xbb\xbfna\xc3\xafve\r\n", "naïve".encode("utf-16")]
NO_TEXTS = {"latin.txt": "naïve".encode("latin-1"), "empty.txt": b" \r\n"}

# This model outputs its input.
ECHO = """<ir_version: 8, opset_import: ["": 13]>
echo (int64[N, T] input_ids, int64[N, T] attention_mask, int64[N, T] token_type_ids) => (int64[N, T] ids) {
    real = Mul(input_ids, attention_mask)
    ids = Add(real, token_type_ids)
}"""

NEAR = 2e-6


def infer(node: Node, model: Path, files: list[Path]) -> "subprocess.CompletedProcess[str]":
    return node.run("compute", "infer", model, *files, "--json")


def outputs(ran: "subprocess.CompletedProcess[str]") -> list[NDArray[np.float64]]:
    lines = [json.loads(line) for line in ran.stdout.splitlines()]
    return [np.array(line["answer"]["outputs"][0]["data"]) for line in lines if "answer" in line]


def check(node: Node, models: Path) -> None:
    work, expect = node.work, node.expect
    hub, echo = work / "minilm", work / "echo"
    for folder in [hub, echo]:
        folder.mkdir()
        shutil.copy(models / "minilm-tokenizer.json", folder / "tokenizer.json")
    shutil.copy(models / "minilm-config.json", hub / "config.json")
    shutil.copy(models / "minilm.onnx", hub / "model.onnx")
    save(parser.parse_model(ECHO), echo / "model.onnx")
    for name, content in [*((f"{at}.txt", text.encode()) for at, text in enumerate([*TEXTS])), *NO_TEXTS.items()]:
        (work / name).write_bytes(content)
    texts = [work / f"{at}.txt" for at in range(len(TEXTS))]
    tokenizer = tokenizers.Tokenizer.from_file(str(echo / "tokenizer.json"))
    tokenizer.padding = None
    encodings = [tokenizer.compile().encode(text.strip()) for text in TEXTS]

    ran = infer(node, echo, texts)
    ids = [list(map(int, output)) for output in outputs(ran)]
    expect(ids == [list(encoding.ids) for encoding in encodings], f"other tokens: {ids}\n{ran.stderr}")

    session = onnxruntime.InferenceSession(hub / "model.onnx", providers=["CPUExecutionProvider"])
    ran = infer(node, hub, texts)
    embeddings = outputs(ran)
    expect(len(embeddings) == len(TEXTS), f"not each text has an embedding:\n{ran.stderr}")
    worst = 0.0
    for text, encoding, embedding in zip(TEXTS, encodings, embeddings, strict=False):
        one = np.ones((1, len(encoding.ids)), np.int64)
        tensors = {"input_ids": np.array([encoding.ids]), "attention_mask": one, "token_type_ids": 0 * one}
        mean = session.run(None, tensors)[0][0].mean(axis=0)
        difference = np.abs(embedding - mean / np.linalg.norm(mean)).max()
        expect(difference <= NEAR, f"the embedding of {text[:40]!r} differs by {difference:.2g}")
        worst = max(worst, difference)

    for at, content in enumerate(SAVED):
        (work / f"saved-{at}.txt").write_bytes(content)
    saved = outputs(infer(node, echo, [work / f"saved-{at}.txt" for at in range(len(SAVED))]))
    same = len(saved) == len(SAVED) and all(np.array_equal(saved[0], other) for other in saved)
    expect(same, f"a text has other tokens when another program saves it: {saved}")
    refused = infer(node, echo, [work / name for name in NO_TEXTS])
    for name, reason in [("latin.txt", "not UTF-8 text"), ("empty.txt", "the text is empty")]:
        line = next((line for line in refused.stderr.splitlines() if name in line), "")
        expect(reason in line, f"{name} is not refused:\n{refused.stderr}")
    print(f"{len(embeddings)} texts have embeddings: {worst / NEAR:.1%} of the difference that is allowed", flush=True)
