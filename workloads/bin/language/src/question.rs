//! The slice: a text, or a conversation in JSON.

use serde_json::{Value, json};

use crate::failure::Failure;

#[derive(Clone, Debug, PartialEq)]
pub enum Prompt {
    Text(String),
    /// Messages with `role` and `content`, as chat templates take them.
    Messages(Vec<Value>),
}

#[derive(Debug)]
pub struct Question {
    pub prompt: Prompt,
    /// An answer to check.
    pub answer: Option<String>,
    /// The object of which the question is a part, or null. It may say how words are chosen.
    pub values: Value,
}

impl Question {
    /// Returns the texts before which the answer ends.
    pub fn stops(&self) -> Vec<String> {
        let stop = &self.values["stop"];
        let texts = stop.as_array().cloned().unwrap_or_else(|| vec![stop.clone()]);
        let texts = texts.iter().filter_map(Value::as_str).filter(|text| !text.is_empty());
        texts.map(ToString::to_string).collect()
    }

    pub fn read(slice: &[u8]) -> Result<Self, Failure> {
        let text = text(slice)?;
        let compact: String = text.chars().filter(|next| !next.is_whitespace()).take(20).collect();
        let starts = ["{\"messages\"", "{\"question\"", "[{\"role\"", "[{\"content\""];
        let values = serde_json::from_str::<Value>(&text);
        let values = match values {
            Err(error) if starts.iter().any(|start| compact.starts_with(start)) => {
                return Err(Failure::Slice(format!("the conversation is no JSON: {error}")));
            }
            values => values.unwrap_or_default(),
        };
        let is_message = |value: &Value| value["role"].is_string();
        let messages = match &values {
            Value::Array(messages) if messages.iter().all(is_message) => Some(messages),
            values => values["messages"].as_array(),
        };
        let prompt = match (messages, values["question"].as_str()) {
            (Some(messages), _) => {
                let messages = messages.iter().map(message).collect::<Result<Vec<_>, _>>()?;
                if messages.is_empty() {
                    return Err(Failure::Slice("`messages` is empty; write a question".into()));
                }
                Prompt::Messages(messages)
            }
            (None, Some(question)) => Prompt::Text(question.to_string()),
            (None, None) => {
                return Ok(Self { prompt: Prompt::Text(text), answer: None, values: Value::Null });
            }
        };
        let answer = values["answer"].as_str().map(ToString::to_string);
        Ok(Self { prompt, answer, values })
    }
}

/// Returns a message whose content is one text: clients may send it in parts.
fn message(value: &Value) -> Result<Value, Failure> {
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
        Failure::Slice(
            "each message has a `role` and a text as `content`, such as \
             {\"role\": \"user\", \"content\": \"Hello\"}"
                .into(),
        )
    })?;
    message["content"] = json!(text);
    Ok(message)
}

/// Reads text as people save it: UTF-8, or UTF-16 with a byte order mark; without space around it,
/// and with the ends of lines as on Unix.
pub fn text(bytes: &[u8]) -> Result<String, Failure> {
    let units = |from: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes[2..].as_chunks();
        let units: Vec<u16> = pairs.iter().map(|pair| from(*pair)).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes),
        _ => {
            let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            std::str::from_utf8(bytes).ok().map(ToString::to_string)
        }
    };
    let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
        Failure::Slice("the slice is no text in UTF-8; save it as UTF-8, or convert it".into())
    })?;
    match text.trim() {
        "" => Err(Failure::Slice("the text is empty; write something in it".into())),
        text => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}
