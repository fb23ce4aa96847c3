"""Writes GGUF files with the shapes of real models in Q4_K_M, and random weights."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import gguf
import numpy as np
from numpy.typing import NDArray

HEADS = 32
HEAD_DIM = 128
ACTIVE_EXPERTS = 8
Q4_K, Q6_K, F32 = (gguf.GGMLQuantizationType[name] for name in ("Q4_K", "Q6_K", "F32"))


@dataclass
class Model:
    architecture: str
    layers: int
    hidden: int
    feed_forward: int
    kv_heads: int
    vocabulary: int
    experts: int = 0


MODELS = {
    # Llama 3 8B.
    "8B": Model("llama", layers=32, hidden=4096, feed_forward=14336, kv_heads=8, vocabulary=128_256),
    # Qwen3-30B-A3B with a quarter of its layers, so that it fits into memory twice.
    "MoE": Model("qwen3moe", layers=12, hidden=2048, feed_forward=768, kv_heads=4, vocabulary=151_936, experts=128),
}
Tensor = tuple[str, gguf.GGMLQuantizationType, tuple[int, ...]]


def layer_tensors(model: Model, larger: gguf.GGMLQuantizationType) -> Iterator[Tensor]:
    yield "attn_norm", F32, (model.hidden,)
    yield "attn_q", Q4_K, (HEADS * HEAD_DIM, model.hidden)
    yield "attn_k", Q4_K, (model.kv_heads * HEAD_DIM, model.hidden)
    yield "attn_v", larger, (model.kv_heads * HEAD_DIM, model.hidden)
    yield "attn_output", Q4_K, (model.hidden, HEADS * HEAD_DIM)
    yield "ffn_norm", F32, (model.hidden,)
    if model.experts:
        yield "attn_q_norm", F32, (HEAD_DIM,)
        yield "attn_k_norm", F32, (HEAD_DIM,)
        yield "ffn_gate_inp", F32, (model.experts, model.hidden)
    suffix = "_exps" if model.experts else ""
    experts = [model.experts] if model.experts else []
    yield f"ffn_gate{suffix}", Q4_K, (*experts, model.feed_forward, model.hidden)
    yield f"ffn_up{suffix}", Q4_K, (*experts, model.feed_forward, model.hidden)
    yield f"ffn_down{suffix}", larger, (*experts, model.hidden, model.feed_forward)


def tensors(model: Model) -> Iterator[Tensor]:
    yield "token_embd", Q4_K, (model.vocabulary, model.hidden)
    for layer in range(model.layers):
        # Q4_K_M gives half of the layers more bits in two matrices.
        for name, kind, shape in layer_tensors(model, larger=(Q4_K, Q6_K)[layer % 2]):
            yield f"blk.{layer}.{name}", kind, shape
    yield "output_norm", F32, (model.hidden,)
    yield "output", Q6_K, (model.vocabulary, model.hidden)


def random_blocks(kind: gguf.GGMLQuantizationType, count: int, random: np.random.Generator) -> NDArray[np.uint8]:
    """Returns blocks whose weights have a mean near 0, and a deviation near 0.015."""
    size = gguf.GGML_QUANT_SIZES[kind][1]
    blocks = np.frombuffer(random.bytes(count * size), np.uint8).reshape(count, size).copy()
    if kind == Q4_K:
        blocks[:, :4], blocks[:, 4:16] = np.array([5e-5, 7.5 * 5e-5], np.float16).view(np.uint8), 0xFF
    else:
        blocks[:, -2:] = np.array([1e-5], np.float16).view(np.uint8)
    return blocks


def write(path: Path, model: Model, like: Path) -> None:
    """The model gets the tokenizer of `like`, with further tokens."""
    writer = gguf.GGUFWriter(path, model.architecture)
    writer.add_context_length(8192)
    writer.add_embedding_length(model.hidden)
    writer.add_block_count(model.layers)
    writer.add_feed_forward_length(model.feed_forward)
    writer.add_head_count(HEADS)
    writer.add_head_count_kv(model.kv_heads)
    writer.add_key_length(HEAD_DIM)
    writer.add_value_length(HEAD_DIM)
    if model.experts:
        writer.add_expert_count(model.experts)
        writer.add_expert_used_count(ACTIVE_EXPERTS)
        writer.add_expert_feed_forward_length(model.feed_forward)
    writer.add_layer_norm_rms_eps(1e-5)
    for name, field in gguf.GGUFReader(like).fields.items():
        if name.startswith("tokenizer."):
            value = field.contents()
            if name.endswith((".tokens", ".token_type")):
                further = range(len(value), model.vocabulary)
                value += [f"word{token}" if name.endswith("s") else 1 for token in further]
            writer.add_key_value(name, value, field.types[0])
    for name, kind, shape in tensors(model):
        weights, size = gguf.GGML_QUANT_SIZES[kind]
        length = int(np.prod(shape)) // weights * size
        writer.add_tensor_info(f"{name}.weight", shape, np.dtype(np.float32), length, kind)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_ti_data_to_file()
    random = np.random.default_rng(1)
    for name, kind, shape in tensors(model):
        count = int(np.prod(shape))
        if kind == F32:
            writer.write_tensor_data(random.normal(name.endswith("norm"), 0.02, count).astype(np.float32))
        else:
            writer.write_tensor_data(random_blocks(kind, count // 256, random))
    writer.close()
