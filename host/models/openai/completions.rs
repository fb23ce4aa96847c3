//! `/v1/completions`: a stored model continues a text, without its chat template.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::fields::KnownFields;
use super::generation::output::{
    CompletionHead, GeneratedChoice, GeneratedOutput, ResponseHead, SampledToken, TokenLogprob,
    TokenUsage,
};
use super::generation::request::{HARMLESS, OneOrMoreTexts, SharedFields, token_limit};
use super::generation::{TextFormat, TextRequest};
use super::stream::EventFormat;
use super::usage::RunUsage;
use crate::streamed_text::TurnText;
use compute_interface::problem::HttpProblem;

/// Default of `max_tokens`, as at OpenAI: a base model rarely ends by itself.
const TOKENS: i64 = 16;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: HARMLESS,
    unsupported: &[
        ("best_of", "1", "ask for `n` choices with `logprobs`, and select one"),
        ("echo", "false", "a choice has only the generated text"),
        ("suffix", "", "put the model's own fill-in-the-middle tokens into `prompt`"),
    ],
};

/// A request to continue a text.
///
/// An unlisted field is refused, unless it is known not to affect the completion.
#[derive(Deserialize, ToSchema)]
pub struct TextCompletionBody {
    #[serde(flatten)]
    shared: SharedFields,
    prompt: OneOrMoreTexts,
    /// Maximum number of tokens to generate; 16 by default, and -1 for no limit.
    max_tokens: Option<i64>,
    /// Number of choices for each prompt.
    #[schema(minimum = 1, maximum = 128)]
    n: Option<u32>,
    /// Returns log probabilities, with this many of the most likely tokens for each position.
    #[schema(maximum = 20)]
    logprobs: Option<u32>,
    /// The type `text`, `json_object`, or `json_schema` with its schema.
    response_format: Option<Value>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// Continuations of the prompts, in their order.
#[derive(Serialize, ToSchema)]
struct TextCompletion {
    #[serde(flatten)]
    #[schema(inline)]
    head: CompletionHead,
    choices: Vec<TextChoice>,
    usage: TokenUsage,
}

/// One continuation of a prompt.
#[derive(Default, Serialize, ToSchema)]
struct TextChoice {
    index: usize,
    text: String,
    logprobs: Option<TextLogprobs>,
    /// `stop` if the model ended the completion, or `length` at `max_tokens`.
    finish_reason: Option<String>,
}

/// Log probabilities, with one element for each token.
#[derive(Default, Serialize, ToSchema)]
struct TextLogprobs {
    tokens: Vec<String>,
    token_logprobs: Vec<f64>,
    #[schema(value_type = Vec<Object>)]
    top_logprobs: Vec<Map<String, Value>>,
    /// Characters of the choice before each token.
    text_offset: Vec<usize>,
}

/// Continues a text.
///
/// The completion is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/completions", operation_id = "complete", tag = "models",
    request_body = TextCompletionBody,
    responses(
        (status = 200, description = "The completion; or with `stream`, its tokens as server-sent \
                                      events, ending with `[DONE]`.",
            content((TextCompletion = "application/json"), (String = "text/event-stream"))),
    ),
)]
pub async fn complete(
    TextRequest(job, body): TextRequest<TextCompletionBody>,
) -> Result<Response, HttpProblem> {
    OTHER_FIELDS.check_all(&body.others)?;
    let fields = json!({
        "raw_prompt": body.prompt.as_slice(),
        "max_tokens": token_limit(body.max_tokens.unwrap_or(TOKENS)),
        "n": body.n,
        "logprobs": body.logprobs.map(|_| true),
        "top_logprobs": body.logprobs,
        "response_format": body.response_format,
    });
    job.respond(body.shared, fields, TextCompletionFormat).await
}

impl TextChoice {
    fn of(index: usize, choice: GeneratedChoice) -> Self {
        let logprobs = choice.logprobs.map(TextLogprobs::of);
        Self { index, text: choice.text, logprobs, finish_reason: Some(choice.finish_reason) }
    }
}

impl TextLogprobs {
    fn of(tokens: Vec<SampledToken>) -> Self {
        let (mut all, mut offset) = (Self::default(), 0);
        for SampledToken { own, top_logprobs } in tokens {
            let entry = |top: TokenLogprob| (top.token, top.logprob.into());
            all.top_logprobs.push(top_logprobs.into_iter().map(entry).collect());
            all.text_offset.push(offset);
            offset += own.token.chars().count();
            all.token_logprobs.push(own.logprob);
            all.tokens.push(own.token);
        }
        all
    }
}

struct TextCompletionFormat(ResponseHead);

impl TextCompletionFormat {
    fn head(&self) -> CompletionHead {
        self.0.completion("cmpl", "text_completion")
    }
}

impl TextFormat for TextCompletionFormat {
    const PROMPT: &str = "prompt";
    const RENAMED: &[(&str, &str)] = &[("top_logprobs", "logprobs")];

    fn body(&self, output: GeneratedOutput) -> impl Serialize {
        let usage = output.usage();
        let choices = output.choices().map(|(index, choice)| TextChoice::of(index, choice));
        TextCompletion { head: self.head(), choices: choices.collect(), usage }
    }
}

impl EventFormat for TextCompletionFormat {
    fn delta(&self, text: &str, _: &TurnText) -> Vec<Value> {
        vec![self.head().chunk(TextChoice { text: text.to_owned(), ..TextChoice::default() })]
    }

    /// Sends all but the text of the first choice.
    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        let (mut output, head) = (GeneratedOutput::of(output, usage), self.head());
        output.first.text.clear();
        let usage = output.usage();
        let chunk = |(index, choice)| head.chunk(TextChoice::of(index, choice));
        let mut events = output.choices().map(chunk).collect();
        self.0.add_usage(&mut events, usage);
        events
    }
}
