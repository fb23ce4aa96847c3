//! BERT in GGUF: the hyperparameters, the tensor names and the WordPiece vocabulary.

use std::path::Path;

use hf_model::tokenizer::Tokenizer;
use runtime::Failure;
use serde_json::{Map, Value, json};

use crate::gguf::{Gguf, Metadata, Strings};
use crate::math::Activation;
use crate::weights::Weights;

use super::Bert;
use super::architectures::{self, Hyperparameters, TensorNames};

const NAMES: TensorNames = TensorNames {
    word_embeddings: "token_embd",
    position_embeddings: "position_embd",
    type_embeddings: "token_types",
    embedding_norm: "token_embd_norm",
    layers: "blk",
    qkv: ["attn_q", "attn_k", "attn_v"],
    o_proj: "attn_output",
    attention_norm: "attn_output_norm",
    up_proj: "ffn_up",
    down_proj: "ffn_down",
    ffn_norm: "layer_output_norm",
};

/// These bound each matrix to 1 GiB. It is allocated before the shape of its tensor is checked.
const DIM_MAX: usize = 1 << 13;
const ROWS_MAX: usize = 1 << 17;
const MATRIX_WEIGHTS_MAX: usize = 1 << 30;

/// The mark of a token that begins a word. WordPiece marks the others instead.
const WORD_START: char = '▁';

/// The value of `tokenizer.ggml.token_type` for a token such as `[MASK]`.
const CONTROL: f64 = 3.0;

/// Takes the model and its tokenizer from a file of the architecture `bert`.
pub fn load(assets: &Path, file: &mut Gguf) -> Result<(Bert, Tokenizer), Failure> {
    let metadata = &mut file.metadata;
    metadata.take_choice("tokenizer.ggml.model", &[("bert", ())])?;
    let tokens = metadata.take_strings("tokenizer.ggml.tokens")?;
    let tokenizer = tokenizer_json(metadata, &tokens)?.to_string();
    let tokenizer = Tokenizer::parse(tokenizer.as_bytes(), assets).map_err(Failure::Input)?;
    let hyperparameters = hyperparameters(metadata, tokens.iter().len())?;
    let weights = Weights::of_gguf(std::mem::take(&mut file.tensors))?;
    let bert = architectures::build(&weights, &hyperparameters, &NAMES, "")?;
    file.tensors = weights.unused();
    Ok((bert, tokenizer))
}

fn hyperparameters(metadata: &mut Metadata, vocab_size: usize) -> Result<Hyperparameters, Failure> {
    const EPSILON: &str = "bert.attention.layer_norm_epsilon";
    let mut count = |key: &str, max: usize| {
        let count = metadata.take_if(key, |count| (1..=max).contains(count))?;
        count.ok_or_else(|| Metadata::missing(key))
    };
    let dim = count("bert.embedding_length", DIM_MAX.min(MATRIX_WEIGHTS_MAX / vocab_size))?;
    let heads = count("bert.attention.head_count", dim)?;
    let hyperparameters = Hyperparameters {
        dim,
        heads,
        layers: count("bert.block_count", ROWS_MAX)?,
        ffn_dim: count("bert.feed_forward_length", ROWS_MAX)?,
        positions: count("bert.context_length", ROWS_MAX)?,
        vocab_size,
        epsilon: metadata.take(EPSILON)?.ok_or_else(|| Metadata::missing(EPSILON))?,
        // GGUF does not store it. llama.cpp approximates this function.
        activation: Activation::Gelu,
        position_offset: 0,
    };
    metadata.take::<usize>("tokenizer.ggml.token_type_count")?;
    metadata.take_if("bert.attention.causal", |is_causal: &bool| !is_causal)?;
    metadata.take_if("bert.attention.head_count_kv", |count: &usize| *count == heads)?;
    for key in ["bert.attention.key_length", "bert.attention.value_length"] {
        metadata.take_if(key, |length: &usize| *length == dim / heads)?;
    }
    // A classifier also has tensors, which are refused.
    metadata.take_strings("bert.classifier.output_labels")?;
    Ok(hyperparameters)
}

/// Returns the `tokenizer.json` from which the converter has made the tokens.
fn tokenizer_json(metadata: &mut Metadata, tokens: &Strings) -> Result<Value, Failure> {
    // Earlier converters wrote `cls_token_id`. The defaults are those of llama.cpp.
    let cls = metadata.take("tokenizer.ggml.cls_token_id")?.unwrap_or(101);
    let mut id = |name: &str, default: usize| {
        let key = format!("tokenizer.ggml.{name}_token_id");
        let id = metadata.take_if(&key, |id| tokens.get(*id).is_some())?.unwrap_or(default);
        tokens.get(id).map(|_| id).ok_or_else(|| Metadata::missing(&key))
    };
    let [cls, sep, unknown] = [id("bos", cls)?, id("seperator", 102)?, id("unknown", 100)?];
    let kinds = metadata.take_numbers("tokenizer.ggml.token_type")?;
    let is_special = |id| [cls, sep, unknown].contains(&id) || kinds.get(id) == Some(&CONTROL);
    let name = |(id, token): (usize, &str)| match token.strip_prefix(WORD_START) {
        _ if is_special(id) => token.to_string(),
        Some(word) => word.to_string(),
        None => format!("##{token}"),
    };
    let names: Vec<String> = tokens.iter().enumerate().map(name).collect();
    let added_token = |id: usize| {
        json!({
            "id": id, "content": names[id], "special": true, "normalized": false,
            "single_word": false, "lstrip": false, "rstrip": false,
        })
    };
    let added: Vec<Value> =
        (0..names.len()).filter(|id| is_special(*id)).map(added_token).collect();
    let vocab: Map<String, Value> = names.iter().cloned().zip((0_u32..).map(Value::from)).collect();
    // In llama.cpp, these do not affect WordPiece: each text is between `[CLS]` and `[SEP]`.
    metadata.take::<String>("tokenizer.ggml.pre")?;
    metadata.take::<String>("tokenizer.chat_template")?;
    for token in ["bos", "eos", "sep"] {
        metadata.take::<bool>(&format!("tokenizer.ggml.add_{token}_token"))?;
    }
    Ok(json!({
        "version": "1.0",
        "added_tokens": added,
        "normalizer": {
            "type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true,
            "lowercase": metadata.take("tokenizer.ggml.normalizer.lowercase")?.unwrap_or(true),
            "strip_accents": metadata.take::<bool>("tokenizer.ggml.normalizer.strip_accents")?,
        },
        "pre_tokenizer": { "type": "BertPreTokenizer" },
        "post_processor": {
            "type": "BertProcessing", "sep": [names[sep], sep], "cls": [names[cls], cls],
        },
        "model": {
            "type": "WordPiece", "unk_token": names[unknown], "continuing_subword_prefix": "##",
            "max_input_chars_per_word": 100, "vocab": vocab,
        },
    }))
}
