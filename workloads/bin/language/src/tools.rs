//! Tool calls: their syntax, the grammar that enforces it, and their parser.
//!
//! Each model family writes a call in its own way. The chat template shows which, when it renders a
//! sample call.

use hf_model::tokenizer::AddSpecialTokens;
use runtime::Failure;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::chat::ChatTemplate;
use crate::grammar::json_rule;
use crate::prompt::{Ending, GenerationInput, OutputSchema, TemplateOptions, invalid};
use crate::tokenizer::TextTokenizer;

/// The parts of the sample call, and the content of a sample message without a call.
const NAME: &str = "sample_name";
const ARGUMENTS: &str = r#"{"sample": 1}"#;
const CONTENT: &str = "SAMPLE";

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ToolCall {
    name: String,
    /// A JSON object, which the token limit may have cut.
    arguments: String,
}

/// The text of a call is `marker`, `before_name`, the name, `before_arguments`, the arguments and
/// `end`.
#[derive(Debug)]
struct CallSyntax {
    /// The text by which a model starts a call, such as `<tool_call>`.
    marker: String,
    before_name: String,
    before_arguments: String,
    end: String,
    /// The text between two calls, if a message may have several.
    separator: Option<String>,
}

/// The tools that a completion can call.
#[derive(Debug)]
pub struct Tools {
    functions: Vec<OutputSchema>,
    syntax: CallSyntax,
    /// Whether a completion must call a tool.
    is_required: bool,
}

impl Tools {
    /// Returns `None` if the input allows no calls.
    pub fn of(
        input: &GenerationInput,
        chat: Option<&ChatTemplate>,
        tokenizer: &TextTokenizer,
    ) -> Result<Option<Self>, Failure> {
        let choice = input.tool_choice.clone().unwrap_or_else(|| json!("auto"));
        if choice == "none" || choice == "auto" && input.tools.is_empty() {
            return Ok(None);
        }
        let function = |tool: &Value| {
            let function = OutputSchema::deserialize(&tool["function"]).ok();
            function.filter(|it| !it.name.is_empty()).ok_or_else(|| invalid("tools", tool))
        };
        let mut functions: Vec<_> = input.tools.iter().map(function).collect::<Result<_, _>>()?;
        let is_named = choice != "auto" && choice != "required";
        functions.retain(|function| !is_named || choice["function"]["name"] == *function.name);
        if functions.is_empty() {
            return Err(Failure::input(
                "invalid `tool_choice`; it is auto, none, required or a function in `tools`",
            ));
        }
        let syntax = chat.and_then(|chat| CallSyntax::of(chat, &input.tools, tokenizer));
        let mut syntax = syntax.ok_or_else(|| {
            Failure::input(
                "`tools` needs a model whose chat template has tool calls in JSON, such as Qwen3",
            )
        })?;
        syntax.separator.take_if(|_| is_named || input.parallel_tool_calls == Some(false));
        Ok(Some(Self { functions, syntax, is_required: choice != "auto" }))
    }

    /// Returns the text that ends the content of a completion, and starts its calls.
    pub fn marker(&self) -> &str {
        &self.syntax.marker
    }

    /// Returns the grammar of a completion. `schema` applies to a completion without calls.
    pub fn grammar(&self, schema: Option<&OutputSchema>) -> String {
        let CallSyntax { marker, before_name, before_arguments, end, separator } = &self.syntax;
        let literal =
            |text: &str| if text.is_empty() { "".into() } else { json!(text).to_string() };
        let (marker, end) = (literal(marker), literal(end));
        let start = match schema {
            _ if self.is_required => format!("start: {marker} calls"),
            Some(schema) => format!("start: json | {marker} calls\njson: {}", json_rule(schema)),
            None => format!("start: TEXT | text calls\ntext[lazy]: TEXT {marker}\nTEXT: /(?s:.*)/"),
        };
        let more = separator.as_ref().map(|it| format!("({} {marker} call)*", literal(it)));
        let mut rules = vec![start, format!("calls: call {}", more.unwrap_or_default())];
        let mut calls = vec![];
        for (index, function) in self.functions.iter().enumerate() {
            let head = literal(&format!("{before_name}{}{before_arguments}", function.name));
            calls.push(format!("{head} arguments{index} {end}"));
            let mut parameters = function.clone();
            let none = || [("additionalProperties".into(), false.into())].into_iter().collect();
            parameters.schema.get_or_insert_with(none).entry("type").or_insert("object".into());
            rules.push(format!("arguments{index}: {}", json_rule(&parameters)));
        }
        rules.push(format!("call: {}\n", calls.join(" | ")));
        rules.join("\n")
    }

    /// Splits a completion into its content and its calls.
    pub fn parse<'a>(&self, text: &'a str) -> (&'a str, Vec<ToolCall>) {
        let start = text.find(self.marker()).unwrap_or(text.len());
        let (mut calls, mut rest) = (vec![], &text[start..]);
        while let Some((call, after)) = self.parse_call(rest) {
            calls.push(call);
            rest = after;
        }
        (if calls.is_empty() { text } else { &text[..start] }, calls)
    }

    /// Returns the next call, and the text after its arguments.
    fn parse_call<'a>(&self, text: &'a str) -> Option<(ToolCall, &'a str)> {
        let text = text.split_once(self.marker())?.1.strip_prefix(&self.syntax.before_name)?;
        let (name, text) = self.functions.iter().find_map(|OutputSchema { name, .. }| {
            Some((name, text.strip_prefix(name)?.strip_prefix(&self.syntax.before_arguments)?))
        })?;
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        let end = values.next().and_then(Result::ok).map_or(text.len(), |_| values.byte_offset());
        Some((ToolCall { name: name.clone(), arguments: text[..end].into() }, &text[end..]))
    }

    /// Returns the text in which the model has written `calls`.
    pub fn format(&self, calls: &[ToolCall]) -> String {
        let CallSyntax { marker, before_name, before_arguments, end, separator } = &self.syntax;
        let format = |ToolCall { name, arguments }: &ToolCall| {
            format!("{marker}{before_name}{name}{before_arguments}{arguments}{end}")
        };
        calls.iter().map(format).collect::<Vec<_>>().join(separator.as_deref().unwrap_or_default())
    }
}

impl CallSyntax {
    /// Returns `None` unless the template renders `tools`, and a call with arguments in JSON.
    fn of(chat: &ChatTemplate, tools: &[Value], tokenizer: &TextTokenizer) -> Option<Self> {
        let options = TemplateOptions { ending: Ending::Closed, ..TemplateOptions::default() };
        let render = |reply: Value, tools: &[Value]| {
            let messages = [json!({ "role": "user", "content": "Hello" }), reply];
            let text = chat.render(&messages, tools, &options).ok()?;
            // The text of a completion has no special tokens.
            tokenizer.decode(&tokenizer.encode(&text, AddSpecialTokens::No).ok()?).ok()
        };
        let reply = json!({ "role": "assistant", "content": CONTENT });
        let plain = render(reply.clone(), tools)?;
        if render(reply, &[]).is_some_and(|without_tools| without_tools == plain) {
            return None;
        }
        // The calls are the difference from the message without a call.
        let (before, after) = plain.rsplit_once(CONTENT)?;
        let calls = |count: usize| {
            let function = json!({ "name": NAME, "arguments": { "sample": 1 } });
            let call = json!({ "id": "sample123", "type": "function", "function": function });
            let calls = vec![call; count];
            let reply = json!({ "role": "assistant", "content": "", "tool_calls": calls });
            let text = render(reply, tools)?;
            let same = text.chars().zip(before.chars()).take_while(|(a, b)| a == b);
            let text = &text[same.map(|(next, _)| next.len_utf8()).sum()..];
            Some(text.strip_suffix(after).unwrap_or(text).trim().to_string())
        };
        let call = calls(1)?;
        let (head, rest) = call.split_once(NAME)?;
        let (before_arguments, end) = rest.split_once(ARGUMENTS)?;
        let marker = head.lines().next()?;
        let between = |two: String| Some(two.strip_prefix(&call)?.strip_suffix(&call)?.to_string());
        Some(Self {
            marker: marker.into(),
            before_name: head[marker.len()..].into(),
            before_arguments: before_arguments.into(),
            end: end.into(),
            separator: calls(2).and_then(between),
        })
    }
}
