//! The keys of Whisper's `generation_config.json` and `preprocessor_config.json`.

use crate::files::{JsonFile, ModelFiles, Unsupported};
use crate::keys::Keys;

/// The tokenizer names the special tokens. Sampling is an option of a run, and audio of any length
/// is transcribed whole.
pub const GENERATION: Keys = Keys {
    implemented: "language forced_decoder_ids is_multilingual suppress_tokens \
        begin_suppress_tokens alignment_heads max_initial_timestamp_index no_speech_threshold \
        logprob_threshold num_beams",
    harmless: "_* transformers_version *_token_id lang_to_id task_to_id max_length max_new_tokens \
        return_* output_* use_cache cache_implementation do_sample temperature top_k top_p \
        typical_p epsilon_cutoff eta_cutoff early_stopping length_penalty num_beam_groups \
        diversity_penalty num_return_sequences remove_invalid_values *assistant* target_lookbehind \
        use_scan prompt_condition_type",
    limited: &[
        ("task", "transcribe translate"),
        ("condition_on_prev_tokens", "false"),
        ("repetition_penalty", "1"),
        ("encoder_repetition_penalty", "1"),
        ("no_repeat_ngram_size", "0"),
        ("encoder_no_repeat_ngram_size", "0"),
        ("min_length", "0"),
    ],
};

/// The sizes follow from the limited keys, and from `num_mel_bins` of `config.json`.
pub const PREPROCESSOR: Keys = Keys {
    implemented: "",
    harmless: "feature_size n_samples nb_max_frames mel_filters processor_class \
        return_attention_mask",
    limited: &[
        ("feature_extractor_type", "WhisperFeatureExtractor"),
        ("sampling_rate", "16000"),
        ("chunk_length", "30"),
        ("hop_length", "160"),
        ("n_fft", "400"),
        ("padding_side", "right"),
        ("padding_value", "0"),
        ("dither", "0"),
        ("do_normalize", "false"),
    ],
};

pub fn check(files: &dyn ModelFiles) -> Result<(), Unsupported> {
    JsonFile::read(files, "generation_config")?.check(&[GENERATION])?;
    JsonFile::read(files, "preprocessor_config")?.check(&[PREPROCESSOR])
}
