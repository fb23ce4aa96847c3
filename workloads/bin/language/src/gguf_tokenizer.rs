//! The tokenizer in a GGUF file: byte-level BPE or SentencePiece, with the tokens of llama.cpp.
//!
//! Both split a text at its added tokens, and merge adjacent symbols of the rest. BPE first splits
//! that into words. The vocabulary is held as plain bytes, without either's escapes.

mod pre_tokenizer;
mod merge;
mod end_tokens;
mod load;

use std::borrow::Cow;
use std::collections::HashMap;

use aho_corasick::AhoCorasick;
use hf_model::tokenizer::AddSpecialTokens;
use tokenizers::NormalizedString;

pub use load::TokenizerFiles;
use merge::merge;
use pre_tokenizer::PreTokenizer;

/// SentencePiece's escape for a space.
const SPACE: char = '▁';

#[derive(Debug)]
pub struct GgufTokenizer {
    /// The bytes and the kind of each token.
    pieces: Vec<(Box<[u8]>, TokenKind)>,
    /// The normal tokens, by their bytes.
    ids: HashMap<Box<[u8]>, u32>,
    /// Finds the added tokens, whose IDs are in `added_ids`.
    added: AhoCorasick,
    added_ids: Vec<u32>,
    /// The fallback for a character without a token.
    byte_tokens: HashMap<u8, u32>,
    algorithm: Algorithm,
    is_nfc: bool,
    /// The token that starts each text.
    bos_token: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum TokenKind {
    Normal,
    /// An added token that decoding skips.
    Control,
    /// An added token that is text.
    UserDefined,
    Unused,
    /// SentencePiece's fallback for a character without a token.
    Byte,
}

/// The rank of each merge, by its result and the length of its left part.
type MergeRanks = HashMap<(u32, u32), u32>;

#[derive(Debug)]
enum Algorithm {
    Bpe {
        pre_tokenizer: PreTokenizer,
        ranks: MergeRanks,
    },
    /// Gemma 4's BPE, whose words are lines, and whose symbols are characters.
    CharacterBpe {
        ranks: MergeRanks,
    },
    SentencePiece {
        /// The rank of each token; the highest score has the lowest one.
        ranks: Vec<u32>,
        space_prefix: SpacePrefix,
        /// The added tokens that absorb the whitespace after them.
        stripping_tokens: Vec<u32>,
    },
}

/// The parts of a text that SentencePiece starts with a space.
#[derive(Clone, Copy, Debug, PartialEq)]
enum SpacePrefix {
    Never,
    First,
    /// The first part, and each one after an added token.
    Always,
}

impl GgufTokenizer {
    /// Adds no second BOS token to a text that starts with one, as those of chat templates do.
    pub fn encode(&self, text: &str, special: AddSpecialTokens) -> Vec<u32> {
        let (mut tokens, mut start) = (vec![], 0);
        for found in self.added.find_iter(text) {
            self.encode_part(&text[start..found.start()], &mut tokens);
            tokens.push(self.added_ids[found.pattern()]);
            start = found.end();
        }
        self.encode_part(&text[start..], &mut tokens);
        let is_needed = |bos: &u32| special == AddSpecialTokens::Yes && tokens.first() != Some(bos);
        self.bos_token.filter(is_needed).into_iter().chain(tokens).collect()
    }

    /// Decodes tokens, and skips the control tokens.
    pub fn decode(&self, tokens: &[u32]) -> String {
        let pieces = tokens.iter().filter_map(|token| self.pieces.get(*token as usize));
        let pieces = pieces.filter(|(_, kind)| *kind != TokenKind::Control);
        let bytes: Vec<u8> = pieces.flat_map(|(bytes, _)| bytes).copied().collect();
        let bytes = match self.algorithm {
            Algorithm::Bpe { .. }
            | Algorithm::CharacterBpe { .. }
            | Algorithm::SentencePiece { space_prefix: SpacePrefix::Never, .. } => &bytes,
            Algorithm::SentencePiece { .. } => bytes.strip_prefix(b" ").unwrap_or(&bytes),
        };
        String::from_utf8_lossy(bytes).into_owned()
    }

    /// Returns the bytes of each token, and whether it is a control token.
    pub fn pieces(&self) -> impl Iterator<Item = (&[u8], bool)> {
        self.pieces.iter().map(|(bytes, kind)| (&**bytes, *kind == TokenKind::Control))
    }

    /// Appends the tokens of a text without added tokens.
    fn encode_part(&self, text: &str, tokens: &mut Vec<u32>) {
        let text = match self.is_nfc && !text.is_ascii() {
            true => NormalizedString::from(text).nfc().get().to_string().into(),
            false => Cow::from(text),
        };
        match &self.algorithm {
            Algorithm::Bpe { pre_tokenizer, ranks } => {
                let rank = |both: &[u8], left| self.merge_rank(ranks, both, left);
                for word in pre_tokenizer.split(&text).into_iter().map(str::as_bytes) {
                    match self.ids.get(word).filter(|_| pre_tokenizer.ignores_merges) {
                        Some(token) => tokens.push(*token),
                        None => self.push_symbols(merge(word, 0..word.len(), rank), tokens),
                    }
                }
            }
            Algorithm::CharacterBpe { ranks } => {
                let rank = |both: &[u8], left| self.merge_rank(ranks, both, left);
                let text = text.replace(SPACE, " ");
                let words = text.as_bytes().chunk_by(|a, b| (*a == b'\n') == (*b == b'\n'));
                for word in words {
                    let characters = (0..word.len()).filter(|at| word[*at] & 0xc0 != 0x80);
                    match self.ids.get(word).filter(|_| word[0] == b'\n') {
                        Some(token) => tokens.push(*token),
                        None => self.push_symbols(merge(word, characters, rank), tokens),
                    }
                }
            }
            Algorithm::SentencePiece { ranks, space_prefix, stripping_tokens, .. } => {
                let strips = tokens.last().is_some_and(|last| stripping_tokens.contains(last));
                let text = if strips { text.trim_ascii_start() } else { &text };
                let has_space = match space_prefix {
                    SpacePrefix::Never => false,
                    SpacePrefix::First => tokens.is_empty(),
                    SpacePrefix::Always => true,
                };
                let prefix = if has_space && !text.is_empty() { " " } else { "" };
                let text = [prefix, &text.replace(SPACE, " ")].concat();
                let rank = |both: &[u8], _| Some(ranks[*self.ids.get(both)? as usize]);
                let characters = text.char_indices().map(|(start, _)| start);
                self.push_symbols(merge(text.as_bytes(), characters, rank), tokens);
            }
        }
    }

    fn merge_rank(&self, ranks: &MergeRanks, both: &[u8], left: usize) -> Option<u32> {
        ranks.get(&(*self.ids.get(both)?, left as u32)).copied()
    }

    fn push_symbols(&self, symbols: Vec<&[u8]>, tokens: &mut Vec<u32>) {
        let byte_token = |byte: &u8| {
            let token = self.byte_tokens.get(byte).copied();
            if token.is_none() {
                eprintln!("note: the model has no token for the byte {byte:#04x}, and skips it");
            }
            token
        };
        for symbol in symbols {
            match self.ids.get(symbol) {
                Some(token) => tokens.push(*token),
                None => tokens.extend(symbol.iter().filter_map(byte_token)),
            }
        }
    }
}
