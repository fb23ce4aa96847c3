//! Tokenization by `tokenizer.json`, with truncation or sliding windows for long texts.

mod settings;

use std::path::Path;

use runtime::Failure;
use tokenizers::{
    Encoding, PostProcessor as _, TruncationDirection, TruncationParams, TruncationStrategy,
    truncate_encodings,
};

use crate::assets;

/// The start of the message of [`check_ids`]: a fault of the assets, and not of one input.
pub const VOCABULARY_MISMATCH: &str = "the tokenizer does not match the model";

/// A larger maximum length means "unlimited". Transformers writes 1e30.
const UNLIMITED_LENGTH: f64 = 1e6;

/// Usual names of the padding token.
const PAD_TOKENS: [&str; 3] = ["[PAD]", "<pad>", "<|endoftext|>"];

/// A tokenizer that neither pads nor truncates unless a method says so.
#[derive(Debug)]
pub struct Tokenizer {
    inner: tokenizers::Tokenizer,
    pub pad_id: u32,
    /// The truncation settings that were saved in `tokenizer.json`.
    saved_truncation: Option<TruncationParams>,
    truncation_side: TruncationDirection,
}

/// Whether the post-processor adds tokens such as BOS, `[CLS]` and `[SEP]`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum AddSpecialTokens {
    Yes,
    No,
}

/// The way in which a long text is split into windows.
#[derive(Clone, Copy, Debug)]
pub struct WindowOptions {
    /// Maximum number of tokens in a window, including special tokens.
    pub max_length: usize,
    /// Overlap of consecutive windows. With 0, the text is truncated to its first window.
    pub stride: usize,
    /// Whether every window has the whole first text of a pair.
    pub only_second: bool,
}

/// The tokens of one forward pass.
#[derive(Debug)]
pub struct Window {
    pub tokens: Vec<u32>,
    pub type_ids: Vec<u32>,
    /// `None` for special tokens.
    pub spans: Vec<Option<TokenSpan>>,
}

/// The origin of a token, with character offsets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TokenSpan {
    /// 0 for the first text of a pair, and 1 for the second.
    pub sequence: usize,
    pub word: u32,
    pub start: usize,
    pub end: usize,
}

impl Tokenizer {
    /// Loads `tokenizer.json`, or else the `vocab.txt` of a BERT model.
    pub fn load(assets: &Path) -> Result<Self, Failure> {
        let json = match assets::json_bytes(assets, "tokenizer") {
            None => settings::word_piece_json(assets)?,
            json => json,
        };
        let json = json.ok_or_else(|| {
            Failure::usage("the model's `tokenizer.json` is missing; pass it as an asset")
        })?;
        Self::parse(&json, assets).map_err(Failure::Input)
    }

    /// Parses `tokenizer.json`, and applies the settings among the assets. The error is a complete
    /// message.
    pub fn parse(json: &[u8], assets: &Path) -> Result<Self, String> {
        let invalid = |error| format!("the model's `tokenizer.json` is invalid: {error}");
        let text = hf_settings::encoding::decode(json);
        let json = text.as_deref().map_or(json, str::as_bytes);
        let mut inner = tokenizers::Tokenizer::from_bytes(json).map_err(invalid)?;
        let config = assets::json(assets, "tokenizer_config").map_err(|it| it.to_string())?;
        settings::apply(&mut inner, &config).map_err(invalid)?;
        let by_name = || PAD_TOKENS.iter().find_map(|name| inner.token_to_id(name));
        let pad_id = inner.get_padding().map(|padding| padding.pad_id).or_else(by_name);
        let saved_truncation = inner.get_truncation().cloned();
        inner.with_padding(None).with_truncation(None).map_err(invalid)?;
        let saved_side = saved_truncation.as_ref().map(|truncation| truncation.direction);
        let truncation_side = settings::truncation_side(&config).or(saved_side).unwrap_or_default();
        Ok(Self { inner, pad_id: pad_id.unwrap_or_default(), saved_truncation, truncation_side })
    }

    /// Returns the truncation length in `tokenizer.json`, which is often left over from training.
    pub fn saved_max_length(&self) -> Option<usize> {
        self.saved_truncation.as_ref().map(|truncation| truncation.max_length)
    }

    /// Returns the number of special tokens that are added to one text, or to a pair.
    pub fn special_token_count(&self, is_pair: bool) -> usize {
        self.inner.get_post_processor().map_or(0, |processor| processor.added_tokens(is_pair))
    }

    pub fn encode(&self, text: &str, special: AddSpecialTokens) -> Result<Vec<u32>, Failure> {
        let encoding = self.inner.encode_fast(text, special == AddSpecialTokens::Yes);
        Ok(encoding.map_err(cannot_tokenize)?.get_ids().to_vec())
    }

    /// Returns the number of tokens that `prefix` takes at the start of a longer text.
    pub fn prefix_length(&self, prefix: &str) -> Result<usize, Failure> {
        let encoding = self.inner.encode_fast(prefix.trim(), true).map_err(cannot_tokenize)?;
        let has_end_token = encoding.get_special_tokens_mask().last() == Some(&1);
        Ok(encoding.len() - usize::from(has_end_token))
    }

    /// Encodes a text or a pair with special tokens, truncated to `max_length`.
    pub fn encode_truncated(
        &self,
        text: &str,
        pair: Option<&str>,
        max_length: usize,
    ) -> Result<Window, Failure> {
        let encode = |text| self.inner.encode_char_offsets(text, false).map_err(cannot_tokenize);
        let (mut first, mut second) = (encode(text)?, pair.map(encode).transpose()?);
        if let Some(second) = &mut second {
            second.set_type_ids(vec![1; second.len()]);
        }
        let special = self.special_token_count(pair.is_some());
        let length = first.len() + second.as_ref().map_or(0, Encoding::len) + special;
        if length > max_length {
            note_truncation(length, max_length);
            let saved = self.saved_truncation.clone().unwrap_or_default();
            let max_length = max_length.saturating_sub(special);
            let direction = self.truncation_side;
            let truncation = TruncationParams { max_length, stride: 0, direction, ..saved };
            (first, second) =
                truncate_encodings(first, second, &truncation).map_err(cannot_tokenize)?;
        }
        Ok(Window::from(&self.inner.post_process(first, second, true).map_err(cannot_tokenize)?))
    }

    /// Encodes a text or a pair as overlapping windows, with character offsets.
    pub fn encode_windows(
        &self,
        text: &str,
        pair: Option<&str>,
        options: WindowOptions,
    ) -> Result<Vec<Window>, Failure> {
        // The library's own truncation would drop all windows but the first.
        let encode = |text| self.inner.encode_char_offsets(text, false).map_err(cannot_tokenize);
        let (first, second) = (encode(text)?, pair.map(encode).transpose()?);
        let special = self.special_token_count(pair.is_some());
        let length = first.len() + second.as_ref().map_or(0, Encoding::len) + special;
        let max_length = options.max_length - special;
        let (strategy, capacity) = match options.only_second {
            true => (TruncationStrategy::OnlySecond, max_length.saturating_sub(first.len())),
            false => (TruncationStrategy::LongestFirst, max_length),
        };
        let stride = options.stride.min(capacity / 2);
        let is_truncated = options.stride == 0;
        let direction =
            if is_truncated { self.truncation_side } else { TruncationDirection::Right };
        let truncation = TruncationParams { max_length, strategy, stride, direction };
        let (first, second) =
            truncate_encodings(first, second, &truncation).map_err(cannot_tokenize)?;
        let first = self.inner.post_process(first, second, true).map_err(cannot_tokenize)?;
        let mut overflowing = &first.get_overflowing()[..];
        if is_truncated && !overflowing.is_empty() {
            note_truncation(length, options.max_length);
            overflowing = &[];
        }
        Ok(std::iter::once(&first).chain(overflowing).map(Window::from).collect())
    }

    /// Decodes tokens, and skips the special ones.
    pub fn decode(&self, tokens: &[u32]) -> Result<String, Failure> {
        let text = self.inner.decode(tokens, true);
        text.map_err(|error| Failure::Input(format!("cannot decode the tokens: {error}")))
    }

    /// Decodes tokens up to the last complete character.
    pub fn decode_complete(&self, tokens: &[u32]) -> Result<String, Failure> {
        let mut text = self.decode(tokens)?;
        text.truncate(text.trim_end_matches(char::REPLACEMENT_CHARACTER).len());
        Ok(text)
    }

    pub fn id_to_token(&self, id: u32) -> Option<String> {
        self.inner.id_to_token(id)
    }

    pub fn token_to_id(&self, token: &str) -> Option<u32> {
        self.inner.token_to_id(token)
    }
}

impl From<&Encoding> for Window {
    fn from(encoding: &Encoding) -> Self {
        let (words, offsets) = (encoding.get_word_ids(), encoding.get_offsets());
        let sequences = encoding.get_sequence_ids();
        let span = |at: usize| {
            let (start, end) = offsets[at];
            Some(TokenSpan { sequence: sequences[at]?, word: words[at]?, start, end })
        };
        Self {
            tokens: encoding.get_ids().to_vec(),
            type_ids: encoding.get_type_ids().to_vec(),
            spans: (0..encoding.len()).map(span).collect(),
        }
    }
}

/// Returns the maximum sequence length in the model's files; `usize::MAX` stands for "unlimited".
pub fn configured_max_length(assets: &Path) -> Result<Option<usize>, Failure> {
    let length = |name, key| {
        assets::json(assets, name).map(|file| file[key].as_f64().filter(|max| *max >= 1.0))
    };
    let length = length("sentence_bert_config", "max_seq_length")?
        .or(length("tokenizer_config", "model_max_length")?);
    Ok(length.map(|length| if length < UNLIMITED_LENGTH { length as usize } else { usize::MAX }))
}

/// Checks that the model has an embedding for each token.
pub fn check_ids(tokens: &[u32], vocab_size: usize) -> Result<(), Failure> {
    match tokens.iter().find(|token| **token as usize >= vocab_size) {
        Some(token) => Err(Failure::Input(format!(
            "{VOCABULARY_MISMATCH}: it returns the token ID {token}, but `vocab_size` is \
             {vocab_size}; take both from the same model"
        ))),
        None => Ok(()),
    }
}

fn note_truncation(length: usize, max_length: usize) {
    eprintln!("note: the text has {length} tokens, and is truncated to the model's {max_length}");
}

fn cannot_tokenize(error: tokenizers::Error) -> Failure {
    Failure::Input(format!("cannot tokenize the text: {error}"))
}
