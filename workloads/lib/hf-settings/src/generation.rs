//! The keys of `generation_config.json` of a model that generates text. Older versions of
//! Transformers save them in `config.json`.

use crate::keys::Keys;

/// The harmless keys are metadata, or concern speed or beam search, for which a run has a note.
pub const TEXT_GENERATION: Keys = Keys {
    implemented: "eos_token_id decoder_start_token_id stop_strings max_length max_new_tokens \
        min_length min_new_tokens do_sample temperature top_k top_p min_p num_beams \
        repetition_penalty no_repeat_ngram_size bad_words_ids sequence_bias suppress_tokens \
        begin_suppress_tokens forced_bos_token_id forced_eos_token_id",
    harmless: "_* transformers_version bos_token_id pad_token_id use_cache cache_* compile_config \
        disable_compile low_memory output_* return_dict_in_generate early_stopping length_penalty \
        num_beam_groups diversity_penalty num_return_sequences remove_invalid_values \
        renormalize_logits *assistant* target_lookbehind trust_remote_code chat_format",
    limited: &[
        ("typical_p", "1"),
        ("epsilon_cutoff", "0"),
        ("eta_cutoff", "0"),
        ("encoder_repetition_penalty", "1"),
        ("encoder_no_repeat_ngram_size", "0"),
        ("token_healing", "false"),
    ],
};

/// The same keys in a `config.json` that they do not apply to: the model generates no text, or has
/// a `generation_config.json`.
pub const UNUSED_GENERATION: Keys = Keys {
    implemented: TEXT_GENERATION.implemented,
    harmless: "early_stopping *_penalty num_beam_groups typical_p encoder_no_repeat_ngram_size \
        num_return_sequences return_dict_in_generate remove_invalid_values forced_decoder_ids",
    limited: &[],
};
