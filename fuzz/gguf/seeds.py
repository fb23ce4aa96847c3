"""Writes the headers of tiny models, one for each architecture, to a directory. Needs `gguf`."""

import math
import sys
from pathlib import Path

import gguf
import numpy as np

DIM, HEADS, FFN = 32, 2, 64
TOKENS = ["<unk>", "<s>", "</s>", "<|end|>", "<0x0A>", "a", "b", "ab", "▁", "Ġ", "Ġa"]
TOKEN_TYPES = [2, 3, 3, 4, 6, 1, 1, 1, 1, 1, 1]

Shapes = dict[str, tuple[int, ...]]
SPLIT: Shapes = {f"blk.0.attn_{part}.weight": (DIM, DIM) for part in "qkv"} | {
    f"blk.0.ffn_{part}.weight": (FFN, DIM) for part in ("gate", "up")
}
COMMON: Shapes = {
    "token_embd.weight": (len(TOKENS), DIM),
    "output_norm.weight": (DIM,),
    "blk.0.attn_norm.weight": (DIM,),
    "blk.0.attn_output.weight": (DIM, DIM),
    "blk.0.ffn_norm.weight": (DIM,),
    "blk.0.ffn_down.weight": (DIM, FFN),
}
ARCHITECTURES: dict[str, Shapes] = {
    "llama": SPLIT | {"output.weight": (len(TOKENS), DIM)},
    "qwen3": SPLIT | {"blk.0.attn_q.bias": (DIM,), "blk.0.attn_q_norm.weight": (DIM // HEADS,)},
    "gemma3": SPLIT | {"blk.0.post_attention_norm.weight": (DIM,), "blk.0.post_ffw_norm.weight": (DIM,)},
    "phi3": {
        "blk.0.attn_qkv.weight": (3 * DIM, DIM),
        "blk.0.ffn_up.weight": (2 * FFN, DIM),
        "rope_factors_long.weight": (DIM // HEADS // 2,),
    },
}


def write(path: Path, architecture: str) -> None:
    writer = gguf.GGUFWriter(path, architecture)
    writer.add_context_length(64)
    writer.add_embedding_length(DIM)
    writer.add_block_count(1)
    writer.add_feed_forward_length(FFN)
    writer.add_head_count(HEADS)
    writer.add_head_count_kv(HEADS)
    writer.add_key_length(DIM // HEADS)
    writer.add_layer_norm_rms_eps(1e-5)
    writer.add_rope_dimension_count(DIM // HEADS)
    writer.add_rope_freq_base(10_000.0)
    writer.add_rope_scaling_factor(2.0)
    writer.add_rope_scaling_attn_factors(1.5)
    writer.add_rope_scaling_orig_ctx_len(32)
    writer.add_sliding_window(8 if architecture == "gemma3" else 0)
    writer.add_token_list(TOKENS)
    writer.add_token_types(TOKEN_TYPES)
    writer.add_bos_token_id(1)
    writer.add_add_bos_token(True)
    writer.add_chat_template("{{ messages }}")
    if architecture == "qwen3":
        writer.add_tokenizer_model("gpt2")
        writer.add_tokenizer_pre("qwen2")
        writer.add_token_merges(["a b", "Ġ a"])
    else:
        writer.add_tokenizer_model("llama")
        writer.add_token_scores([-float(index) for index in range(len(TOKENS))])
    for name, shape in (COMMON | ARCHITECTURES[architecture]).items():
        writer.add_tensor_info(name, shape, np.dtype(np.float16), 2 * math.prod(shape))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_ti_data_to_file()
    writer.close()


if __name__ == "__main__":
    for architecture in ARCHITECTURES:
        write(Path(sys.argv[1], f"{architecture}.gguf"), architecture)
