#!/usr/bin/env python3
"""Converts an embedding model to GGUF, and compares the node's embeddings with llama.cpp's and with the original's.

    tests/language/embeddings.py target/debug/node LLAMA_FOLDER

The folder is that of `families.py`. The model stays in the Hub's cache (`HF_HOME`).
"""

import json
import subprocess
import sys
import urllib.request
from pathlib import Path

import gguf
import numpy as np
import numpy.typing as npt
from huggingface_hub import hf_hub_download

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, node_under_test
from llama_cpp_server import llama_server

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
TEXTS = [
    "The captain has worked on this ship for twenty years.",
    "Crème BRÛLÉE costs $4.50 in Zürich — unbelievably, isn't it?",
    "東京 Привет 🙂 snake_case(x[0]) ## [MASK] ▁a",
]

# Each layer of the mixed model has a format. Only the rows of `ffn_down` are long enough for a K-quant.
FORMATS = ["Q4_0", "Q4_1", "Q5_0", "Q5_1", "Q8_0", "BF16"]
K_FORMATS = ["Q4_K", "Q5_K", "Q6_K"]

# The least cosine similarity of two results for the same weights. Each program rounds in its own way.
SIMILARITY_MIN = 0.999

Embeddings = npt.NDArray[np.float32]


def run(*command: object) -> None:
    ran = subprocess.run(list(map(str, command)), capture_output=True, text=True, errors="replace")
    if ran.returncode != 0:
        sys.exit(f"{command[0]} ended with {ran.returncode}:\n{ran.stderr}")


def of_node(node: Node, model: object) -> Embeddings:
    (node.work / "texts.txt").write_text("\n".join(TEXTS))
    node.output("compute", "infer", model, "texts.txt", "--lines", "--arg", "output=npy", "--out", "out")
    return np.load(node.work / "out/texts.txt.npy")


def of_llama(programs: Path, file: Path) -> Embeddings:
    # `llama-embedding` prints through a logger thread, and can exit before that has finished.
    with llama_server(programs, file, 512, "--embeddings") as post:
        return embeddings_in(post("/v1/embeddings", {"input": TEXTS}))


def embeddings_in(response: dict) -> Embeddings:
    return np.array([it["embedding"] for it in response["data"]], np.float32)


def expect_similar(node: Node, name: str, found: Embeddings, expected: Embeddings) -> None:
    similarities = (found * expected).sum(axis=1)
    print(message := f"{name}: cosine similarities {similarities}", flush=True)
    node.expect(abs(1 - similarities).max() < 1 - SIMILARITY_MIN, message)


def check_formats(node: Node, programs: Path, file: Path) -> None:
    """Quantized weights give the same bits as llama.cpp's dequantization of them."""
    mixed, floats = node.work / "mixed.gguf", node.work / "floats.gguf"
    types = [f"blk.{layer}.ffn_down={name}" for layer, name in enumerate(K_FORMATS)]
    types += [f"blk.{layer}.(attn_.*|ffn_up)={name}" for layer, name in enumerate(FORMATS)]
    run(programs / "llama-quantize", *(word for it in types for word in ("--tensor-type", it)), file, mixed, "Q8_0", 1)
    run(programs / "llama-quantize", "--allow-requantize", mixed, floats, "F32", 1)
    missing = {*FORMATS, *K_FORMATS} - {tensor.tensor_type.name for tensor in gguf.GGUFReader(mixed).tensors}
    node.expect(not missing, f"the mixed model lacks {missing}")
    found = of_node(node, mixed)
    node.expect(np.array_equal(found, of_node(node, floats)), "dequantization differs from llama.cpp's")
    expect_similar(node, "quantized, with llama.cpp", found, of_llama(programs, mixed))


def check_service(node: Node, file: Path, expected: Embeddings) -> None:
    stored = json.loads(node.output("compute", "model", "add", file, "--name", "small", "--json"))
    node.expect(stored["task"] == "read", f"the stored model is {stored}")
    with node.serving() as url:
        body = json.dumps({"model": "small", "input": TEXTS}).encode()
        request = urllib.request.Request(f"{url}/v1/embeddings", body, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request) as response:
            found = embeddings_in(json.load(response))
    node.expect(np.allclose(found, expected, atol=1e-6), "/v1/embeddings differs from `infer`")


if __name__ == "__main__":
    with node_under_test() as node:
        llama = Path(sys.argv[2]).resolve()
        programs, file = llama / "env/bin", node.work / "model.gguf"
        original = of_node(node, MODEL)
        folder = Path(hf_hub_download(MODEL, "config.json", local_files_only=True)).parent
        converter = [llama / "converter/bin/python", llama / "src/convert_hf_to_gguf.py"]
        run(*converter, folder, "--outtype", "f16", "--outfile", file)
        found = of_node(node, file)
        expect_similar(node, "F16, with the original", found, original)
        expect_similar(node, "F16, with llama.cpp", found, of_llama(programs, file))
        check_formats(node, programs, file)
        check_service(node, file, found)
