"""Makes a tiny model of each family with Transformers, and converts it with llama.cpp's converter.

    convert_tiny.py LLAMA_CPP_SOURCES FOLDER

Needs a Python with `torch` and `transformers`. All models get the same vocabulary of 256 ASCII tokens.
"""

import json
import string
import sys
import tempfile
from pathlib import Path
from typing import Any

SOURCES, FOLDER = map(Path, sys.argv[1:])
sys.path[:0] = [str(SOURCES), str(SOURCES / "gguf-py")]

import conversion  # noqa: E402
import gguf  # noqa: E402
import transformers  # noqa: E402

COMMON = {
    "vocab_size": 256,
    "hidden_size": 64,
    "intermediate_size": 96,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "num_key_value_heads": 2,
    "max_position_embeddings": 1024,
    "bos_token_id": 0,
    "eos_token_id": 0,
    "pad_token_id": 0,
}
# The rows of K-quants are multiples of 256.
WIDE = {"hidden_size": 256, "intermediate_size": 256}
EXPERTS = {"num_local_experts": 4, "num_experts_per_tok": 2}
QWEN_EXPERTS = {"num_experts": 8, "num_experts_per_tok": 3, "moe_intermediate_size": 32}
YARN = {"rope_type": "yarn", "rope_theta": 100.0, "factor": 32.0, "original_max_position_embeddings": 32}
GRANITE = {"embedding_multiplier": 3.0, "residual_multiplier": 0.6, "attention_multiplier": 0.4, "logits_scaling": 0.7}
QWEN35 = {
    "num_hidden_layers": 4,
    "head_dim": 32,
    "linear_key_head_dim": 16,
    "linear_value_head_dim": 16,
    "linear_num_key_heads": 2,
    "linear_num_value_heads": 4,
    "rope_parameters": {"rope_theta": 100.0, "partial_rotary_factor": 0.5, "mrope_section": [3, 3, 2]},
}
GEMMA = {"head_dim": 16, "sliding_window": 8}
GEMMA4 = GEMMA | {"global_head_dim": 32, "vocab_size_per_layer_input": 256, "final_logit_softcapping": 4.0}
SLIDING, FULL = "sliding_attention", "full_attention"


def long_rope(original: int) -> dict[str, Any]:
    factors = {"short_factor": [1 + pair / 8 for pair in range(8)], "long_factor": [2.0 + pair for pair in range(8)]}
    return {"original_max_position_embeddings": original, "rope_parameters": {"rope_type": "longrope", **factors}}


# The class in Transformers, and the settings.
MODELS: dict[str, tuple[str, dict[str, Any]]] = {
    "llama": ("Llama", WIDE),
    "mixtral": ("Mixtral", EXPERTS),
    "qwen3-yarn": ("Qwen3", {"head_dim": 32, "rope_parameters": YARN}),
    "qwen3moe": ("Qwen3Moe", WIDE | QWEN_EXPERTS | {"moe_intermediate_size": 256, "norm_topk_prob": True}),
    "phi3-short": ("Phi3", long_rope(256)),
    "phi3-long": ("Phi3", long_rope(32)),
    "gpt-oss": ("GptOss", EXPERTS | {"head_dim": 32, "sliding_window": 8, "rope_parameters": YARN}),
    "granite": ("Granite", GRANITE),
    "granite4": (
        "GraniteMoeHybrid",
        GRANITE
        | {"layer_types": ["attention"] * 2, "num_local_experts": 0, "num_experts_per_tok": 0}
        | {"shared_intermediate_size": 96, "position_embedding_type": "rope", "mamba_n_heads": 8},
    ),
    "granitemoe": ("GraniteMoeShared", GRANITE | EXPERTS | {"shared_intermediate_size": 32}),
    "smollm3": ("SmolLM3", {"num_hidden_layers": 5}),
    "mistral3": (
        "Ministral3",
        {
            "head_dim": 32,
            "rope_parameters": YARN
            | {"beta_fast": 4.0, "beta_slow": 0.5, "mscale": 1.0, "mscale_all_dim": 1.0, "llama_4_scaling_beta": 0.5},
        },
    ),
    "gemma3": ("Gemma3", GEMMA | {"num_hidden_layers": 6, "final_logit_softcapping": 4.0}),
    "qwen35": ("Qwen3_5", QWEN35),
    "qwen35moe": ("Qwen3_5Moe", QWEN35 | QWEN_EXPERTS | {"shared_expert_intermediate_size": 64}),
    "gemma4": (
        "Gemma4",
        GEMMA4
        | {"num_hidden_layers": 5, "layer_types": [SLIDING, SLIDING, FULL, SLIDING, FULL], "num_kv_shared_layers": 2}
        | {"hidden_size_per_layer_input": 32, "use_double_wide_mlp": True},
    ),
    "gemma4-moe": (
        "Gemma4",
        GEMMA4
        | {"layer_types": [SLIDING, FULL], "hidden_size_per_layer_input": 0}
        | {"attention_k_eq_v": True, "num_global_key_value_heads": 1}
        | {"enable_moe_block": True, "num_experts": 8, "top_k_experts": 3, "moe_intermediate_size": 32},
    ),
}


def add_vocabulary(writer: gguf.GGUFWriter) -> None:
    characters = ["Ġ", "Ċ", *map(chr, range(33, 127))]
    pairs = [(left, right) for left in "Ġaeinot" for right in string.ascii_lowercase][: 255 - len(characters)]
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("gpt-2")
    writer.add_token_list(["<|endoftext|>", *characters, *map("".join, pairs)])
    writer.add_token_types([gguf.TokenType.CONTROL] + [gguf.TokenType.NORMAL] * 255)
    writer.add_token_merges([" ".join(pair) for pair in pairs])
    writer.add_bos_token_id(0)
    writer.add_eos_token_id(0)


def convert(name: str, kind: str, settings: dict[str, Any]) -> None:
    architecture = f"{kind}ForCausalLM"
    model_class = getattr(transformers, architecture)
    # Transformers changes the settings that it gets.
    config = model_class.config_class(**json.loads(json.dumps(COMMON | settings)))
    with tempfile.TemporaryDirectory() as work:
        model_class(config).save_pretrained(work)
        # The converter counts the tokens of Gemma in this file.
        Path(work, "tokenizer.json").write_text(json.dumps({"model": {"vocab": [""] * 256}, "added_tokens": []}))
        converter = conversion.get_model_class(architecture)
        converter.no_mtp = True
        # The version of llama-server that CI has cannot load the fused projections of Qwen3.5.
        converter._SHARED_INPUT_MERGES = ()
        converter.set_vocab = lambda self: add_vocabulary(self.gguf_writer)
        saved = json.loads(Path(work, "config.json").read_text())
        # Transformers renames the layer types of Granite, and the converter knows the published names.
        hparams = saved | {key: value for key, value in settings.items() if key == "layer_types"}
        file = FOLDER / f"{name}.gguf"
        converter(Path(work), gguf.LlamaFileType.ALL_F32, file, eager=True, hparams=hparams).write()


for name, (kind, settings) in MODELS.items():
    convert(name, kind, settings)
