"""Writes a small GGUF model that recites a script.

Its layers are zero, so the next token depends only on the last one: each token of the script is followed by the next,
the last by the end of the turn, and any other token by the first. Each piece of the script is one token.
"""

from pathlib import Path

import gguf
import numpy as np

WIDTH = 32
CONTROL = ["<|im_start|>", "<|im_end|>"]
MARKERS = ["<think>", "</think>", "<tool_call>", "</tool_call>"]
# The characters that stand for bytes in the tokenizer of GPT-2.
PRINTABLE = [*range(33, 127), *range(161, 173), *range(174, 256)]
OTHERS = [byte for byte in range(256) if byte not in PRINTABLE]
ALPHABET = [chr(byte if byte in PRINTABLE else 256 + OTHERS.index(byte)) for byte in range(256)]


def write(file: Path, script: list[str], template: str, head_width: int = WIDTH) -> Path:
    pieces = ["".join(ALPHABET[byte] for byte in piece.encode()) for piece in script]
    tokens = list(dict.fromkeys([*ALPHABET, "~~", *CONTROL, *MARKERS, *pieces]))
    ids = [tokens.index(piece) for piece in [*pieces, CONTROL[1]]]
    states = np.zeros(len(tokens), int)
    states[ids[:-1]] = range(1, len(ids))
    output = np.zeros((len(tokens), WIDTH), np.float32)
    output[ids, range(len(ids))] = 4

    writer = gguf.GGUFWriter(file, "llama")
    writer.add_context_length(4096)
    writer.add_embedding_length(WIDTH)
    writer.add_block_count(1)
    writer.add_feed_forward_length(WIDTH)
    writer.add_head_count(1)
    writer.add_key_length(head_width)
    writer.add_value_length(head_width)
    writer.add_layer_norm_rms_eps(1e-6)
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("qwen2")
    writer.add_token_list(tokens)
    kinds = dict.fromkeys(CONTROL, gguf.TokenType.CONTROL) | dict.fromkeys(MARKERS, gguf.TokenType.USER_DEFINED)
    writer.add_token_types([kinds.get(token, gguf.TokenType.NORMAL) for token in tokens])
    writer.add_token_merges(["~ ~"])
    writer.add_eos_token_id(ids[-1])
    writer.add_chat_template(template)
    writer.add_tensor("token_embd.weight", np.eye(WIDTH, dtype=np.float32)[states])
    writer.add_tensor("output.weight", output)
    for name in ["output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"]:
        writer.add_tensor(f"{name}.weight", np.ones(WIDTH, np.float32))
    for name in ["attn_q", "attn_k", "attn_v"]:
        writer.add_tensor(f"blk.0.{name}.weight", np.zeros((head_width, WIDTH), np.float32))
    writer.add_tensor("blk.0.attn_output.weight", np.zeros((WIDTH, head_width), np.float32))
    for name in ["ffn_gate", "ffn_up", "ffn_down"]:
        writer.add_tensor(f"blk.0.{name}.weight", np.zeros((WIDTH, WIDTH), np.float32))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    return file
