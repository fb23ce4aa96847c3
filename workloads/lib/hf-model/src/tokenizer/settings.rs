//! The files from which Transformers builds or adjusts a tokenizer: `vocab.txt`,
//! `tokenizer_config.json`, `special_tokens_map.json` and `added_tokens.json`.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use runtime::Failure;
use serde_json::{Map, Value, json};
use tokenizers::{
    AddedToken, NormalizerWrapper, PreTokenizerWrapper, Tokenizer, TruncationDirection,
};

use crate::assets;

/// The special tokens of BERT: the key, and the default.
const SPECIAL_TOKENS: [(&str, &str); 5] = [
    ("unk_token", "[UNK]"),
    ("cls_token", "[CLS]"),
    ("sep_token", "[SEP]"),
    ("pad_token", "[PAD]"),
    ("mask_token", "[MASK]"),
];

/// Returns the `tokenizer.json` that Transformers builds from a WordPiece `vocab.txt`.
pub fn word_piece_json(assets: &Path) -> Result<Option<Vec<u8>>, Failure> {
    let Some(lines) = assets::text(assets, "vocab.txt")? else { return Ok(None) };
    let vocab: Map<String, Value> =
        lines.lines().zip(0u32..).map(|(token, id)| (token.into(), id.into())).collect();
    let files =
        [assets::json(assets, "special_tokens_map")?, assets::json(assets, "tokenizer_config")?];
    let special = SPECIAL_TOKENS
        .map(|(key, default)| files.iter().find_map(|file| content(&file[key])).unwrap_or(default));
    let [unknown, cls, sep, ..] = special;
    let (Some(cls_id), Some(sep_id)) = (vocab.get(cls), vocab.get(sep)) else { return Ok(None) };
    let more = files.iter().filter_map(|file| file["additional_special_tokens"].as_array());
    let special: Vec<&str> =
        special.into_iter().chain(more.flatten().filter_map(content)).collect();
    let added = assets::json(assets, "added_tokens")?;
    let added = added.as_object().into_iter().flatten().map(|(token, id)| (&**token, id));
    let known = special.iter().filter_map(|token| Some((*token, vocab.get(*token)?)));
    let added_token = |(token, id): (&str, &Value)| {
        let is_special = special.contains(&token);
        let entry = json!({
            "id": id, "content": token, "special": is_special, "normalized": !is_special,
            "single_word": false, "lstrip": false, "rstrip": false,
        });
        (id.as_u64(), entry)
    };
    let by_id: BTreeMap<_, _> = known.chain(added).map(added_token).collect();
    let tokenizer = json!({
        "version": "1.0",
        "added_tokens": by_id.into_values().collect::<Vec<_>>(),
        "normalizer": {
            "type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true,
            "strip_accents": null, "lowercase": true,
        },
        "pre_tokenizer": { "type": "BertPreTokenizer" },
        "post_processor": {
            "type": "BertProcessing", "sep": [sep, sep_id], "cls": [cls, cls_id],
        },
        "decoder": { "type": "WordPiece", "prefix": "##", "cleanup": true },
        "model": {
            "type": "WordPiece", "unk_token": unknown, "continuing_subword_prefix": "##",
            "max_input_chars_per_word": 100, "vocab": vocab,
        },
    });
    Ok(Some(tokenizer.to_string().into_bytes()))
}

/// Applies `tokenizer_config.json`, which takes precedence over `tokenizer.json`.
pub fn apply(tokenizer: &mut Tokenizer, config: &Value) -> tokenizers::Result<()> {
    let flag = |key: &str| config[key].as_bool();
    // The generic classes take `tokenizer.json` as it is.
    let class = config["tokenizer_class"].as_str().unwrap_or_default();
    if let Some(NormalizerWrapper::BertNormalizer(mut bert)) = tokenizer.get_normalizer().cloned()
        && !["PreTrainedTokenizerFast", "TokenizersBackend"].contains(&class)
    {
        bert.lowercase = flag("do_lower_case").unwrap_or(bert.lowercase);
        bert.strip_accents = flag("strip_accents").or(bert.strip_accents);
        bert.handle_chinese_chars =
            flag("tokenize_chinese_chars").unwrap_or(bert.handle_chinese_chars);
        tokenizer.with_normalizer(Some(bert))?;
    }
    if let Some(PreTokenizerWrapper::ByteLevel(bytes)) = tokenizer.get_pre_tokenizer().cloned()
        && let Some(has_space) = flag("add_prefix_space")
    {
        tokenizer.with_pre_tokenizer(Some(bytes.add_prefix_space(has_space)));
    }
    let known = tokenizer.get_added_tokens_decoder().into_values().map(|token| token.content);
    let known: HashSet<String> = known.collect();
    let listed = config["added_tokens_decoder"].as_object().into_iter().flatten();
    let new = listed.filter_map(|(id, entry)| {
        let text = content(entry).filter(|text| !known.contains(*text))?;
        let token = AddedToken::from(text, entry["special"] == true)
            .normalized(entry["normalized"] == true)
            .single_word(entry["single_word"] == true)
            .lstrip(entry["lstrip"] == true)
            .rstrip(entry["rstrip"] == true);
        Some((id.parse::<u32>().ok()?, token))
    });
    let by_id: BTreeMap<_, _> = new.collect();
    if !by_id.is_empty() {
        tokenizer.add_tokens(by_id.into_values())?;
    }
    Ok(())
}

pub fn truncation_side(config: &Value) -> Option<TruncationDirection> {
    let side = config["truncation_side"].as_str()?;
    Some(if side == "left" { TruncationDirection::Left } else { TruncationDirection::Right })
}

/// Returns the text of a token, which is a string or an `AddedToken` object.
fn content(token: &Value) -> Option<&str> {
    token.as_str().or_else(|| token["content"].as_str())
}
