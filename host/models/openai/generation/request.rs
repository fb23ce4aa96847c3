//! The fields that all requests for generated text have.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::super::fields::KnownFields;
use super::present;
use compute_base::random::random_bytes;
use compute_interface::problem::HttpProblem;
use compute_market::Order;

/// Default of `max_tokens`: a small model that repeats itself would otherwise fill its context.
pub const TOKENS: i64 = 1_024;

/// The largest count that the workload reads, which is as good as no limit.
const UNLIMITED: i64 = u32::MAX as i64;

/// Fields about billing, caches and speed.
pub const HARMLESS: &[&str] = &[
    "metadata",
    "safety_identifier",
    "service_tier",
    "prediction",
    "prompt_cache_key",
    "prompt_cache_options",
    "prompt_cache_retention",
    "cache_prompt",
    "keep_alive",
];

/// The model, the delivery of its text, and the sampling parameters.
#[derive(Deserialize, ToSchema)]
pub struct SharedFields {
    /// Name of a stored text generation model.
    pub model: String,
    /// Whether to stream the tokens as server-sent events.
    pub stream: Option<bool>,
    stream_options: Option<StreamOptions>,
    /// `false` keeps the prompt and the completion off the node's disk. The proof, which has only
    /// their digests, is stored.
    pub store: Option<bool>,
    /// Sampling temperature. Without it, `top_p`, `top_k`, `min_p`, `seed` or `n`, decoding is
    /// greedy.
    #[schema(minimum = 0, maximum = 2)]
    temperature: Option<f64>,
    #[schema(minimum = 0, maximum = 1)]
    top_p: Option<f64>,
    /// Number of the most likely tokens to sample from; 0 and -1 mean all.
    top_k: Option<i64>,
    /// Least probability of a token, relative to the most likely one.
    #[schema(minimum = 0, maximum = 1)]
    min_p: Option<f64>,
    /// Seed for sampling; random by default.
    seed: Option<i64>,
    /// Penalty for repeated tokens, as in Transformers; 1 disables it.
    #[schema(minimum = 0.1, maximum = 10)]
    #[serde(alias = "repeat_penalty")]
    repetition_penalty: Option<f64>,
    #[schema(minimum = -2, maximum = 2)]
    frequency_penalty: Option<f64>,
    #[schema(minimum = -2, maximum = 2)]
    presence_penalty: Option<f64>,
    /// Biases from -100 to 100, by the token ids of this model.
    logit_bias: Option<BTreeMap<String, f64>>,
    /// Sequences that end the completion.
    stop: Option<OneOrMoreTexts>,
}

/// A text, or several.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
#[schema(as = StopTexts)]
pub enum OneOrMoreTexts {
    One(String),
    Several(Vec<String>),
}

/// Options of a streamed completion.
#[derive(Deserialize, ToSchema)]
struct StreamOptions {
    /// Whether the last chunk reports the token usage.
    include_usage: Option<bool>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

impl OneOrMoreTexts {
    pub fn as_slice(&self) -> &[String] {
        match self {
            Self::One(text) => std::slice::from_ref(text),
            Self::Several(texts) => texts,
        }
    }
}

/// Returns a limit for the workload. -1 means no limit, as in llama.cpp.
pub fn token_limit(limit: i64) -> i64 {
    if limit == -1 { UNLIMITED } else { limit.min(UNLIMITED) }
}

impl SharedFields {
    pub fn streams_usage(&self) -> bool {
        self.stream_options.as_ref().is_some_and(|options| options.include_usage == Some(true))
    }

    /// Returns the slice: a route's `own` fields, and these. Equal requests have equal slices.
    pub fn slice_with(&self, own: Value) -> Result<Map<String, Value>, HttpProblem> {
        if let Some(options) = &self.stream_options {
            KnownFields { harmless: &["include_obfuscation"], unsupported: &[] }
                .check_all(&options.others)?;
        }
        let mut slice = present(own);
        slice.retain(|name, value| name != "n" || value != 1);
        let has_filter = self.top_p.is_some() || self.top_k.is_some() || self.min_p.is_some();
        let is_sampled = self
            .temperature
            .map_or(has_filter || slice.contains_key("n"), |temperature| temperature > 0.0);
        let random_seed = || {
            // A repeat of a paid request must be the same job.
            let identity = Order::current().and_then(|order| order.identity());
            let derived = identity.and_then(|identity| identity.as_bytes().first_chunk().copied());
            let seed = derived.map_or_else(random_bytes, Ok).map(u32::from_le_bytes);
            seed.map(u64::from).map_err(|error| HttpProblem::of_host("no_randomness", &error))
        };
        let seed = match self.seed {
            // The workload accepts no negative seed.
            Some(seed) => Some(seed.cast_unsigned()),
            None if is_sampled => Some(random_seed()?),
            None => None,
        };
        let top_k = self.top_k.map(|top_k| if top_k == 0 { UNLIMITED } else { token_limit(top_k) });
        slice.extend(present(json!({
            "temperature": self.temperature,
            "top_p": self.top_p,
            "top_k": top_k,
            "min_p": self.min_p,
            "seed": seed,
            "repetition_penalty": self.repetition_penalty,
            "frequency_penalty": self.frequency_penalty.filter(|penalty| *penalty != 0.0),
            "presence_penalty": self.presence_penalty.filter(|penalty| *penalty != 0.0),
            "logit_bias": self.logit_bias.as_ref().filter(|biases| !biases.is_empty()),
            "stop": self.stop.as_ref().map(OneOrMoreTexts::as_slice).filter(|it| !it.is_empty()),
        })));
        Ok(slice)
    }
}
