//! The keys of `tokenizer_config.json`. The crate `tokenizers` implements `tokenizer.json`.

use crate::files::{JsonFile, ModelFiles, Unsupported};
use crate::keys::{Keys, is_listed};

/// The classes whose tokenizer follows from `vocab.txt`.
const WORD_PIECE_CLASSES: &str = "BertTokenizer* DistilBertTokenizer* ElectraTokenizer*";

/// As in Transformers 5, `tokenizer.json` decides on BOS, EOS and SentencePiece's options. The
/// other harmless keys are metadata, or concern padding, training, slow tokenizers, or the spaces
/// before punctuation in decoded text.
pub const TOKENIZER: Keys = Keys {
    implemented: "model_max_length chat_template tokenizer_class added_tokens_decoder \
        additional_special_tokens do_lower_case strip_accents tokenize_chinese_chars \
        add_prefix_space unk_token cls_token sep_token pad_token mask_token bos_token eos_token",
    harmless: "_* *_version *_token *_file *name_or_path processor_class backend is_local \
        local_files_only from_slow use_fast fast_tokenizer init_inputs vocab_size extra_ids \
        extra_special_tokens model_specific_special_tokens legacy sp_model_kwargs \
        use_default_system_prompt errors trim_offsets do_basic_tokenize never_split keep_accents \
        clean_up_tokenization_spaces spaces_between_special_tokens max_len max_length stride \
        truncation truncation_strategy padding padding_side pad_to_multiple_of pad_token_type_id \
        model_input_names return_* response_schema response_template language task \
        predict_timestamps add_special_tokens is_split_into_words unsloth_* cache_dir revision \
        trust_remote_code device_map *dtype problem_type num_labels id2label label2id \
        max_seq_length ignore_mismatched_sizes tool_parser_type",
    limited: &[("truncation_side", "left right"), ("split_special_tokens", "false")],
};

pub fn check(files: &dyn ModelFiles, config: &JsonFile) -> Result<(), Unsupported> {
    let settings = JsonFile::read(files, "tokenizer_config")?;
    if !files.contains("tokenizer") {
        let classes = [&settings, config].map(|file| file.json["tokenizer_class"].as_str());
        let is_word_piece = match classes.into_iter().flatten().next() {
            Some(class) if !is_listed(WORD_PIECE_CLASSES, class) => {
                return Err(missing(&format!(", which its `tokenizer_class` `{class}` needs")));
            }
            Some(_) => true,
            None => {
                config.json["model_type"] == "bert" || config.json["model_type"] == "distilbert"
            }
        };
        if !is_word_piece || !files.contains("vocab.txt") {
            return Err(missing(""));
        }
        JsonFile::read(files, "added_tokens")?;
        JsonFile::read(files, "special_tokens_map")?.check(&[TOKENIZER])?;
    }
    settings.check(&[TOKENIZER])
}

fn missing(detail: &str) -> Unsupported {
    Unsupported(format!(
        "the model's `tokenizer.json` is missing{detail}; `save_pretrained` of a fast tokenizer in \
         Transformers writes it"
    ))
}
