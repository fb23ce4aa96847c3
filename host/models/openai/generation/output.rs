//! The output of the workload, and the parts that the responses of all routes have.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::messages::{ChatToolCall, FunctionCall, ToolKind};
use crate::openai::usage::RunUsage;
use compute_jobs::job::SliceId;

/// Digits of the slice id that are in the id of a completion or a tool call.
const ID_DIGITS: usize = 24;

/// JSON output of the workload `language`.
#[derive(Default, Deserialize)]
pub struct GeneratedOutput {
    prompt_tokens: u64,
    completion_tokens: u64,
    #[serde(default)]
    reasoning_tokens: u64,
    #[serde(flatten)]
    pub first: GeneratedChoice,
    #[serde(default)]
    more_choices: Vec<GeneratedChoice>,
    #[serde(skip)]
    run: RunUsage,
}

#[derive(Default, Deserialize)]
pub struct GeneratedChoice {
    #[serde(default)]
    pub reasoning_content: String,
    pub text: String,
    pub finish_reason: String,
    /// The sequence of the request that has ended the choice.
    pub stop_sequence: Option<String>,
    #[serde(default)]
    tool_calls: Vec<FunctionCall>,
    pub logprobs: Option<Vec<SampledToken>>,
}

/// A token of a completion, and the most likely tokens at its position.
#[derive(Deserialize, Serialize, ToSchema)]
pub struct SampledToken {
    #[serde(flatten)]
    pub own: TokenLogprob,
    pub top_logprobs: Vec<TokenLogprob>,
}

/// A token and its log probability, before penalties and constraints.
#[derive(Deserialize, Serialize, ToSchema)]
pub struct TokenLogprob {
    pub token: String,
    pub logprob: f64,
    /// The token in UTF-8, which may be a part of a character.
    bytes: Vec<u32>,
}

/// Token counts, gas and cost of a request.
#[derive(Clone, Copy, Serialize, ToSchema)]
pub struct TokenUsage {
    pub prompt_tokens: u64,
    pub completion_tokens: u64,
    pub total_tokens: u64,
    #[schema(inline)]
    pub prompt_tokens_details: PromptDetails,
    #[schema(inline)]
    pub completion_tokens_details: CompletionDetails,
    #[serde(flatten)]
    #[schema(inline)]
    pub run: RunUsage,
}

/// Parts of `prompt_tokens`.
#[derive(Clone, Copy, Serialize, ToSchema)]
pub struct PromptDetails {
    /// Tokens that the node did not compute again. They save time, but no gas.
    pub cached_tokens: u64,
}

/// Parts of `completion_tokens`.
#[derive(Clone, Copy, Serialize, ToSchema)]
pub struct CompletionDetails {
    /// Tokens of the model's reasoning.
    pub reasoning_tokens: u64,
}

/// The facts about a response that are known before the run.
pub struct ResponseHead {
    pub id: SliceId,
    /// Seconds since 1970.
    pub created: u64,
    pub model: String,
    /// Whether the usage of a stream has a chunk of its own.
    pub streams_usage: bool,
}

/// The fields of a completion, besides its choices.
#[derive(Serialize, ToSchema)]
pub struct CompletionHead {
    id: String,
    /// `chat.completion` or `text_completion`.
    object: &'static str,
    /// Creation time in seconds since 1970.
    created: u64,
    model: String,
    /// Slice id of the proof.
    slice_id: String,
}

impl GeneratedOutput {
    /// Converts the output that ends a stream.
    pub fn of(output: &Value, run: RunUsage) -> Self {
        Self::deserialize(output).unwrap_or_default().with_usage(run)
    }

    pub fn with_usage(self, run: RunUsage) -> Self {
        Self { run, ..self }
    }

    pub fn usage(&self) -> TokenUsage {
        let Self { prompt_tokens, completion_tokens, reasoning_tokens, run, .. } = *self;
        let cached_tokens = run.cached_tokens.min(prompt_tokens);
        TokenUsage {
            prompt_tokens,
            completion_tokens,
            total_tokens: prompt_tokens.saturating_add(completion_tokens),
            prompt_tokens_details: PromptDetails { cached_tokens },
            completion_tokens_details: CompletionDetails { reasoning_tokens },
            run,
        }
    }

    /// Returns each choice with its index.
    pub fn choices(self) -> impl Iterator<Item = (usize, GeneratedChoice)> {
        [self.first].into_iter().chain(self.more_choices).enumerate()
    }
}

impl GeneratedChoice {
    /// Returns the tool calls of choice number `index` of a run, each with a unique id.
    pub fn calls(&self, id: &SliceId, index: usize) -> Vec<ChatToolCall> {
        let call = |(number, function): (usize, &FunctionCall)| ChatToolCall {
            id: format!("call_{:.ID_DIGITS$}_{index}_{number}", id.as_str()),
            kind: ToolKind::Function,
            function: function.clone(),
        };
        self.tool_calls.iter().enumerate().map(call).collect()
    }
}

impl ResponseHead {
    /// Returns the head of an `object`, whose id starts with `prefix`.
    pub fn completion(&self, prefix: &str, object: &'static str) -> CompletionHead {
        let (slice_id, model) = (self.id.as_str().to_owned(), self.model.clone());
        let id = format!("{prefix}-{slice_id:.ID_DIGITS$}");
        CompletionHead { id, object, created: self.created, model, slice_id }
    }

    /// Adds the usage to the last chunk of a stream, or to a further one without choices. Clients
    /// that have not asked for that chunk expect a choice in each.
    pub fn add_usage(&self, chunks: &mut Vec<Value>, usage: TokenUsage) {
        if let Some(mut own) = chunks.last().filter(|_| self.streams_usage).cloned() {
            own["choices"] = json!([]);
            chunks.push(own);
        }
        if let Some(last) = chunks.last_mut() {
            last["usage"] = json!(usage);
        }
    }
}

impl CompletionHead {
    /// Returns a chunk of a stream, with one choice.
    pub fn chunk(&self, choice: impl Serialize) -> Value {
        let mut chunk = json!(self);
        chunk["choices"] = json!([choice]);
        chunk
    }
}
