//! Whisper's special tokens, and the logit rules for timestamps.

use hf_model::config::Config;
use hf_model::tokenizer::Tokenizer;
use runtime::Failure;
use serde_json::Value;

use crate::math::exp;

use super::language;

/// Timestamp tokens have a resolution of 20 ms, counted from the start of the chunk.
pub const TIMESTAMPS_PER_SECOND: usize = 50;

/// The latest timestamp at which the first segment of a chunk may start, unless the model says.
const INITIAL_TIMESTAMP_MAX: usize = 50;

/// The logit of a suppressed token.
const SUPPRESSED: f32 = f32::MIN;

#[derive(Debug)]
pub struct SpecialTokens {
    pub start: u32,
    pub end: u32,
    pub transcribe: u32,
    pub translate: u32,
    /// Predicted at the first position if the chunk has no speech.
    pub no_speech: Option<u32>,
    /// Introduces the text before the chunk.
    pub previous: Option<u32>,
    /// The first timestamp token. All higher IDs are timestamps too.
    pub timestamp_begin: u32,
    /// Language codes with their tokens. Empty for an English-only model.
    pub languages: Vec<(String, u32)>,
    initial_timestamp_max: usize,
    suppress_tokens: Vec<u32>,
    begin_suppress_tokens: Vec<u32>,
}

impl SpecialTokens {
    pub fn load(
        config: &Config,
        generation: &Value,
        tokenizer: &Tokenizer,
    ) -> Result<Self, Failure> {
        let required = |name: &str| {
            tokenizer.token_to_id(name).ok_or_else(|| {
                Failure::Input(format!("the model's `tokenizer.json` has no token `{name}`"))
            })
        };
        let ids = |name: &str| -> Vec<u32> {
            let list = generation[name].as_array().or_else(|| config.value(name).as_array());
            list.into_iter().flatten().filter_map(Value::as_u64).map(|id| id as u32).collect()
        };
        let (start, transcribe) = (required("<|startoftranscript|>")?, required("<|transcribe|>")?);
        let translate = required("<|translate|>")?;
        let languages = match generation["is_multilingual"] == false {
            true => vec![],
            // The language tokens lie between the start token and the task tokens.
            false => (start + 1..translate.min(transcribe))
                .filter_map(|id| {
                    let name = tokenizer.id_to_token(id)?;
                    Some((name.strip_prefix("<|")?.strip_suffix("|>")?.to_string(), id))
                })
                .collect(),
        };
        Ok(Self {
            start,
            end: required("<|endoftext|>")?,
            transcribe,
            translate,
            no_speech: tokenizer
                .token_to_id("<|nospeech|>")
                .or_else(|| tokenizer.token_to_id("<|nocaptions|>")),
            previous: tokenizer.token_to_id("<|startofprev|>"),
            timestamp_begin: required("<|notimestamps|>")? + 1,
            languages,
            initial_timestamp_max: generation["max_initial_timestamp_index"]
                .as_u64()
                .map_or(INITIAL_TIMESTAMP_MAX, |index| index.min(u16::MAX.into()) as usize),
            suppress_tokens: ids("suppress_tokens"),
            begin_suppress_tokens: ids("begin_suppress_tokens"),
        })
    }

    /// Returns the token of a language. An English-only model has none.
    pub fn language(&self, name: &str) -> Result<Option<u32>, Failure> {
        let code = language::code(name);
        let codes: Vec<&str> = self.languages.iter().map(|(code, _)| &code[..]).collect();
        match self.languages.iter().find(|(known, _)| *known == code) {
            Some((_, token)) => Ok(Some(*token)),
            None if codes.is_empty() && code == "en" => Ok(None),
            None => Err(Failure::Usage(format!(
                "the model does not support the language `{name}`; it supports {}",
                if codes.is_empty() { "only en".into() } else { codes.join(", ") }
            ))),
        }
    }

    /// Returns the code of a language token, or that of English.
    pub fn language_code(&self, token: Option<u32>) -> &str {
        let language = self.languages.iter().find(|(_, known)| Some(*known) == token);
        language.map_or("en", |(code, _)| code)
    }

    pub fn is_timestamp(&self, token: u32) -> bool {
        token >= self.timestamp_begin
    }

    /// Suppresses the tokens that cannot follow the tokens decoded so far.
    pub fn suppress(&self, logits: &mut [f32], decoded: &[u32]) {
        let timestamp_begin = self.timestamp_begin as usize;
        let mut forbid = |tokens: std::ops::Range<usize>| {
            let end = tokens.end.min(logits.len());
            logits[tokens.start.min(end)..end].fill(SUPPRESSED);
        };
        let at_start = if decoded.is_empty() { &self.begin_suppress_tokens[..] } else { &[] };
        for token in self.suppress_tokens.iter().chain(at_start) {
            forbid(*token as usize..*token as usize + 1);
        }
        // Special tokens other than timestamps.
        forbid(self.end as usize + 1..timestamp_begin);
        let is_timestamp = |from_end: usize| {
            decoded
                .len()
                .checked_sub(from_end)
                .is_none_or(|at| decoded.get(at).is_some_and(|t| self.is_timestamp(*t)))
        };
        match decoded {
            [] => {
                forbid(0..timestamp_begin);
                forbid(timestamp_begin + self.initial_timestamp_max + 1..usize::MAX);
                return;
            }
            // Timestamps come in pairs: the end of one segment and the start of the next.
            [.., last] if self.is_timestamp(*last) => match is_timestamp(2) {
                true => forbid(timestamp_begin..usize::MAX),
                false => forbid(0..self.end as usize),
            },
            _ => {}
        }
        // Timestamps never decrease, and a segment has a positive length.
        if let Some(last) = decoded.iter().rev().find(|token| self.is_timestamp(**token)) {
            let opens = is_timestamp(1) && !is_timestamp(2);
            forbid(timestamp_begin..*last as usize + usize::from(!opens));
        }
        // Force a timestamp if all timestamps together are more likely than any text token.
        let (text, timestamps) = logits.split_at(timestamp_begin.min(logits.len()));
        let max = |logits: &[f32]| logits.iter().copied().fold(SUPPRESSED, f32::max);
        let (text_max, timestamp_max) = (max(text), max(timestamps));
        let sum: f32 = timestamps.iter().map(|logit| exp(logit - timestamp_max)).sum();
        if timestamp_max > SUPPRESSED && timestamp_max + libm::logf(sum) > text_max {
            logits[..timestamp_begin].fill(SUPPRESSED);
        }
    }

    /// Splits the tokens of a chunk that is `length` timestamps long into segments. Also returns
    /// the timestamp at which the next chunk starts: an unfinished segment is decoded again.
    pub fn split(&self, tokens: &[u32], length: usize) -> (Vec<Segment>, usize) {
        let (mut segments, mut start, mut text) = (vec![], 0, vec![]);
        for token in tokens {
            if !self.is_timestamp(*token) {
                text.push(*token);
                continue;
            }
            let timestamp = ((token - self.timestamp_begin) as usize).min(length);
            if !text.is_empty() {
                let tokens = std::mem::take(&mut text);
                segments.push(Segment { start, end: timestamp, tokens });
            }
            start = timestamp;
        }
        let last_end = segments.last().map_or(0, |segment| segment.end);
        let is_unfinished = match tokens {
            [.., a, b] => !text.is_empty() || self.is_timestamp(*a) && self.is_timestamp(*b),
            _ => false,
        };
        if is_unfinished && last_end > 0 {
            return (segments, last_end);
        }
        if !text.is_empty() {
            segments.push(Segment { start, end: length, tokens: text });
        }
        (segments, length)
    }
}

/// The text tokens between two timestamps of a chunk.
#[derive(Debug, PartialEq)]
pub struct Segment {
    pub start: usize,
    pub end: usize,
    pub tokens: Vec<u32>,
}
