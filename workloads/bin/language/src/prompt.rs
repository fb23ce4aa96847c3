//! The input of text generation: a plain prompt, or a conversation in JSON.

use runtime::Failure;
use serde_json::{Value, json};

#[derive(Clone, Debug, PartialEq)]
pub enum Prompt {
    Text(String),
    /// Messages with `role` and `content`, for a chat template.
    Messages(Vec<Value>),
}

#[derive(Debug)]
pub struct GenerationInput {
    pub prompt: Prompt,
    /// A completion to verify.
    pub answer: Option<String>,
    /// The JSON object of the input, or null. Its fields can override sampling options.
    pub fields: Value,
}

impl GenerationInput {
    pub fn stop_sequences(&self) -> Vec<String> {
        let stop = &self.fields["stop"];
        let texts = stop.as_array().cloned().unwrap_or_else(|| vec![stop.clone()]);
        let texts = texts.iter().filter_map(Value::as_str).filter(|text| !text.is_empty());
        texts.map(ToString::to_string).collect()
    }

    pub fn parse(slice: &[u8]) -> Result<Self, Failure> {
        let text = hf_model::text::decode(slice)?;
        let compact: String = text.chars().filter(|next| !next.is_whitespace()).take(20).collect();
        let starts = ["{\"messages\"", "{\"question\"", "[{\"role\"", "[{\"content\""];
        let fields = serde_json::from_str::<Value>(&text);
        let fields = match fields {
            Err(error) if starts.iter().any(|start| compact.starts_with(start)) => {
                return Err(Failure::Input(format!("the conversation is not valid JSON: {error}")));
            }
            fields => fields.unwrap_or_default(),
        };
        let is_message = |value: &Value| value["role"].is_string();
        let messages = match &fields {
            Value::Array(messages) if messages.iter().all(is_message) => Some(messages),
            fields => fields["messages"].as_array(),
        };
        let prompt = match (messages, fields["question"].as_str()) {
            (Some(messages), _) => {
                let messages =
                    messages.iter().map(flatten_message).collect::<Result<Vec<_>, _>>()?;
                if messages.is_empty() {
                    return Err(Failure::input("`messages` is empty; add a message"));
                }
                Prompt::Messages(messages)
            }
            (None, Some(question)) => Prompt::Text(question.to_string()),
            (None, None) => {
                return Ok(Self { prompt: Prompt::Text(text), answer: None, fields: Value::Null });
            }
        };
        let answer = fields["answer"].as_str().map(ToString::to_string);
        Ok(Self { prompt, answer, fields })
    }
}

/// Joins the content parts of a message into one string.
fn flatten_message(value: &Value) -> Result<Value, Failure> {
    let mut message = value.clone();
    let part = |part: &Value| part["text"].as_str().map(ToString::to_string);
    let text = match &value["content"] {
        Value::String(text) => Some(text.clone()),
        Value::Array(parts) => {
            parts.iter().map(part).collect::<Option<Vec<_>>>().map(|all| all.concat())
        }
        _ => None,
    };
    let text = text.filter(|_| value["role"].is_string()).ok_or_else(|| {
        Failure::input(
            "each message needs a `role` and text `content`, for example {\"role\": \"user\", \
             \"content\": \"Hello\"}",
        )
    })?;
    message["content"] = json!(text);
    Ok(message)
}
