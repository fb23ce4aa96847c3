#!/usr/bin/env python3
"""Compares the tokens and log probabilities of the node with llama.cpp's, for tiny random models of each family.

    tests/language/families.py target/debug/node LLAMA_FOLDER [MODEL...]

The folder has llama.cpp's programs in `env`, its sources in `src`, and a Python for its converter in `converter`;
`.ci/install full` makes it. `BLESS=1` rewrites the models and results that the workload's own tests use.
"""

import json
import os
import re
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Any

import gguf
import numpy as np

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, node_under_test
from llama_cpp_server import Post, llama_server

RECORDS = ROOT / "workloads/bin/language/src/tests/families"

# Longer than the sliding windows, and than the original context of the models with scaled RoPE.
PROMPT = "Good morning, and welcome to the harbour.\nThe first ferry leaves at 9 o'clock from the northern pier."
NEW_TOKENS = 12
# llama.cpp selects LongRoPE's factors by the size of its context.
CONTEXT = 256

# The mean difference of log probabilities. The two programs round the inputs of quantized matrices differently.
FLOAT_TOLERANCE = 0.004
QUANTIZED_TOLERANCE = 0.05
# The difference for one token of a large vocabulary.
VOCABULARY_TOLERANCE = 0.02

# A model, a type of `llama-quantize`, and the format that the result must contain. A random Qwen3.5 is not among
# them: rounding its activations changes the results of llama.cpp itself by 0.3.
QUANTIZED = [
    ("llama", "Q2_K", "Q2_K"),
    ("llama", "Q3_K_M", "Q3_K"),
    ("llama", "IQ4_NL", "IQ4_NL"),
    ("llama", "IQ4_XS", "IQ4_XS"),
    ("qwen3moe", "Q3_K_S", "Q3_K"),
    ("qwen3moe", "Q4_K_M", "Q4_K"),
    ("gpt-oss", "MXFP4_MOE", "MXFP4"),
]

# The real vocabularies in llama.cpp's sources, and texts beside its own samples.
VOCABULARIES = ["qwen35", "gemma-4"]
TEXTS = ["e\u0301te\u0301 नमस्ते ส\u0e31\u0e49น!\u0301", "a▁b \U000e0041 <0x41>", "x" + "\n" * 40 + "<b>y</b>"]


def distribution(name: str, shape: list[int]) -> tuple[float, float]:
    """Returns the center and the spread of a tensor's weights, so that each part of a model affects its output."""
    if name.endswith(("norm.weight", "norm_1.weight", "norm_2.weight", "scale", "scale.weight")):
        return 1.0, 0.3
    if name.endswith("ssm_a"):
        return -0.3, 0.25
    if name.endswith("gate_inp.weight"):
        # The last selected expert gets a small weight, because rounding can replace it by the next one.
        return 0.0, round(6 * (3 / shape[-1]) ** 0.5, 3)
    if name.endswith("sinks.weight"):
        return 2.0, 2.0
    if name.endswith("bias"):
        # Some activations of gpt-oss reach their limit of 7.
        return 0.0, 8.0 if re.search("(gate|up)_exps", name) else 0.5
    return 0.0, round((3 / shape[-1]) ** 0.5, 3)


def weights(name: str, shape: list[int]) -> np.ndarray:
    """Returns uniform noise that depends only on the name. `tests/families.rs` of the workload has the same."""
    center, spread = distribution(name, shape)
    bits = np.arange(np.prod(shape), dtype=np.uint32) + np.uint32(zlib.adler32(name.encode()) * 40_503 % 2**32)
    for _ in range(3):
        bits = (bits ^ bits >> 15) * np.uint32(0x2C1B3C6D)
    return (center + spread * (bits / 2**31 - 1)).astype(np.float32).reshape(shape)


def randomize(file: Path) -> dict[str, Any]:
    """Replaces the weights in a file, and returns a description from which they can be made again."""
    reader = gguf.GGUFReader(file, "r+")
    tensors = {}
    for tensor in reader.tensors:
        shape = list(tensor.data.shape)
        if tensor.name.startswith("rope_"):
            tensors[tensor.name] = [shape, tensor.data.tolist()]
        else:
            tensor.data[...] = weights(tensor.name, shape)
            tensors[tensor.name] = [shape, *distribution(tensor.name, shape)]
    reader.data.flush()
    architecture = reader.fields["general.architecture"].contents()
    keys = {key: field.contents() for key, field in reader.fields.items() if key.startswith(f"{architecture}.")}
    return {"general.architecture": architecture, **keys, **tensors}


def next_tokens(post: Post, tokens: list[int], count: int) -> list[dict[str, Any]]:
    """Returns llama.cpp's most probable tokens after a sequence."""
    request = {"prompt": tokens, "n_predict": 1, "n_probs": count, "temperature": 0, "ignore_eos": True}
    return post("/completion", request)["completion_probabilities"][0]["top_logprobs"]


def generate(node: Node, file: Path, fields: dict[str, Any]) -> dict[str, Any]:
    (node.work / "input.json").write_text(json.dumps({"logprobs": True, "temperature": 0, **fields}))
    output = node.output("compute", "infer", file, "input.json", "--arg", "output=json", "--json")
    return json.loads(output)["answer"]


def compare(node: Node, post: Post, file: Path, tolerance: float) -> None:
    """Lets the node generate, and asks llama.cpp for the distribution of each token."""
    fields = {"raw_prompt": PROMPT, "max_tokens": NEW_TOKENS, "top_logprobs": 20, "logit_bias": {"0": -100}}
    output = generate(node, file, fields)
    tokens = post("/tokenize", {"content": PROMPT, "add_special": True})["tokens"]
    node.expect(output["prompt_tokens"] == len(tokens), f"{file.stem}: the prompt has other tokens")
    node.expect(len(output["logprobs"]) == NEW_TOKENS, f"{file.stem}: the completion is {output}")
    errors = []
    for step in output["logprobs"]:
        expected = {entry["token"]: entry for entry in next_tokens(post, tokens, 256) if entry["id"] != 0}
        known = [entry for entry in step["top_logprobs"] if entry["token"] in expected]
        errors += [abs(entry["logprob"] - expected[entry["token"]]["logprob"]) for entry in known]
        chosen = expected[step["token"]]
        # Only a near tie may give another token.
        lead = max(entry["logprob"] for entry in expected.values()) - chosen["logprob"]
        node.expect(lead <= 4 * tolerance, f"{file.stem}: llama.cpp prefers another token by {lead:.4f}")
        tokens.append(chosen["id"])
    print(message := f"{file.stem}: log probabilities differ by {np.mean(errors):.5f} on average", flush=True)
    node.expect(np.mean(errors) <= tolerance, message)


def check_record(node: Node, post: Post, name: str, description: dict[str, Any]) -> None:
    """The workload's tests compare with recorded results, for the tokens of their function `some_tokens`."""
    entries = next_tokens(post, [at * 37 % 256 for at in range(75)], 256)
    logprobs = [round(entry["logprob"], 4) for entry in sorted(entries, key=lambda entry: entry["id"])[:32]]
    file = RECORDS / f"{name}.json"
    if os.environ.get("BLESS"):
        lines = (f"{json.dumps(key)}: {json.dumps(it)}" for key, it in (description | {"logprobs": logprobs}).items())
        file.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    record = json.loads(file.read_text())
    is_close = np.allclose(record.pop("logprobs"), logprobs, rtol=0, atol=0.02)
    node.expect(is_close and record == description, f"{file} is out of date; run with BLESS=1")


def check_vocabulary(node: Node, llama: Path, name: str) -> None:
    """A model's output shows whether it has got the tokens that llama.cpp gives it."""
    source = llama / f"src/models/ggml-vocab-{name}.gguf"
    file = node.work / f"vocabulary-{name}.gguf"
    with_vocabulary(source, file)
    samples = Path(f"{source}.inp").read_bytes().decode().split("\n__ggml_vocab_test__\n")
    texts = [text for text in samples if 0 < len(text) < 200] + TEXTS
    output = generate(node, file, {"raw_prompt": texts, "max_tokens": 1, "top_logprobs": 1})
    count = 0
    with llama_server(llama / "env/bin", file, CONTEXT) as post:
        for text, choice in zip(texts, [output, *output["more_choices"]], strict=True):
            tokens = post("/tokenize", {"content": text, "add_special": True, "parse_special": True})["tokens"]
            count += len(tokens)
            error = abs(choice["logprobs"][0]["logprob"] - next_tokens(post, tokens, 1)[0]["logprob"])
            node.expect(error <= VOCABULARY_TOLERANCE, f"{name}: {text!r} has other tokens than {tokens}: {error:.4f}")
    print(message := f"{name}: {output['prompt_tokens']} tokens, and {count} in llama.cpp", flush=True)
    node.expect(output["prompt_tokens"] == count, message)


def with_vocabulary(source: Path, file: Path) -> None:
    """Writes a model of one layer with the tokenizer of another file."""
    writer = gguf.GGUFWriter(file, "llama")
    fields = gguf.GGUFReader(source).fields
    for key, field in fields.items():
        if key.startswith("tokenizer.ggml."):
            writer.add_key_value(key, field.contents(), field.types[0], field.types[-1])
    dim = 16
    sizes = {"context_length": 256, "block_count": 1, "embedding_length": dim, "feed_forward_length": dim}
    for key, size in (sizes | {"attention.head_count": 1}).items():
        writer.add_uint32(f"llama.{key}", size)
    writer.add_layer_norm_rms_eps(1e-6)
    tokens = fields["tokenizer.ggml.tokens"].contents()
    shapes = {name: [len(tokens), dim] for name in ["token_embd", "output"]}
    shapes |= {name: [dim] for name in ["output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"]}
    shapes |= {
        f"blk.0.{name}": [dim, dim] for name in "attn_q attn_k attn_v attn_output ffn_gate ffn_up ffn_down".split()
    }
    for name, shape in shapes.items():
        values = weights(f"{name}.weight", shape)
        if name == "output":
            # llama-server reports no token that ends within a character, so only letters are probable.
            values *= np.array([[4.0 * (token.isascii() and token.isalpha())] for token in tokens], np.float32)
        writer.add_tensor(f"{name}.weight", values)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def check_family(node: Node, programs: Path, file: Path) -> None:
    description = randomize(file)
    with llama_server(programs, file, CONTEXT) as post:
        check_record(node, post, file.stem, description)
        compare(node, post, file, FLOAT_TOLERANCE)
    for _, kind, contained in (row for row in QUANTIZED if row[0] == file.stem):
        quantized = file.with_stem(f"{file.stem}-{kind}")
        subprocess.run([programs / "llama-quantize", file, quantized, kind, "1"], check=True, capture_output=True)
        formats = {tensor.tensor_type.name for tensor in gguf.GGUFReader(quantized).tensors}
        node.expect(contained in formats, f"{quantized.stem} has only {formats}")
        with llama_server(programs, quantized, CONTEXT) as post:
            compare(node, post, quantized, QUANTIZED_TOLERANCE)


if __name__ == "__main__":
    with node_under_test() as node:
        node.output("--version")
        llama = Path(sys.argv[2]).resolve()
        selected = sys.argv[3:]
        converter = [llama / "converter/bin/python", Path(__file__).with_name("convert_tiny.py"), llama / "src"]
        converted = subprocess.run([*converter, node.work], capture_output=True, text=True)
        if converted.returncode != 0:
            sys.exit(converted.stderr)
        for file in sorted(node.work.glob("*.gguf")):
            if not selected or file.stem in selected:
                check_family(node, llama / "env/bin", file)
        for name in VOCABULARIES:
            if not selected or f"vocabulary-{name}" in selected:
                check_vocabulary(node, llama, name)
