//! `generation_config.json`: a model's defaults for text generation. `hf-settings` refuses a model
//! with other keys.

use std::path::Path;

use hf_model::assets;
use runtime::Failure;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::options::SamplingOptions;

/// The logit of a forbidden token. A grammar's mask is lower, so the grammar wins a conflict.
const FORBIDDEN: f32 = -1e30;

/// The default of `max_length`, which older versions of Transformers save with each model.
const SAVED_MAX_LENGTH: usize = 20;

#[derive(Debug)]
pub struct GenerationConfig {
    pub eos_tokens: Vec<u32>,
    pub decoder_start_token: Option<u32>,
    pub stop_strings: Vec<String>,
    sampling: SamplingOptions,
    /// The model's choice of sampling and beam search, of which the user gets a note.
    samples: bool,
    has_beams: bool,
    /// The limits that count the prompt too.
    max_length: Option<usize>,
    min_length: usize,
    min_new_tokens: usize,
    no_repeat_ngram_size: usize,
    /// The bias for the last token of each sequence, if the others precede it.
    sequence_bias: Vec<(Vec<u32>, f32)>,
    begin_suppress_tokens: Vec<u32>,
    forced_bos_token: Option<u32>,
    forced_eos_tokens: Vec<u32>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany<T> {
    One(T),
    Many(Vec<T>),
}

struct Settings(Map<String, Value>);

impl Settings {
    fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Failure> {
        let value = self.0.get(key).unwrap_or(&Value::Null);
        Option::deserialize(value).map_err(|_| {
            Failure::Usage(format!("the model's generation setting `{key}` is invalid: {value}"))
        })
    }

    fn list<T: DeserializeOwned>(&self, key: &str) -> Result<Vec<T>, Failure> {
        Ok(match self.get(key)? {
            None => vec![],
            Some(OneOrMany::One(item)) => vec![item],
            Some(OneOrMany::Many(items)) => items,
        })
    }
}

impl GenerationConfig {
    /// `eos_token` is the end token of the tokenizer.
    pub fn load(assets: &Path, eos_token: Option<u32>) -> Result<Self, Failure> {
        let read = |name| {
            assets::json(assets, name).map(|json| serde_json::from_value(json).map(Settings).ok())
        };
        let config = read("config")?.unwrap_or(Settings(Map::new()));
        // Older models have these settings in `config.json`.
        let file = read("generation_config")?;
        let mut eos_tokens = config.list("eos_token_id")?;
        eos_tokens.extend(eos_token);
        Self::new(file.unwrap_or(config).0, eos_tokens)
    }

    /// Parses the fields of the file. `eos_tokens` add to those in it.
    pub fn new(fields: Map<String, Value>, mut eos_tokens: Vec<u32>) -> Result<Self, Failure> {
        let settings = Settings(fields);
        eos_tokens.extend(settings.list::<u32>("eos_token_id")?);
        let mut sequence_bias: Vec<(Vec<u32>, f32)> =
            settings.get("sequence_bias")?.unwrap_or_default();
        let mut forbidden: Vec<Vec<u32>> = settings.get("bad_words_ids")?.unwrap_or_default();
        forbidden.retain(|word| !matches!(word[..], [token] if eos_tokens.contains(&token)));
        forbidden.extend(settings.list("suppress_tokens")?.into_iter().map(|token| vec![token]));
        sequence_bias.extend(forbidden.into_iter().map(|tokens| (tokens, FORBIDDEN)));
        let samples = settings.get("do_sample")? == Some(true);
        let mut sampling = SamplingOptions {
            max_tokens: settings.get("max_new_tokens")?,
            repetition_penalty: settings.get("repetition_penalty")?,
            ..SamplingOptions::default()
        };
        if samples {
            (sampling.temperature, sampling.top_p) =
                (settings.get("temperature")?, settings.get("top_p")?);
            sampling.top_k = settings.get("top_k")?.filter(|top_k| *top_k > 0);
            sampling.min_p = settings.get("min_p")?;
        }
        Ok(Self {
            eos_tokens,
            decoder_start_token: settings.get("decoder_start_token_id")?,
            stop_strings: settings.list("stop_strings")?,
            sampling,
            samples,
            has_beams: settings.get::<usize>("num_beams")? > Some(1),
            max_length: settings.get("max_length")?.filter(|max| *max != SAVED_MAX_LENGTH),
            min_length: settings.get("min_length")?.unwrap_or_default(),
            min_new_tokens: settings.get("min_new_tokens")?.unwrap_or_default(),
            no_repeat_ngram_size: settings.get("no_repeat_ngram_size")?.unwrap_or_default(),
            sequence_bias,
            begin_suppress_tokens: settings.list("begin_suppress_tokens")?,
            forced_bos_token: settings.get("forced_bos_token_id")?,
            forced_eos_tokens: settings.list("forced_eos_token_id")?,
        })
    }

    /// Limits the repetition penalty to the last `tokens`.
    pub const fn limit_repetition_window(&mut self, tokens: usize) {
        self.sampling.repetition_window = Some(tokens);
    }

    /// Completes the user's options. Only the user can turn sampling on.
    pub fn sampling(&self, options: &SamplingOptions) -> SamplingOptions {
        let (own, mut options) = (&self.sampling, options.clone());
        options.repetition_penalty = options.repetition_penalty.or(own.repetition_penalty);
        options.repetition_window = own.repetition_window;
        if options.is_sampled() {
            options.temperature = options.temperature.or(own.temperature);
            options.top_p = options.top_p.or(own.top_p);
            options.top_k = options.top_k.or(own.top_k);
            options.min_p = options.min_p.or(own.min_p);
        }
        options
    }

    /// Says so if the model asks for another decoding strategy than the one that `options` select.
    pub fn note_strategy(&self, options: &SamplingOptions) {
        if self.has_beams {
            eprintln!("note: the model sets `num_beams`, but beam search is not supported");
        } else if self.samples && options.temperature.is_none() && !options.is_sampled() {
            eprintln!("note: the model sets `do_sample`; set `temperature` or `seed` to sample");
        }
    }

    /// Returns the model's limit for the completion of `prompt_length` decoder tokens.
    pub fn max_tokens(&self, prompt_length: usize) -> Option<usize> {
        let rest = || self.max_length?.checked_sub(prompt_length).filter(|rest| *rest > 0);
        self.sampling.max_tokens.or_else(rest)
    }

    /// Applies the logits processors of Transformers for the token that follows `tokens`. The
    /// completion has `generated` of at most `max_tokens` tokens.
    pub fn process(&self, logits: &mut [f32], tokens: &[u32], generated: usize, max_tokens: usize) {
        let mut add = |token: &u32, bias: f32| {
            logits.get_mut(*token as usize).into_iter().for_each(|logit| *logit += bias);
        };
        for (sequence, bias) in &self.sequence_bias {
            match sequence.split_last() {
                Some((last, before)) if tokens.ends_with(before) => add(last, *bias),
                _ => {}
            }
        }
        if let Some(before) = self.no_repeat_ngram_size.checked_sub(1) {
            let repeated = tokens.windows(before + 1).filter(|it| tokens.ends_with(&it[..before]));
            repeated.for_each(|ngram| add(&ngram[before], FORBIDDEN));
        }
        if tokens.len() < self.min_length || generated < self.min_new_tokens {
            self.eos_tokens.iter().for_each(|token| add(token, FORBIDDEN));
        }
        if generated == 0 {
            self.begin_suppress_tokens.iter().for_each(|token| add(token, FORBIDDEN));
        }
        let forced = match (generated + 1 == max_tokens, tokens.len()) {
            (true, _) if !self.forced_eos_tokens.is_empty() => &self.forced_eos_tokens,
            (_, 1) => self.forced_bos_token.as_slice(),
            _ => &[],
        };
        if !forced.is_empty() {
            for (token, logit) in (0..).zip(logits) {
                *logit = if forced.contains(&token) { 0.0 } else { FORBIDDEN };
            }
        }
    }
}
