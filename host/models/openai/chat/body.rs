//! Request and response bodies of chat completions.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::super::fields::unsupported;
use compute_base::random::random_bytes;
use compute_interface::problem::HttpProblem;
use compute_slices::job::SliceId;

/// Default of `max_tokens`: a small model that repeats itself would otherwise fill its context.
const TOKENS: u64 = 1_024;

/// Digits of the slice id that are in the id of a completion.
const ID_DIGITS: usize = 24;

/// Unsupported fields that would change the completion.
const UNSUPPORTED: [(&str, &str); 13] = [
    ("tools", "the models cannot call tools"),
    ("functions", "the models cannot call functions"),
    ("tool_choice", "the models cannot call tools"),
    ("function_call", "the models cannot call functions"),
    ("response_format", "the output is always plain text"),
    ("modalities", "the output is always plain text"),
    ("audio", "the output is always plain text"),
    ("logprobs", "log probabilities are not returned"),
    ("top_logprobs", "log probabilities are not returned"),
    ("logit_bias", "logits cannot be biased"),
    ("presence_penalty", "set `repetition_penalty` in its place"),
    ("frequency_penalty", "set `repetition_penalty` in its place"),
    ("web_search_options", "the models have no network access"),
];

/// A request for a chat completion.
///
/// Unlisted fields are ignored, unless they request an unsupported feature.
#[derive(Deserialize, ToSchema)]
#[schema(as = ChatQuestion)]
pub struct ChatBody {
    /// Name of a stored text generation model.
    pub model: String,
    /// The conversation so far.
    #[schema(min_items = 1)]
    messages: Vec<ChatMessage>,
    /// Whether to stream the tokens as server-sent events.
    pub stream: Option<bool>,
    pub stream_options: Option<StreamOptions>,
    /// `false` keeps the prompt and the completion off the node's disk. The proof, which has only
    /// their digests, is stored.
    pub store: Option<bool>,
    /// Maximum number of tokens to generate; 1,024 by default.
    #[schema(minimum = 1)]
    max_tokens: Option<u64>,
    /// The newer name of `max_tokens`.
    #[schema(minimum = 1)]
    max_completion_tokens: Option<u64>,
    /// Sampling temperature. Without `temperature`, `top_p` and `seed`, decoding is greedy.
    #[schema(minimum = 0, maximum = 2)]
    temperature: Option<f64>,
    #[schema(minimum = 0, maximum = 1)]
    top_p: Option<f64>,
    /// Seed for sampling; random by default.
    seed: Option<i64>,
    /// Penalty for repeated tokens; 1 disables it.
    #[schema(minimum = 0.1, maximum = 10)]
    repetition_penalty: Option<f64>,
    /// Sequences that end the completion.
    stop: Option<StopTexts>,
    /// Number of completions: always 1.
    #[schema(minimum = 1, maximum = 1)]
    n: Option<u64>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A text, or up to four.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
enum StopTexts {
    One(String),
    Several(Vec<String>),
}

/// Options of a streamed completion.
#[derive(Deserialize, ToSchema)]
pub struct StreamOptions {
    /// Whether the last chunk reports the token usage.
    #[serde(default)]
    pub include_usage: bool,
}

/// A message of a conversation.
#[derive(Deserialize, ToSchema)]
struct ChatMessage {
    /// `system`, `user`, `assistant` or `tool`; `developer` is another name of `system`.
    role: String,
    content: MessageContent,
}

/// A text, or several.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
enum MessageContent {
    Text(String),
    Parts(Vec<MessagePart>),
}

/// A part of a message. Only parts of the type `text` are supported.
#[derive(Deserialize, ToSchema)]
struct MessagePart {
    #[serde(rename = "type")]
    kind: String,
    text: Option<String>,
}

impl ChatBody {
    /// Returns the slice for the workload `language`. Equal requests have equal slices.
    pub fn slice(&self) -> Result<Vec<u8>, HttpProblem> {
        self.check()?;
        let mut slice = Map::new();
        let messages: Result<Vec<Value>, _> = self.messages.iter().map(ChatMessage::json).collect();
        slice.insert("messages".to_owned(), messages?.into());
        let tokens = self.max_completion_tokens.or(self.max_tokens).unwrap_or(TOKENS);
        let is_sampled =
            self.temperature.map_or(self.top_p.is_some(), |temperature| temperature > 0.0);
        let random_seed = || {
            let seed = random_bytes().map(u32::from_le_bytes);
            seed.map(u64::from).map_err(|error| HttpProblem::of_host("no_randomness", &error))
        };
        let seed = match self.seed {
            // The workload accepts no negative seed.
            Some(seed) => Some(seed.cast_unsigned()),
            None if is_sampled => Some(random_seed()?),
            None => None,
        };
        let stop = self.stop.as_ref().map(|stop| match stop {
            StopTexts::One(text) => vec![text.clone()],
            StopTexts::Several(texts) => texts.clone(),
        });
        for (name, value) in [
            ("max_tokens", Some(json!(tokens))),
            ("temperature", self.temperature.map(Value::from)),
            ("top_p", self.top_p.map(Value::from)),
            ("seed", seed.map(Value::from)),
            ("repetition_penalty", self.repetition_penalty.map(Value::from)),
            ("stop", stop.filter(|stop| !stop.is_empty()).map(Value::from)),
        ] {
            slice.extend(value.map(|value| (name.to_owned(), value)));
        }
        serde_json::to_vec(&slice).map_err(|error| HttpProblem::internal(error.to_string()))
    }

    fn check(&self) -> Result<(), HttpProblem> {
        if self.n.is_some_and(|n| n != 1) {
            let detail = "`n` must be 1: send another request with another `seed`";
            return Err(unsupported("n", detail));
        }
        for (name, reason) in UNSUPPORTED {
            if self.others.get(name).is_some_and(|value| !changes_nothing(name, value)) {
                return Err(unsupported(name, format!("`{name}` is not supported: {reason}")));
            }
        }
        Ok(())
    }
}

/// Returns whether a value has the same effect as the default.
fn changes_nothing(name: &str, value: &Value) -> bool {
    let is_text = |value: &Value| value == "text";
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(word) => ["none", "auto"].contains(&word.as_str()),
        Value::Array(items) => {
            items.is_empty() || name == "modalities" && items.iter().all(is_text)
        }
        Value::Object(fields) => fields.is_empty() || value["type"] == "text",
        Value::Bool(true) => false,
    }
}

impl ChatMessage {
    /// Returns the message with its parts as one text.
    fn json(&self) -> Result<Value, HttpProblem> {
        // Many chat templates drop a message whose role they do not know.
        let role = match &*self.role {
            "developer" => "system",
            role @ ("system" | "user" | "assistant" | "tool") => role,
            other => {
                let roles = "`system`, `developer`, `user`, `assistant` and `tool`";
                let detail = format!("a message has the role `{other:.32}`; the roles are {roles}");
                return Err(unsupported("messages", detail));
            }
        };
        let text = match &self.content {
            MessageContent::Text(text) => text.clone(),
            MessageContent::Parts(parts) => {
                parts.iter().map(MessagePart::text).collect::<Result<Vec<_>, _>>()?.concat()
            }
        };
        Ok(json!({ "role": role, "content": text }))
    }
}

impl MessagePart {
    fn text(&self) -> Result<&str, HttpProblem> {
        self.text.as_deref().filter(|_| self.kind == "text").ok_or_else(|| {
            let kind: String = self.kind.chars().take(32).collect();
            let detail = format!("a message has a part `{kind}`; the models here read text only");
            unsupported("messages", detail)
        })
    }
}

/// JSON output of the workload `language`.
#[derive(Deserialize)]
pub struct GeneratedText {
    text: String,
    prompt_tokens: u64,
    completion_tokens: u64,
    finish_reason: String,
}

/// A chat completion.
#[derive(Serialize, ToSchema)]
#[schema(as = ChatAnswer)]
pub struct ChatCompletion {
    id: String,
    /// Always the string `chat.completion`.
    object: &'static str,
    /// Creation time in seconds since 1970.
    created: u64,
    model: String,
    choices: [ChatChoice; 1],
    usage: TokenUsage,
    /// Slice id of the proof.
    slice_id: String,
}

/// The only choice of a completion.
#[derive(Serialize, ToSchema)]
struct ChatChoice {
    index: u32,
    message: ChatReply,
    /// `stop` if the model ended the completion, or `length` at `max_tokens`.
    finish_reason: String,
}

/// A message of the model.
#[derive(Serialize, ToSchema)]
struct ChatReply {
    /// Always the string `assistant`.
    role: &'static str,
    content: String,
}

/// Token counts of a request.
#[derive(Clone, Copy, Debug, Default, Serialize, ToSchema)]
pub struct TokenUsage {
    pub prompt_tokens: u64,
    pub completion_tokens: u64,
    pub total_tokens: u64,
}

impl TokenUsage {
    /// Returns the token counts in an output of the workload.
    pub fn of(output: &Value) -> Self {
        let number = |name: &str| output[name].as_u64().unwrap_or_default();
        Self::new(number("prompt_tokens"), number("completion_tokens"))
    }

    pub const fn new(prompt_tokens: u64, completion_tokens: u64) -> Self {
        let total_tokens = prompt_tokens.saturating_add(completion_tokens);
        Self { prompt_tokens, completion_tokens, total_tokens }
    }
}

impl ChatCompletion {
    pub fn of(id: &SliceId, model: String, created: u64, output: GeneratedText) -> Self {
        let GeneratedText { text, prompt_tokens, completion_tokens, finish_reason } = output;
        let message = ChatReply { role: "assistant", content: text };
        Self {
            id: chat_id(id),
            object: "chat.completion",
            created,
            model,
            choices: [ChatChoice { index: 0, message, finish_reason }],
            usage: TokenUsage::new(prompt_tokens, completion_tokens),
            slice_id: id.as_str().to_owned(),
        }
    }
}

/// Returns the id of a completion in OpenAI's format.
pub fn chat_id(id: &SliceId) -> String {
    format!("chatcmpl-{:.ID_DIGITS$}", id.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slice(more: &Value) -> Result<Value, HttpProblem> {
        let mut body = json!({ "model": "m", "messages": [{ "role": "user", "content": "Hi" }] });
        for (name, value) in more.as_object().unwrap() {
            body[name] = value.clone();
        }
        let body: ChatBody = serde_json::from_value(body).unwrap();
        body.slice().map(|slice| serde_json::from_slice(&slice).unwrap())
    }

    #[test]
    fn equal_requests_have_equal_slices() {
        let expected = json!({
            "messages": [{ "role": "user", "content": "Hi" }], "max_tokens": 1_024,
        });
        let parts = json!([{ "type": "text", "text": "H" }, { "type": "text", "text": "i" }]);
        for same in [
            json!({}),
            json!({ "n": 1, "tools": [], "stop": null, "presence_penalty": 0, "logprobs": false }),
            json!({ "response_format": { "type": "text" }, "user": "someone", "stream": true }),
            json!({ "messages": [{ "role": "user", "content": parts, "name": "x" }] }),
        ] {
            assert_eq!(slice(&same).unwrap(), expected, "{same}");
        }
        let sampled = slice(&json!({ "temperature": 0.5 })).unwrap();
        assert!(sampled["seed"].is_u64(), "{sampled}");
        let chosen =
            slice(&json!({ "seed": 7, "stop": "\n", "max_completion_tokens": 3 })).unwrap();
        let values = [&chosen["seed"], &chosen["stop"], &chosen["max_tokens"]];
        assert_eq!(values, [&json!(7), &json!(["\n"]), &json!(3)]);
    }

    #[test]
    fn a_developer_message_is_a_system_message() {
        let of = |role| slice(&json!({ "messages": [{ "role": role, "content": "Be brief." }] }));
        assert_eq!(of("developer").unwrap()["messages"][0]["role"], "system");
        for role in ["system", "user", "assistant", "tool"] {
            assert_eq!(of(role).unwrap()["messages"][0]["role"], role);
        }
        for role in ["human", "User", ""] {
            assert!(of(role).unwrap_err().detail().contains(&format!("role `{role}`")));
        }
    }

    #[test]
    fn unsupported_features_are_rejected() {
        let image = json!([{ "type": "image_url", "image_url": { "url": "data:," } }]);
        for (param, more) in [
            ("n", json!({ "n": 2 })),
            ("tools", json!({ "tools": [{ "type": "function" }] })),
            ("response_format", json!({ "response_format": { "type": "json_object" } })),
            ("logprobs", json!({ "logprobs": true })),
            ("messages", json!({ "messages": [{ "role": "user", "content": image }] })),
        ] {
            let refused = slice(&more).unwrap_err();
            assert_eq!(
                (refused.status().as_u16(), refused.code()),
                (400, "unsupported"),
                "{param}"
            );
            assert!(refused.detail().contains('`'), "{}", refused.detail());
        }
    }
}
