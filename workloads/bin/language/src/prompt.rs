//! The input of text generation: a plain prompt, or a request in JSON.
//!
//! An error names the field that is at fault first, and the node's HTTP routes rely on that.

use std::collections::BTreeMap;

use runtime::Failure;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::options::{SAMPLING_FIELDS, SamplingOptions};

/// Most completions of one input, and most alternatives for a token, as at OpenAI.
const CHOICES_MAX: usize = 128;
const TOP_LOGPROBS_MAX: usize = 20;

/// Fields that a request for an OpenAI server has, and that do not affect the output.
const HARMLESS: [&str; 3] = ["model", "stream", "user"];

#[derive(Clone, Debug, PartialEq)]
pub enum Prompt {
    /// A message of the user, or for a base model the text to continue.
    Text(String),
    /// Messages with `role` and `content`, for a chat template.
    Messages(Vec<Value>),
    /// A text to continue, without the chat template.
    Raw(String),
}

/// The end of a rendered conversation.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Ending {
    /// The start of a new message of the assistant.
    #[default]
    GenerationPrompt,
    /// The end of the last message.
    Closed,
    /// The content of the last message, which the model continues.
    Continued,
}

/// The fields that only the chat template reads.
#[derive(Clone, Debug, Default)]
pub struct TemplateOptions {
    pub ending: Ending,
    pub variables: Map<String, Value>,
    pub reasoning_effort: Option<String>,
    /// Whether a model that cannot reason ignores the effort, instead of refusing it.
    pub is_effort_a_hint: bool,
}

/// A response format or the function of a tool, with the JSON Schema that the output must match.
/// Another field is most likely a misplaced part of the schema.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OutputSchema {
    #[serde(default)]
    pub name: String,
    #[serde(rename = "description")]
    _description: Option<String>,
    #[serde(alias = "parameters")]
    pub schema: Option<Map<String, Value>>,
    /// Whether a keyword that cannot be enforced is an error instead of a note.
    pub strict: Option<bool>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum ResponseFormat {
    Text,
    JsonObject,
    JsonSchema { json_schema: OutputSchema },
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Texts {
    One(String),
    Several(Vec<String>),
}

#[derive(Debug, Default)]
pub struct GenerationInput {
    pub prompts: Vec<Prompt>,
    /// Number of completions of each prompt.
    pub choices: usize,
    pub template: TemplateOptions,
    pub sampling: SamplingOptions,
    pub stop_sequences: Vec<String>,
    pub logit_bias: BTreeMap<u32, f32>,
    /// Number of alternatives for each token. `None` reports no log probabilities.
    pub top_logprobs: Option<usize>,
    pub schema: Option<OutputSchema>,
    /// The fields `tools`, `tool_choice` and `parallel_tool_calls`, in OpenAI's format.
    pub tools: Vec<Value>,
    pub tool_choice: Option<Value>,
    pub parallel_tool_calls: Option<bool>,
    /// A completion to verify.
    pub answer: Option<String>,
}

/// The fields of a JSON input that are not yet read.
struct Fields(Map<String, Value>);

impl GenerationInput {
    pub fn of_text(text: String, sampling: &SamplingOptions) -> Self {
        let prompts = vec![Prompt::Text(text)];
        Self { prompts, choices: 1, sampling: sampling.clone(), ..Self::default() }
    }

    /// Parses a slice, whose fields override `sampling`.
    pub fn parse(slice: &[u8], sampling: &SamplingOptions) -> Result<Self, Failure> {
        let text = hf_model::text::decode(slice)?;
        let Some(mut fields) = Fields::parse(&text)? else {
            return Ok(Self::of_text(text, sampling));
        };
        let prompts = fields.prompts()?;
        let choices = fields.take_if("n", |n: &usize| (1..=CHOICES_MAX).contains(n))?.unwrap_or(1);
        if !(1..=CHOICES_MAX).contains(&(prompts.len() * choices)) {
            return Err(Failure::Input(format!(
                "invalid number of texts in `raw_prompt`; an input has 1 to {CHOICES_MAX} choices"
            )));
        }
        let is_bias = |all: &BTreeMap<u32, f32>| all.values().all(|bias| bias.abs() <= 100.0);
        let top_logprobs = fields.take_if("top_logprobs", |top| *top <= TOP_LOGPROBS_MAX)?;
        let has_logprobs = fields.take("logprobs")? == Some(true);
        let input = Self {
            template: fields.template_options(prompts[0].last_answer())?,
            prompts,
            choices,
            sampling: fields.sampling(sampling)?,
            stop_sequences: fields.texts("stop")?.into_iter().filter(|it| !it.is_empty()).collect(),
            logit_bias: fields.take_if("logit_bias", is_bias)?.unwrap_or_default(),
            top_logprobs: (has_logprobs || top_logprobs > Some(0))
                .then(|| top_logprobs.unwrap_or_default()),
            schema: fields.take("response_format")?.and_then(ResponseFormat::schema),
            tools: fields.take("tools")?.unwrap_or_default(),
            tool_choice: fields.take("tool_choice")?,
            parallel_tool_calls: fields.take("parallel_tool_calls")?,
            answer: fields.take("answer")?,
        };
        for name in fields.0.keys().filter(|name| !HARMLESS.contains(&name.as_str())) {
            eprintln!("note: the field `{name:.64}` of the input is unknown, and has no effect");
        }
        Ok(input)
    }

    /// Returns a field whose result does not fit into a plain text.
    pub fn field_that_needs_json(&self) -> Option<&'static str> {
        let fields = [
            ("n", self.choices > 1),
            ("raw_prompt", self.prompts.len() > 1),
            ("logprobs", self.top_logprobs.is_some()),
            ("tools", !self.tools.is_empty()),
        ];
        fields.into_iter().find(|(_, is_set)| *is_set).map(|(name, _)| name)
    }
}

impl Prompt {
    /// Returns the last message, if it is the assistant's.
    fn last_answer(&self) -> Option<&Value> {
        self.last_message().filter(|last| last["role"] == "assistant")
    }

    pub fn last_message(&self) -> Option<&Value> {
        if let Self::Messages(messages) = self { messages.last() } else { None }
    }
}

impl ResponseFormat {
    fn schema(self) -> Option<OutputSchema> {
        match self {
            Self::Text => None,
            Self::JsonObject => Some(OutputSchema::default()),
            Self::JsonSchema { json_schema } => Some(json_schema),
        }
    }
}

impl Fields {
    /// Returns `None` if the text is a plain prompt.
    fn parse(text: &str) -> Result<Option<Self>, Failure> {
        let compact: String = text.chars().filter(|next| !next.is_whitespace()).take(20).collect();
        let starts = ["{\"messages\"", "{\"question\"", "[{\"role\"", "[{\"content\""];
        let is_message = |value: &Value| value["role"].is_string();
        let has_prompt = |fields: &Map<String, Value>| {
            fields.get("messages").is_some_and(Value::is_array)
                || fields.get("question").is_some_and(Value::is_string)
                || fields.contains_key("raw_prompt")
        };
        match serde_json::from_str(text) {
            Ok(Value::Object(fields)) if has_prompt(&fields) => Ok(Some(Self(fields))),
            Ok(Value::Array(messages)) if messages.iter().all(is_message) => {
                Ok(Some(Self(Map::from_iter([("messages".into(), messages.into())]))))
            }
            Err(error) if starts.iter().any(|start| compact.starts_with(start)) => {
                Err(Failure::Input(format!("the conversation is not valid JSON: {error}")))
            }
            _ => Ok(None),
        }
    }

    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Failure> {
        self.take_if(name, |_| true)
    }

    /// Removes a field and converts it. Null is the same as no field.
    fn take_if<T: DeserializeOwned>(
        &mut self,
        name: &str,
        is_valid: impl FnOnce(&T) -> bool,
    ) -> Result<Option<T>, Failure> {
        let value = self.0.shift_remove(name).filter(|value| !value.is_null());
        let convert = |value: Value| {
            T::deserialize(&value).ok().filter(is_valid).ok_or_else(|| invalid(name, &value))
        };
        value.map(convert).transpose()
    }

    fn texts(&mut self, name: &str) -> Result<Vec<String>, Failure> {
        Ok(match self.take(name)? {
            None => vec![],
            Some(Texts::One(text)) => vec![text],
            Some(Texts::Several(texts)) => texts,
        })
    }

    fn prompts(&mut self) -> Result<Vec<Prompt>, Failure> {
        if let Some(messages) = self.take::<Vec<Value>>("messages")? {
            if messages.is_empty() {
                return Err(Failure::input("`messages` is empty; add a message"));
            }
            let messages = messages.into_iter().map(normalize_message);
            return Ok(vec![Prompt::Messages(messages.collect::<Result<_, _>>()?)]);
        }
        match self.take("question")? {
            Some(question) => Ok(vec![Prompt::Text(question)]),
            None => Ok(self.texts("raw_prompt")?.into_iter().map(Prompt::Raw).collect()),
        }
    }

    fn sampling(&mut self, defaults: &SamplingOptions) -> Result<SamplingOptions, Failure> {
        let mut sampling = defaults.clone();
        for name in SAMPLING_FIELDS {
            let Some(value) = self.take::<Value>(name)? else { continue };
            let changed = sampling.with(name, &value.to_string());
            sampling = changed.ok_or_else(|| invalid(name, &value))?;
        }
        Ok(sampling)
    }

    /// The model continues `last_answer` unless a field says otherwise, as in llama.cpp.
    fn template_options(
        &mut self,
        last_answer: Option<&Value>,
    ) -> Result<TemplateOptions, Failure> {
        let has_calls = last_answer.is_some_and(|it| it["tool_calls"].is_array());
        let continues = self.take("continue_final_message")?;
        let ending = match (continues, self.take("add_generation_prompt")?) {
            (Some(true), Some(true)) => {
                return Err(Failure::input(
                    "`continue_final_message` excludes `add_generation_prompt`; remove one",
                ));
            }
            (Some(true), _) if has_calls => {
                return Err(Failure::input(
                    "`continue_final_message` cannot continue tool calls; add their results",
                ));
            }
            (Some(true), _) => Ending::Continued,
            (_, Some(false)) => Ending::Closed,
            (None, None) if last_answer.is_some() && !has_calls => Ending::Continued,
            _ => Ending::GenerationPrompt,
        };
        let variables = self.take("chat_template_kwargs")?.unwrap_or_default();
        let effort: Option<String> = self.take("reasoning_effort")?;
        let is_effort_a_hint = effort.is_none();
        let reasoning_effort = effort.or(self.take("reasoning_effort_hint")?);
        Ok(TemplateOptions { ending, variables, reasoning_effort, is_effort_a_hint })
    }
}

/// Returns the error for the value of a field.
pub fn invalid(name: &str, value: &Value) -> Failure {
    let value = value.to_string().replace('`', "'");
    Failure::Input(format!("invalid value {value:.200} for `{name}` in the input"))
}

/// Gives a message the form that chat templates expect: `content` is one string, `developer` is
/// `system`, and the arguments of a tool call are an object.
fn normalize_message(mut message: Value) -> Result<Value, Failure> {
    let part = |part: &Value| part["text"].as_str().map(ToString::to_string);
    let text = match &message["content"] {
        Value::String(text) => Some(text.clone()),
        Value::Array(parts) => {
            parts.iter().map(part).collect::<Option<Vec<_>>>().map(|parts| parts.join("\n"))
        }
        Value::Null if message["tool_calls"].is_array() => Some(String::new()),
        Value::Null if message["reasoning_content"].is_string() => Some(String::new()),
        _ => None,
    };
    let text = text.filter(|_| message["role"].is_string()).ok_or_else(|| {
        Failure::input(
            "each message needs a `role` and text `content`, for example {\"role\": \"user\", \
             \"content\": \"Hello\"}",
        )
    })?;
    message["content"] = json!(text);
    if message["role"] == "developer" {
        message["role"] = json!("system");
    }
    // Templates test whether a message has a field.
    if let Some(fields) = message.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != json!([]));
    }
    let calls = message.get_mut("tool_calls").and_then(Value::as_array_mut);
    calls.into_iter().flatten().try_for_each(normalize_call)?;
    Ok(message)
}

fn normalize_call(call: &mut Value) -> Result<(), Failure> {
    let Some(name) = call["function"]["name"].as_str() else {
        return Err(Failure::input("`messages`: a tool call needs a `function` with a `name`"));
    };
    let arguments = match &call["function"]["arguments"] {
        Value::Null => Some(Map::new()),
        Value::String(text) if text.trim().is_empty() => Some(Map::new()),
        Value::String(text) => serde_json::from_str(text).ok(),
        arguments => arguments.as_object().cloned(),
    };
    let arguments = arguments.ok_or_else(|| {
        Failure::Input(format!(
            "`messages`: the arguments of a call of {name:.64} are not a JSON object; if the token \
             limit has cut the call, remove it and repeat its request with a higher limit"
        ))
    })?;
    call["function"]["arguments"] = arguments.into();
    Ok(())
}
