//! The keys of `config.json`, as Transformers 4 and 5 save them.

use crate::files::{JsonFile, Unsupported};
use crate::keys::{Keys, is_listed};

/// Model types that share their layers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Family {
    Llama,
    Gpt2,
    T5,
    Whisper,
    Bert,
}

const MODEL_TYPES: [(&str, Family); 5] = [
    ("llama mistral qwen2 qwen3", Family::Llama),
    ("gpt2", Family::Gpt2),
    ("t5 mt5", Family::T5),
    ("whisper", Family::Whisper),
    ("bert distilbert roberta xlm-roberta camembert mpnet", Family::Bert),
];

const ACTIVATIONS: &str = "relu tanh silu swish gelu gelu_new gelu_pytorch_tanh gelu_fast";

/// The harmless keys are metadata, or concern training, other runtimes or other task heads.
pub const COMMON: Keys = Keys {
    implemented: "model_type architectures vocab_size eos_token_id pad_token_id tokenizer_class",
    harmless: "_* *_version *dropout* *_pdrop *layerdrop initializer_* init_std *dtype \
        *_token_id *_token_ids *_index use_cache output_* return_dict torchscript use_bfloat16 \
        tf_legacy_loss chunk_size_feed_forward is_encoder_decoder tie_word_embeddings tie_weights_ \
        gradient_checkpointing finetuning_task task_specific_params prefix xla_device name_or_path \
        attn_implementation use_flash_attention_2 id2label label2id num_labels problem_type \
        transformers.js_config unsloth_* neuron base_model_*_plan keys_to_ignore_at_inference \
        model_name model_name_or_path language languages license total_flos loss_type \
        optimized_model cross_attention_hidden_size name adapters use_scan n_vocab",
    limited: &[("add_cross_attention", "false"), ("tie_encoder_decoder", "false")],
};

/// The checkpoint shows which layers have a bias. The context ends where a sliding window begins,
/// so the layers that have one do not matter.
pub const LLAMA: Keys = Keys {
    implemented: "hidden_size intermediate_size num_hidden_layers num_attention_heads \
        num_key_value_heads head_dim max_position_embeddings rms_norm_eps rope_theta rope_scaling \
        rope_parameters sliding_window use_sliding_window tie_word_embeddings",
    harmless: "attention_bias mlp_bias bias max_window_layers layer_types pretraining_tp \
        is_llama_config is_decoder max_sequence_length model_max_length seq_length",
    limited: &[
        ("hidden_act", ACTIVATIONS),
        ("rope_interleaved", "false"),
        ("use_mrope", "false"),
        ("partial_rotary_factor", "1"),
        ("is_causal", "true"),
    ],
};

pub const ROPE: Keys = Keys {
    implemented: "rope_theta factor low_freq_factor high_freq_factor \
        original_max_position_embeddings",
    harmless: "",
    limited: &[
        ("rope_type", "default linear llama3"),
        ("type", "default linear llama3"),
        ("partial_rotary_factor", "1"),
    ],
};

pub const GPT2: Keys = Keys {
    implemented: "n_embd n_head n_layer n_inner n_positions layer_norm_epsilon tie_word_embeddings",
    harmless: "n_ctx n_special predict_special_tokens summary_* reorder_and_upcast_attn is_decoder",
    limited: &[
        ("activation_function", ACTIVATIONS),
        ("scale_attn_weights", "true"),
        ("scale_attn_by_inverse_layer_idx", "false"),
    ],
};

/// Transformers derives `dense_act_fn` and `is_gated_act` from `feed_forward_proj`.
pub const T5: Keys = Keys {
    implemented: "d_model d_kv d_ff num_layers num_decoder_layers num_heads layer_norm_epsilon \
        decoder_start_token_id tie_word_embeddings scale_decoder_outputs",
    harmless: "n_positions dense_act_fn is_gated_act is_decoder",
    limited: &[
        ("feed_forward_proj", "relu gelu gelu_new silu gated-gelu gated-relu gated-silu"),
        ("relative_attention_num_buckets", "32"),
        ("relative_attention_max_distance", "128"),
    ],
};

pub const WHISPER: Keys = Keys {
    implemented: "d_model num_mel_bins encoder_layers encoder_attention_heads encoder_ffn_dim \
        decoder_layers decoder_attention_heads decoder_ffn_dim max_target_positions \
        median_filter_width",
    harmless: "num_hidden_layers apply_spec_augment mask_* classifier_proj_size \
        use_weighted_layer_sum is_decoder",
    limited: &[
        ("activation_function", ACTIVATIONS),
        ("max_source_positions", "1500"),
        ("scale_embedding", "false"),
        ("tie_word_embeddings", "true"),
    ],
};

/// The checkpoint has the position and token type embeddings, however they were initialized.
pub const BERT: Keys = Keys {
    implemented: "hidden_size intermediate_size num_hidden_layers num_attention_heads dim \
        hidden_dim n_layers n_heads max_position_embeddings layer_norm_eps id2label problem_type \
        sbert_ce_default_activation_function sentence_transformers",
    harmless: "type_vocab_size sinusoidal_pos_embds directionality pooler_* embedding_size",
    limited: &[
        ("hidden_act", ACTIVATIONS),
        ("activation", ACTIVATIONS),
        ("position_embedding_type", "absolute"),
        ("relative_attention_num_buckets", "32"),
        ("is_decoder", "false"),
        ("sbert_ce_default_activation_function", SCORE_ACTIVATIONS),
    ],
};

/// PyTorch classes that turn a cross-encoder's logits into scores.
pub const SCORE_ACTIVATIONS: &str = "*Identity *Sigmoid";

/// The object `sentence_transformers` of a cross-encoder.
pub const CROSS_ENCODER: Keys =
    Keys { implemented: "", harmless: "version", limited: &[("activation_fn", SCORE_ACTIVATIONS)] };

impl Family {
    pub fn of(config: &JsonFile) -> Result<Self, Unsupported> {
        let model_type = config.json["model_type"].as_str().unwrap_or_default();
        let found = MODEL_TYPES.iter().find(|(types, _)| is_listed(types, model_type));
        found.map(|(_, family)| *family).ok_or_else(|| {
            let supported = MODEL_TYPES.map(|(types, _)| types).join(" ").replace(' ', ", ");
            Unsupported(format!(
                "the model type `{model_type}` is not supported; supported are {supported}; other \
                 models that generate no text run after an export to ONNX"
            ))
        })
    }

    /// Checks `config.json`. `generation` has the rules for its defaults of generation.
    pub fn check(self, config: &JsonFile, generation: Keys) -> Result<(), Unsupported> {
        let own = match self {
            Self::Llama => LLAMA,
            Self::Gpt2 => GPT2,
            Self::T5 => T5,
            Self::Whisper => WHISPER,
            Self::Bert => BERT,
        };
        if !config.json["quantization_config"].is_null() {
            return Err(config.refuse(
                "quantized weights (`quantization_config`) are not supported; use the original \
                 model in F32, F16 or BF16",
            ));
        }
        config.check(&[COMMON, generation, own])?;
        config.check_part(&config.json["rope_scaling"], &[ROPE])?;
        config.check_part(&config.json["rope_parameters"], &[ROPE])?;
        config.check_part(&config.json["sentence_transformers"], &[CROSS_ENCODER])
    }
}
