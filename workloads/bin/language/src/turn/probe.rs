//! Renders sample conversations, whose differences show the syntax of a turn.

use std::collections::BTreeSet;

use hf_model::tokenizer::AddSpecialTokens;
use serde_json::{Value, json};

use crate::chat::ChatTemplate;
use crate::grammar::Vocabulary;
use crate::marks::{mark_of, token_of};
use crate::prompt::{Ending, TemplateOptions};
use crate::tokenizer::TextTokenizer;

/// The parts of the samples. Mistral's templates accept only ids of this length.
pub const CONTENT: &str = "SAMPLE_CONTENT";
pub const NAME: &str = "sample_name";
pub const ID: &str = "sample123";

pub struct Probe<'a> {
    pub chat: &'a ChatTemplate,
    pub tokenizer: &'a TextTokenizer,
    pub vocabulary: Option<&'a Vocabulary>,
    pub eos_tokens: &'a [u32],
}

impl Probe<'_> {
    /// Renders a message of the user and then `more`, or returns `None` if the template refuses.
    pub fn render(&self, more: &[Value], tools: &[Value]) -> Option<String> {
        let options = TemplateOptions { ending: Ending::Closed, ..TemplateOptions::default() };
        let messages = [&[question()], more].concat();
        self.chat.render(&messages, tools, &options).ok()
    }

    /// Replaces the names of control tokens by their marks.
    pub fn marked(&self, text: &str) -> String {
        let tokens = self.tokenizer.encode(text, AddSpecialTokens::No).unwrap_or_default();
        let control = |token| Some((self.vocabulary?.control_name(token)?, mark_of(token)?));
        let controls = BTreeSet::from_iter(tokens).into_iter().filter_map(control);
        controls.fold(text.into(), |text, (name, mark)| text.replace(name, &mark.to_string()))
    }

    /// Returns a marked text up to its first end token.
    pub fn before_end<'t>(&self, text: &'t str) -> &'t str {
        let is_end = |mark| token_of(mark).is_some_and(|token| self.eos_tokens.contains(&token));
        text.split(is_end).next().unwrap_or_default()
    }
}

pub fn question() -> Value {
    json!({ "role": "user", "content": "Hello" })
}

pub fn answer() -> Value {
    json!({ "role": "assistant", "content": CONTENT })
}

/// Returns a message with `count` calls of [`tool`].
pub fn calls(count: usize, arguments: &Value) -> Value {
    let function = json!({ "name": NAME, "arguments": arguments });
    let call = json!({ "id": ID, "type": "function", "function": function });
    json!({ "role": "assistant", "content": "", "tool_calls": vec![call; count] })
}

pub fn tool() -> Value {
    let text = json!({ "type": "string", "description": "A text." });
    let parameters = json!({ "type": "object", "properties": { "a": text }, "required": ["a"] });
    let function = json!({ "name": NAME, "description": "A tool.", "parameters": parameters });
    json!({ "type": "function", "function": function })
}

/// Returns `text` from the first character in which it differs from `other`.
pub fn after_common<'a>(text: &'a str, other: &str) -> &'a str {
    let same = text.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    &text[same.map(|(next, _)| next.len_utf8()).sum()..]
}
