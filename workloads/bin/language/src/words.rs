//! Texts as tokens, and back, by the files of a hub.

use std::path::Path;

use serde_json::{Map, Value, json};
use tokenizers::{
    Encoding, PostProcessor as _, Tokenizer, TruncationDirection, TruncationParams,
    TruncationStrategy, truncate_encodings,
};

use crate::config;
use crate::failure::Failure;

/// Stands for bytes that are no whole character yet.
const INCOMPLETE: char = char::REPLACEMENT_CHARACTER;

#[derive(Debug)]
pub struct Words {
    tokenizer: Tokenizer,
    pub limit: Limit,
}

/// How a long text is split.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limit {
    /// Most tokens of a part.
    pub tokens: usize,
    /// Tokens that two parts share. If there are none, only the first part counts.
    pub shared: usize,
    /// Whether each part has the whole first text of two.
    pub keeps_first: bool,
}

/// Tokens that a model reads at once.
#[derive(Debug)]
pub struct Part {
    pub tokens: Vec<u32>,
    /// For each token, the text to which it belongs, as the model was trained.
    pub texts: Vec<u32>,
    /// `None` for tokens that are marks.
    pub places: Vec<Option<Place>>,
}

/// Place of a token, in characters of its text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Place {
    /// 0 for the first of two texts.
    pub text: usize,
    pub word: u32,
    pub start: usize,
    pub end: usize,
}

impl Words {
    pub fn read(assets: &Path) -> Result<Self, Failure> {
        let names = ["tokenizer.json", "tokenizer"];
        let bytes = names.iter().find_map(|name| std::fs::read(assets.join(name)).ok());
        let bytes = bytes.or_else(|| word_pieces(assets)).ok_or_else(|| {
            Failure::Request("the model's `tokenizer.json` is missing; name it as an asset".into())
        })?;
        let mut tokenizer = Tokenizer::from_bytes(bytes).map_err(|error| {
            Failure::Model(format!("the model's `tokenizer.json` cannot be used: {error}"))
        })?;
        // These are for batches of texts.
        tokenizer.with_padding(None);
        let _ = tokenizer.with_truncation(None);
        Ok(Self { tokenizer, limit: Limit::default() })
    }

    /// Splits long texts from here on.
    pub fn limited(self, limit: Limit) -> Result<Self, Failure> {
        if limit.tokens <= self.marks(true) {
            return Err(Failure::Model(format!("{} tokens are too few for a text", limit.tokens)));
        }
        Ok(Self { limit, ..self })
    }

    /// Returns the number of tokens with which the model marks a text, or a pair.
    fn marks(&self, is_pair: bool) -> usize {
        self.tokenizer.get_post_processor().map_or(0, |marks| marks.added_tokens(is_pair))
    }

    /// Returns the tokens of a text, or of two, in parts.
    pub fn parts(&self, text: &str, other: Option<&str>) -> Result<Vec<Part>, Failure> {
        // The library splits a text by itself, but then it leaves all parts out but the first.
        let whole = |text| self.tokenizer.encode_char_offsets(text, false).map_err(unsplit);
        let (first, second) = (whole(text)?, other.map(whole).transpose()?);
        let max_length = self.limit.tokens - self.marks(other.is_some());
        let count = first.len() + second.as_ref().map_or(0, Encoding::len);
        let (strategy, room) = match self.limit.keeps_first {
            true => (TruncationStrategy::OnlySecond, max_length.saturating_sub(first.len())),
            false => (TruncationStrategy::LongestFirst, max_length),
        };
        let stride = self.limit.shared.min(room / 2);
        let direction = TruncationDirection::Right;
        let limit = TruncationParams { direction, max_length, strategy, stride };
        let (first, second) = truncate_encodings(first, second, &limit).map_err(unsplit)?;
        let first = self.tokenizer.post_process(first, second, true).map_err(unsplit)?;
        let others = match self.limit.shared {
            0 => &[],
            _ => &first.get_overflowing()[..],
        };
        if others.len() < first.get_overflowing().len() {
            eprintln!(
                "note: the text has {count} tokens, and the model reads the first {max_length}"
            );
        }
        Ok(std::iter::once(&first).chain(others).map(Part::of).collect())
    }

    /// Returns the tokens of a text, in one part.
    pub fn tokens(&self, text: &str, ends: Ends) -> Result<Vec<u32>, Failure> {
        let tokens = self.tokenizer.encode_fast(text, ends == Ends::Marked);
        Ok(tokens.map_err(unsplit)?.get_ids().to_vec())
    }

    /// Returns the text of tokens, without those that are marks.
    pub fn text(&self, tokens: &[u32]) -> Result<String, Failure> {
        self.tokenizer
            .decode(tokens, true)
            .map_err(|error| Failure::Model(format!("the tokens have no text: {error}")))
    }

    /// Returns the text of tokens up to the last whole character.
    pub fn whole_text(&self, tokens: &[u32]) -> Result<String, Failure> {
        let mut text = self.text(tokens)?;
        text.truncate(text.trim_end_matches(INCOMPLETE).len());
        Ok(text)
    }

    pub fn name(&self, token: u32) -> Option<String> {
        self.tokenizer.id_to_token(token)
    }

    pub fn token(&self, name: &str) -> Option<u32> {
        self.tokenizer.token_to_id(name)
    }
}

/// Checks that a model has a vector for each token.
pub fn check(tokens: &[u32], vocabulary: usize) -> Result<(), Failure> {
    match tokens.iter().find(|token| **token as usize >= vocabulary) {
        Some(token) => Err(Failure::Model(format!(
            "`tokenizer.json` has the token {token}, and the model only {vocabulary}; take both \
             from the same model"
        ))),
        None => Ok(()),
    }
}

fn unsplit(error: tokenizers::Error) -> Failure {
    Failure::Slice(format!("the text cannot be split into tokens: {error}"))
}

/// Whether a text has the tokens with which a model marks its ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Ends {
    Marked,
    Plain,
}

impl Part {
    fn of(encoded: &Encoding) -> Self {
        let (words, offsets) = (encoded.get_word_ids(), encoded.get_offsets());
        let texts = encoded.get_sequence_ids();
        let place = |at: usize| {
            let (start, end) = offsets[at];
            Some(Place { text: texts[at]?, word: words[at]?, start, end })
        };
        Self {
            tokens: encoded.get_ids().to_vec(),
            texts: encoded.get_type_ids().to_vec(),
            places: (0..encoded.len()).map(place).collect(),
        }
    }
}

/// Returns the `tokenizer.json` that Transformers would make from the `vocab.txt` of an older model.
fn word_pieces(assets: &Path) -> Option<Vec<u8>> {
    let vocabulary = std::fs::read_to_string(assets.join("vocab.txt")).ok()?;
    let words: Map<String, Value> =
        vocabulary.lines().zip(0..).map(|(word, id): (_, u32)| (word.into(), id.into())).collect();
    let settings = config::json(assets, "tokenizer_config");
    let is_lowercase = settings["do_lower_case"] != false;
    let marks = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"];
    let mark = |content: &&str| {
        let id = words.get(*content)?;
        Some(json!({
            "id": id, "content": content, "special": true, "single_word": false,
            "lstrip": false, "rstrip": false, "normalized": false,
        }))
    };
    let tokenizer = json!({
        "version": "1.0",
        "added_tokens": marks.iter().filter_map(mark).collect::<Vec<_>>(),
        "normalizer": {
            "type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true,
            "strip_accents": null, "lowercase": is_lowercase,
        },
        "pre_tokenizer": { "type": "BertPreTokenizer" },
        "post_processor": {
            "type": "BertProcessing",
            "sep": ["[SEP]", words.get("[SEP]")?], "cls": ["[CLS]", words.get("[CLS]")?],
        },
        "decoder": { "type": "WordPiece", "prefix": "##", "cleanup": true },
        "model": {
            "type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##",
            "max_input_chars_per_word": 100, "vocab": words,
        },
    });
    Some(tokenizer.to_string().into_bytes())
}
