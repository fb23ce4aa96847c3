"""Writes a GGUF file with the shape of Llama 3 8B in Q4_K_M, and random weights."""

from collections.abc import Iterator
from pathlib import Path

import gguf
import numpy as np
from numpy.typing import NDArray

LAYERS, HIDDEN, FEED_FORWARD, HEADS, KV_HEADS, VOCABULARY = 32, 4096, 14336, 32, 8, 128_256
Q4_K, Q6_K, F32 = (gguf.GGMLQuantizationType[name] for name in ("Q4_K", "Q6_K", "F32"))


def tensors() -> Iterator[tuple[str, gguf.GGMLQuantizationType, tuple[int, ...]]]:
    yield "token_embd", Q4_K, (VOCABULARY, HIDDEN)
    for layer in range(LAYERS):
        # Q4_K_M gives half of the layers more bits in two matrices.
        larger, kv = (Q4_K, Q6_K)[layer % 2], HIDDEN // HEADS * KV_HEADS
        for name in ("attn_norm", "ffn_norm"):
            yield f"blk.{layer}.{name}", F32, (HIDDEN,)
        for name, rows in [("attn_q", HIDDEN), ("attn_k", kv), ("attn_output", HIDDEN)]:
            yield f"blk.{layer}.{name}", Q4_K, (rows, HIDDEN)
        yield f"blk.{layer}.attn_v", larger, (kv, HIDDEN)
        for name in ("ffn_gate", "ffn_up"):
            yield f"blk.{layer}.{name}", Q4_K, (FEED_FORWARD, HIDDEN)
        yield f"blk.{layer}.ffn_down", larger, (HIDDEN, FEED_FORWARD)
    yield "output_norm", F32, (HIDDEN,)
    yield "output", Q6_K, (VOCABULARY, HIDDEN)


def random_blocks(kind: gguf.GGMLQuantizationType, count: int, random: np.random.Generator) -> NDArray[np.uint8]:
    """Returns blocks whose weights have a mean near 0, and a deviation near 0.015."""
    size = gguf.GGML_QUANT_SIZES[kind][1]
    blocks = np.frombuffer(random.bytes(count * size), np.uint8).reshape(count, size).copy()
    if kind == Q4_K:
        blocks[:, :4], blocks[:, 4:16] = np.array([5e-5, 7.5 * 5e-5], np.float16).view(np.uint8), 0xFF
    else:
        blocks[:, -2:] = np.array([1e-5], np.float16).view(np.uint8)
    return blocks


def write(path: Path, like: Path) -> None:
    """The model gets the tokenizer of `like`, with further tokens."""
    writer = gguf.GGUFWriter(path, "llama")
    writer.add_context_length(8192)
    writer.add_embedding_length(HIDDEN)
    writer.add_block_count(LAYERS)
    writer.add_feed_forward_length(FEED_FORWARD)
    writer.add_head_count(HEADS)
    writer.add_head_count_kv(KV_HEADS)
    writer.add_layer_norm_rms_eps(1e-5)
    for name, field in gguf.GGUFReader(like).fields.items():
        if name.startswith("tokenizer."):
            value = field.contents()
            if name.endswith((".tokens", ".token_type")):
                value += [f"word{token}" if name.endswith("s") else 1 for token in range(len(value), VOCABULARY)]
            writer.add_key_value(name, value, field.types[0])
    for name, kind, shape in tensors():
        weights, size = gguf.GGML_QUANT_SIZES[kind]
        length = int(np.prod(shape)) // weights * size
        writer.add_tensor_info(f"{name}.weight", shape, np.dtype(np.float32), length, kind)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_ti_data_to_file()
    random = np.random.default_rng(1)
    for _, kind, shape in tensors():
        count = int(np.prod(shape))
        data = np.ones(count, np.float32) if kind == F32 else random_blocks(kind, count // 256, random)
        writer.write_tensor_data(data)
    writer.close()
