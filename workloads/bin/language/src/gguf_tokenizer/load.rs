//! Reads the tokenizer, the chat template and the defaults for generation from the metadata.

use std::collections::HashMap;

use aho_corasick::{AhoCorasick, MatchKind};
use runtime::Failure;
use serde_json::{Map, Value, json};

use crate::gguf::{Gguf, Metadata, Strings};

use super::end_tokens;
use super::pre_tokenizer::PreTokenizer;
use super::{Algorithm, GgufTokenizer, MergeRanks, SPACE, SpacePrefix, TokenKind};

/// Phi-3's added tokens absorb the whitespace after them, except for these.
const PHI_3_PLAIN_TOKENS: [&str; 3] = ["<unk>", "<s>", "<|endoftext|>"];

/// The keys in `general.sampling`, and their names in `generation_config.json`.
const SAMPLING: [(&str, &str); 5] = [
    ("temp", "temperature"),
    ("top_k", "top_k"),
    ("top_p", "top_p"),
    ("min_p", "min_p"),
    ("penalty_repeat", "repetition_penalty"),
];

/// A tokenizer, and the settings that Transformers has in two files beside it.
pub struct TokenizerFiles {
    pub tokenizer: GgufTokenizer,
    pub tokenizer_config: Value,
    pub generation_config: Map<String, Value>,
}

#[derive(Clone, Copy, PartialEq)]
enum TokenizerModel {
    Bpe,
    CharacterBpe,
    SentencePiece,
}

impl TokenizerFiles {
    pub fn load(file: &mut Gguf) -> Result<Self, Failure> {
        const MODEL: &str = "tokenizer.ggml.model";
        let models = [
            ("gpt2", TokenizerModel::Bpe),
            ("llama", TokenizerModel::SentencePiece),
            ("gemma4", TokenizerModel::CharacterBpe),
        ];
        let metadata = &mut file.metadata;
        let model =
            metadata.take_choice(MODEL, &models)?.ok_or_else(|| Metadata::missing(MODEL))?;
        let names = metadata.take_strings("tokenizer.ggml.tokens")?;
        let mut tokenizer_config = json!({ "chat_template": chat_templates(metadata)? });
        let mut special = |key: &str, name: &str, default: Option<u32>| {
            let is_token = |id: &u32| names.get(*id as usize).is_some();
            let id = metadata.take_if(&format!("tokenizer.ggml.{key}_token_id"), is_token)?;
            let id =
                id.or(default.filter(|id| model == TokenizerModel::SentencePiece && is_token(id)));
            tokenizer_config[format!("{name}_token")] =
                json!(id.and_then(|id| names.get(id as usize)));
            Ok::<_, Failure>(id)
        };
        let bos_token = special("bos", "bos", Some(1))?;
        let ends = [
            special("eos", "eos", Some(2))?,
            special("eot", "eot", None)?,
            special("eom", "eom", None)?,
            special("fim_pad", "fim_pad", None)?,
            special("fim_rep", "fim_rep", None)?,
            special("fim_sep", "fim_sep", None)?,
        ];
        // A template can use these, but some files have an ID outside of the vocabulary for them.
        let _ = [special("unknown", "unk", Some(0)), special("padding", "pad", None)];
        let tokenizer = GgufTokenizer::load(file, model, &names, bos_token)?;
        let ends = ends.into_iter().flatten().chain(end_tokens::named(&names, &tokenizer.pieces));
        let generation_config = generation_config(&mut file.metadata, ends.collect())?;
        Ok(Self { tokenizer, tokenizer_config, generation_config })
    }
}

fn chat_templates(metadata: &mut Metadata) -> Result<Vec<Value>, Failure> {
    let mut templates = vec![];
    for (name, key) in [("default", ""), ("tool_use", ".tool_use")] {
        let template = metadata.take::<String>(&format!("tokenizer.chat_template{key}"))?;
        templates.extend(template.map(|template| json!({ "name": name, "template": template })));
    }
    Ok(templates)
}

fn generation_config(
    metadata: &mut Metadata,
    mut eos_tokens: Vec<u32>,
) -> Result<Map<String, Value>, Failure> {
    let mut settings = Map::new();
    for (key, name) in SAMPLING {
        if let Some(value) = metadata.take(&format!("general.sampling.{key}"))? {
            settings.insert(name.into(), value);
        }
    }
    settings.insert("do_sample".into(), settings.contains_key("temperature").into());
    let mut tokens =
        |key| metadata.take_numbers(key).map(|ids| ids.into_iter().map(|id| id as u32));
    eos_tokens.extend(tokens("tokenizer.ggml.eos_token_ids")?);
    settings.insert("eos_token_id".into(), eos_tokens.into());
    settings.insert("suppress_tokens".into(), tokens("tokenizer.ggml.suppress_tokens")?.collect());
    Ok(settings)
}

impl GgufTokenizer {
    fn load(
        file: &mut Gguf,
        model: TokenizerModel,
        names: &Strings,
        bos_token: Option<u32>,
    ) -> Result<Self, Failure> {
        let metadata = &mut file.metadata;
        let count = names.iter().len();
        if count == 0 {
            return Err(Metadata::missing("tokenizer.ggml.tokens"));
        }
        let kinds = per_token(metadata, "tokenizer.ggml.token_type", count, 1.0)?;
        let scores = per_token(metadata, "tokenizer.ggml.scores", count, 0.0)?;
        let merges = metadata.take_strings("tokenizer.ggml.merges")?;
        let pieces = names.iter().zip(kinds).map(|(name, kind)| model.piece(name, kind));
        let pieces: Vec<_> = pieces.collect();
        let of_kinds = |kinds: &'static [TokenKind]| {
            let all =
                (0..).zip(&pieces).filter(|(_, it)| kinds.contains(&it.1) && !it.0.is_empty());
            all.map(|(id, (bytes, _)): (u32, _)| (id, bytes))
        };
        let mut ids = HashMap::with_capacity(count);
        ids.extend(of_kinds(&[TokenKind::Normal]).map(|(id, bytes)| (bytes.clone(), id)));
        let added_ids: Vec<u32> =
            of_kinds(&[TokenKind::Control, TokenKind::UserDefined]).map(|(id, _)| id).collect();
        let name = |id: &u32| names.get(*id as usize).unwrap_or_default();
        let added = AhoCorasick::builder()
            .match_kind(MatchKind::LeftmostLongest)
            .build(added_ids.iter().map(name));
        let (algorithm, adds_bos) = match model {
            TokenizerModel::Bpe => {
                let pre_tokenizer = PreTokenizer::load(metadata)?;
                let adds_bos = pre_tokenizer.adds_bos_by_default;
                let ranks = merge_ranks(model, &merges, &ids)?;
                (Algorithm::Bpe { pre_tokenizer, ranks }, adds_bos)
            }
            TokenizerModel::CharacterBpe => {
                // Gemma 4 needs its BOS token, although early files say otherwise.
                metadata.take::<bool>("tokenizer.ggml.add_bos_token")?;
                metadata.take::<String>("tokenizer.ggml.pre")?;
                (Algorithm::CharacterBpe { ranks: merge_ranks(model, &merges, &ids)? }, true)
            }
            TokenizerModel::SentencePiece => {
                let strips = |id: &u32| {
                    file.architecture == "phi3" && !PHI_3_PLAIN_TOKENS.contains(&name(id))
                };
                let algorithm = Algorithm::SentencePiece {
                    ranks: scores.into_iter().map(score_rank).collect(),
                    space_prefix: space_prefix(metadata)?,
                    stripping_tokens: added_ids.iter().copied().filter(strips).collect(),
                };
                (algorithm, true)
            }
        };
        let adds_bos = metadata.take("tokenizer.ggml.add_bos_token")?.unwrap_or(adds_bos);
        let missing_bos = || Metadata::missing("tokenizer.ggml.bos_token_id");
        Ok(Self {
            ids,
            added: added
                .map_err(|error| damaged(&format!("has too many added tokens: {error}")))?,
            added_ids,
            byte_tokens: of_kinds(&[TokenKind::Byte]).map(|(id, it)| (it[0], id)).collect(),
            algorithm,
            is_nfc: metadata.take("tokenizer.ggml.normalizer.nfc")?.unwrap_or_default(),
            bos_token: adds_bos.then(|| bos_token.ok_or_else(missing_bos)).transpose()?,
            pieces,
        })
    }
}

impl TokenizerModel {
    /// Returns the bytes and the kind of a token, from its name and the number of its type.
    fn piece(self, name: &str, kind: f64) -> (Box<[u8]>, TokenKind) {
        let byte = || u8::from_str_radix(name.strip_prefix("<0x")?.strip_suffix('>')?, 16).ok();
        let (bytes, kind) = match (kind as i64, self) {
            _ if end_tokens::ALWAYS_CONTROL.contains(&name) => (name.into(), TokenKind::Control),
            (1, Self::CharacterBpe) if byte().is_some() => {
                (byte().into_iter().collect(), TokenKind::Byte)
            }
            (1, _) => {
                let mut bytes = Vec::with_capacity(name.len());
                self.push_bytes(name, &mut bytes);
                (bytes, TokenKind::Normal)
            }
            (2 | 3, _) => (name.into(), TokenKind::Control),
            (4, _) => (name.into(), TokenKind::UserDefined),
            (6, _) => (byte().into_iter().collect(), TokenKind::Byte),
            _ => (vec![], TokenKind::Unused),
        };
        (bytes.into(), kind)
    }

    /// Appends the bytes for which the name of a normal token stands.
    fn push_bytes(self, name: &str, bytes: &mut Vec<u8>) {
        for character in name.chars() {
            match self {
                Self::Bpe => unescape(character, bytes),
                _ if character == SPACE => bytes.push(b' '),
                _ => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
    }
}

/// Appends the byte of a character in GPT-2's alphabet, which has the bytes that are not printable
/// from U+0100 on. Any other character stands for itself.
fn unescape(character: char, bytes: &mut Vec<u8>) {
    match u32::from(character) {
        code @ ..0x100 => bytes.push(code as u8),
        code @ 0x100..=0x120 => bytes.push((code - 0x100) as u8),
        code @ 0x121..=0x142 => bytes.push((code - 0x121 + 0x7f) as u8),
        0x143 => bytes.push(0xad),
        _ => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
    }
}

/// Takes an array with a number for each token.
fn per_token(
    metadata: &mut Metadata,
    key: &str,
    count: usize,
    default: f64,
) -> Result<Vec<f64>, Failure> {
    match metadata.take_numbers(key)? {
        numbers if numbers.is_empty() => Ok(vec![default; count]),
        numbers if numbers.len() == count => Ok(numbers),
        numbers => Err(damaged(&format!("has {count} tokens, but {} in `{key}`", numbers.len()))),
    }
}

fn merge_ranks(
    model: TokenizerModel,
    merges: &Strings,
    ids: &HashMap<Box<[u8]>, u32>,
) -> Result<MergeRanks, Failure> {
    let (mut ranks, mut both) = (HashMap::with_capacity(merges.iter().len()), vec![]);
    for (rank, merge) in (0..).zip(merges.iter()) {
        let invalid = || damaged(&format!("has the invalid merge `{merge:.64}`"));
        let (left, right) = merge.split_once(' ').ok_or_else(invalid)?;
        both.clear();
        model.push_bytes(left, &mut both);
        let left_bytes = both.len() as u32;
        model.push_bytes(right, &mut both);
        // The result can be an added token, which no word contains.
        if let Some(id) = ids.get(&both[..]) {
            ranks.entry((*id, left_bytes)).or_insert(rank);
        }
    }
    match ranks.is_empty() {
        true => Err(Metadata::missing("tokenizer.ggml.merges")),
        false => Ok(ranks),
    }
}

/// Returns a number that falls as the score rises.
fn score_rank(score: f64) -> u32 {
    let bits = (score as f32 + 0.0).to_bits();
    if bits >> 31 == 1 { bits } else { !bits ^ (1 << 31) }
}

fn space_prefix(metadata: &mut Metadata) -> Result<SpacePrefix, Failure> {
    // SentencePiece does not split a text into words.
    metadata.take::<String>("tokenizer.ggml.pre")?;
    let schemes = [
        ("never", SpacePrefix::Never),
        ("first", SpacePrefix::First),
        ("always", SpacePrefix::Always),
    ];
    let scheme = metadata.take_choice("tokenizer.ggml.metaspace.prepend_scheme", &schemes)?;
    Ok(match metadata.take("tokenizer.ggml.add_space_prefix")? {
        Some(false) => SpacePrefix::Never,
        _ => scheme.unwrap_or(SpacePrefix::Always),
    })
}

fn damaged(reason: &str) -> Failure {
    Failure::Input(format!("the model's tokenizer {reason}; convert the model again"))
}
