//! Tokens of Whisper that are no text, and the rules by which they follow each other.

use std::path::Path;

use serde_json::Value;

use crate::config::{self, Config};
use crate::failure::Failure;
use crate::float::exp;
use crate::words::Words;

/// Moments in a second. A mark of time counts them from the beginning of the part.
pub const MOMENTS_A_SECOND: usize = 50;

/// The first text of a part begins within so many moments.
const FIRST_MOMENT_MAX: usize = 50;

/// The score of a word that cannot follow.
const NEVER: f32 = f32::MIN;

#[derive(Debug)]
pub struct Marks {
    pub start: u32,
    pub end: u32,
    pub transcribe: u32,
    pub translate: u32,
    /// Chosen at the start if nobody speaks.
    pub silence: Option<u32>,
    /// The first mark of time. All tokens from it on are marks of time.
    pub first_time: u32,
    /// Languages by their codes. Empty if the model knows only English.
    pub languages: Vec<(String, u32)>,
    never: Vec<u32>,
    never_first: Vec<u32>,
}

impl Marks {
    pub fn read(assets: &Path, config: &Config, words: &Words) -> Result<Self, Failure> {
        let generation = config::json(assets, "generation_config");
        let mark = |name: &str| {
            words.token(name).ok_or_else(|| {
                Failure::Model(format!("the model's `tokenizer.json` has no token `{name}`"))
            })
        };
        let ids = |name: &str| -> Vec<u32> {
            let own = generation[name].as_array().or_else(|| config.value(name).as_array());
            own.into_iter().flatten().filter_map(Value::as_u64).map(|id| id as u32).collect()
        };
        let (start, transcribe) = (mark("<|startoftranscript|>")?, mark("<|transcribe|>")?);
        let translate = mark("<|translate|>")?;
        let languages = match generation["is_multilingual"] == false {
            true => vec![],
            // The marks of all languages lie between these two.
            false => (start + 1..translate.min(transcribe))
                .filter_map(|id| {
                    let name = words.name(id)?;
                    Some((name.strip_prefix("<|")?.strip_suffix("|>")?.to_string(), id))
                })
                .collect(),
        };
        Ok(Self {
            start,
            end: mark("<|endoftext|>")?,
            transcribe,
            translate,
            silence: words.token("<|nospeech|>").or_else(|| words.token("<|nocaptions|>")),
            first_time: mark("<|notimestamps|>")? + 1,
            languages,
            never: ids("suppress_tokens"),
            never_first: ids("begin_suppress_tokens"),
        })
    }

    /// Returns the mark of a language by its code.
    pub fn language(&self, code: &str) -> Result<u32, Failure> {
        let languages = &self.languages;
        let found = languages.iter().find(|(name, _)| name == code).map(|(_, token)| *token);
        found.ok_or_else(|| {
            let names: Vec<&str> = languages.iter().map(|(name, _)| &name[..]).collect();
            Failure::Request(match names[..] {
                [] => "this model knows only English; leave out `language`".into(),
                _ => format!(
                    "the model does not know the language `{code}`; it knows {}",
                    names.join(", ")
                ),
            })
        })
    }

    pub fn is_time(&self, token: u32) -> bool {
        token >= self.first_time
    }

    /// Rules out the words that cannot follow those of this part.
    pub fn restrict(&self, scores: &mut [f32], part: &[u32]) {
        let first_time = self.first_time as usize;
        let mut forbid = |words: std::ops::Range<usize>| {
            let end = words.end.min(scores.len());
            scores[words.start.min(end)..end].fill(NEVER);
        };
        let never = if part.is_empty() { &self.never_first[..] } else { &[] };
        for word in self.never.iter().chain(never) {
            forbid(*word as usize..*word as usize + 1);
        }
        // Marks other than those of time.
        forbid(self.end as usize + 1..first_time);
        let is_time = |place: usize| {
            part.len()
                .checked_sub(place)
                .is_none_or(|at| part.get(at).is_some_and(|t| self.is_time(*t)))
        };
        match part {
            [] => {
                forbid(0..first_time);
                forbid(first_time + FIRST_MOMENT_MAX + 1..usize::MAX);
                return;
            }
            // A text lies between two marks. The second one is that of the next text, too.
            [.., last] if self.is_time(*last) => match is_time(2) {
                true => forbid(first_time..usize::MAX),
                false => forbid(0..self.end as usize),
            },
            _ => {}
        }
        // Time never goes back, and each text takes some.
        if let Some(last) = part.iter().rev().find(|token| self.is_time(**token)) {
            let opens = is_time(1) && !is_time(2);
            forbid(first_time..*last as usize + usize::from(!opens));
        }
        // A mark is due if all marks together are likelier than any word.
        let (words, times) = scores.split_at(first_time.min(scores.len()));
        let most = |scores: &[f32]| scores.iter().copied().fold(NEVER, f32::max);
        let (word, time) = (most(words), most(times));
        let sum: f32 = times.iter().map(|score| exp(score - time)).sum();
        if time > NEVER && time + libm::logf(sum) > word {
            scores[..first_time].fill(NEVER);
        }
    }

    /// Splits the tokens of a part of so many moments into passages. Returns them with the moment
    /// from which to hear on: a passage that the end cuts off is heard again.
    pub fn split(&self, tokens: &[u32], length: usize) -> (Vec<Passage>, usize) {
        let (mut passages, mut start, mut text) = (vec![], 0, vec![]);
        for token in tokens {
            if !self.is_time(*token) {
                text.push(*token);
                continue;
            }
            let moment = ((token - self.first_time) as usize).min(length);
            if !text.is_empty() {
                let tokens = std::mem::take(&mut text);
                passages.push(Passage { start, end: moment, tokens });
            }
            start = moment;
        }
        let last_end = passages.last().map_or(0, |passage| passage.end);
        let is_cut = match tokens {
            [.., a, b] => !text.is_empty() || self.is_time(*a) && self.is_time(*b),
            _ => false,
        };
        if is_cut && last_end > 0 {
            return (passages, last_end);
        }
        if !text.is_empty() {
            passages.push(Passage { start, end: length, tokens: text });
        }
        (passages, length)
    }
}

/// Text between two moments of a part.
#[derive(Debug, PartialEq)]
pub struct Passage {
    pub start: usize,
    pub end: usize,
    pub tokens: Vec<u32>,
}
