//! Decodes text files: UTF-8, or UTF-16 with a byte order mark.

pub use hf_settings::encoding::decode_lossy;
use runtime::Failure;
use serde_json::Value;

/// Fields in which other programs take a list of texts.
const LIST_FIELDS: [&str; 6] = ["text", "texts", "input", "inputs", "sentences", "documents"];

/// The input of an encoder: plain text, or `text` and `text_pair` in the JSON of Transformers'
/// pipelines.
#[derive(Debug, PartialEq)]
pub struct TextInput {
    pub text: String,
    pub pair: Option<String>,
}

impl TextInput {
    pub fn parse(slice: &[u8]) -> Result<Self, Failure> {
        let text = decode(slice)?;
        let json: Value = serde_json::from_str(&text).unwrap_or_default();
        let field = |name: &str| json[name].as_str().map(str::to_string);
        if let Some(text) = field("text") {
            return Ok(Self { text, pair: field("text_pair") });
        }
        let is_list = |value: &Value| {
            let is_text = |item: &Value| item.is_string() || item.is_object() || item.is_array();
            value.as_array().is_some_and(|items| items.iter().any(is_text))
        };
        let mut values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        let is_json_lines = (0..2).all(|_| matches!(values.next(), Some(Ok(Value::Object(_)))));
        if is_json_lines || is_list(&json) || LIST_FIELDS.iter().any(|name| is_list(&json[name])) {
            return Err(Failure::input(
                "the input is a list in JSON, but a run takes one text; send each text by itself, \
                 use /v1/embeddings, or use `lines` or `column=` with a model in safetensors; \
                 {\"text\": \"...\"} quotes a text that looks like JSON",
            ));
        }
        Ok(Self { text, pair: None })
    }
}

/// Decodes a model's input. Trims it and normalizes line breaks, as Python's libraries do.
pub fn decode(bytes: &[u8]) -> Result<String, Failure> {
    let text = hf_settings::encoding::decode(bytes).filter(|text| !text.contains('\0'));
    match text.as_deref().map(str::trim) {
        None => Err(Failure::input("the input is not UTF-8 text; save it as UTF-8")),
        Some("") => Err(Failure::input("the text is empty; send at least one character")),
        Some(text) => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}
