//! Chat templates: they render a conversation as one prompt, as `apply_chat_template` of
//! Transformers does.

mod python;

use std::collections::BTreeSet;
use std::path::Path;

use hf_model::assets::json;
use minijinja::Environment;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use runtime::Failure;
use serde_json::{Map, Value, json};

use crate::prompt::{Ending, TemplateOptions};

/// Names of the templates. Some models have a second one for conversations with tools.
const DEFAULT: &str = "default";
const TOOL_USE: &str = "tool_use";

/// Marks a place in a message, to find it in the rendered text.
const MARKER: &str = "CHAT_TEMPLATE_MARKER";

const SPECIAL_TOKENS: [&str; 7] =
    ["bos_token", "eos_token", "unk_token", "sep_token", "pad_token", "cls_token", "mask_token"];

#[derive(Debug)]
pub struct ChatTemplate {
    environment: Environment<'static>,
    /// Template variables such as `bos_token`.
    special_tokens: Map<String, Value>,
    /// Whether the template has a variable for the model's reasoning.
    has_reasoning: bool,
}

impl ChatTemplate {
    /// Returns `None` for a base model, which has no template.
    pub fn load(assets: &Path) -> Result<Option<Self>, Failure> {
        let config = json(assets, "tokenizer_config");
        let file = std::fs::read_to_string(assets.join("chat_template.jinja")).ok();
        Self::new(file, &[&json(assets, "chat_template"), &config], &config)
    }

    /// Returns the template in the fields of a `tokenizer_config.json`.
    pub fn of_config(config: &Value) -> Result<Option<Self>, Failure> {
        Self::new(None, &[config], config)
    }

    /// Takes the template `file`, or else the first one in `sources`.
    fn new(
        file: Option<String>,
        sources: &[&Value],
        config: &Value,
    ) -> Result<Option<Self>, Failure> {
        let named = |name| sources.iter().find_map(|source| template_in(source, name));
        let Some(default) = file.or_else(|| named(DEFAULT)) else { return Ok(None) };
        let has_reasoning =
            default.contains("enable_thinking") || default.contains("reasoning_effort");
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
        environment.set_syntax(syntax.map_err(|error| Failure::Input(error.to_string()))?);
        python::add_functions(&mut environment);
        let tool_use = named(TOOL_USE).unwrap_or_else(|| default.clone());
        for (name, template) in [(DEFAULT, default), (TOOL_USE, tool_use)] {
            // The `generation` block marks the loss mask for training. MiniJinja does not know it.
            let template = template
                .replace("% generation ", "% if true ")
                .replace("%- generation ", "%- if true ")
                .replace("endgeneration", "endif");
            environment.add_template_owned(name, template).map_err(|error| {
                Failure::Input(format!("cannot parse the model's chat template: {error}"))
            })?;
        }
        let token = |name: &str| Some((name.to_string(), json!(special_token(config, name)?)));
        let special_tokens = SPECIAL_TOKENS.into_iter().filter_map(token).collect();
        Ok(Some(Self { environment, special_tokens, has_reasoning }))
    }

    /// Returns the prompt for a conversation. Fails if the template would omit a part of it.
    pub fn prompt(
        &self,
        messages: &[Value],
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<String, Failure> {
        if !self.has_reasoning && options.reasoning_effort.as_ref().is_some_and(|it| it != "none") {
            return Err(Failure::input(
                "`reasoning_effort` needs a reasoning model, and this is none; remove it",
            ));
        }
        let prompt = self.render(messages, tools, options)?;
        self.check_messages(messages, tools, options)?;
        if options.ending != Ending::Continued {
            return Ok(prompt);
        }
        let mut messages = messages.to_vec();
        messages.last_mut().into_iter().for_each(|last| append(&mut last["content"], MARKER));
        let prompt = self.render(&messages, tools, options)?;
        Ok(prompt.rsplit_once(MARKER).map_or(&*prompt, |(before, _)| before).to_string())
    }

    pub fn render(
        &self,
        messages: &[Value],
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<String, Failure> {
        let mut context = self.special_tokens.clone();
        context.insert("documents".into(), Value::Null);
        if let Some(effort) = &options.reasoning_effort {
            context.insert("reasoning_effort".into(), json!(effort));
            context.insert("enable_thinking".into(), json!(effort != "none"));
        }
        context.extend(options.variables.clone());
        context.insert("messages".into(), messages.into());
        context.insert("tools".into(), json!(Some(tools).filter(|tools| !tools.is_empty())));
        let has_generation_prompt = options.ending == Ending::GenerationPrompt;
        context.insert("add_generation_prompt".into(), has_generation_prompt.into());
        let name = if tools.is_empty() { DEFAULT } else { TOOL_USE };
        let template = self.environment.get_template(name);
        let text = template.and_then(|template| template.render(Serde(&context)));
        text.map_err(|error| {
            let reason = error.detail().map_or_else(|| error.to_string(), ToString::to_string);
            Failure::Input(format!("the model's chat template rejects the conversation: {reason}"))
        })
    }

    /// Checks that each message reaches the prompt: many templates skip unknown roles and calls.
    fn check_messages(
        &self,
        messages: &[Value],
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<(), Failure> {
        const CALL: &str = "/tool_calls/0/function/name";
        let mut marked = messages.to_vec();
        for (index, message) in marked.iter_mut().enumerate() {
            let place = if message.pointer(CALL).is_some() { CALL } else { "/content" };
            let mark = |text| append(text, &format!("{MARKER}{index}{MARKER}"));
            message.pointer_mut(place).map(mark);
        }
        let text = self.render(&marked, tools, options)?;
        let found: BTreeSet<usize> = text.split(MARKER).flat_map(str::parse).collect();
        let Some(index) = (0..messages.len()).find(|index| !found.contains(index)) else {
            return Ok(());
        };
        let kind = match messages[index].pointer(CALL) {
            Some(_) => "tool call".into(),
            None => format!("role {:.32}", messages[index]["role"].to_string()),
        };
        Err(Failure::Input(format!(
            "`messages`: the model's chat template does not support the {kind} of message {}; \
             change that message, or use another model",
            index + 1
        )))
    }
}

fn append(text: &mut Value, suffix: &str) {
    if let Value::String(text) = text {
        text.push_str(suffix);
    }
}

/// Returns a `chat_template` of a config file, which has the default one or a list of named ones.
fn template_in(config: &Value, name: &str) -> Option<String> {
    let template = match &config["chat_template"] {
        Value::Array(all) => &all.iter().find(|template| template["name"] == name)?["template"],
        template => Some(template).filter(|_| name == DEFAULT)?,
    };
    template.as_str().map(ToString::to_string)
}

/// Returns the text of a special token, which is a string or an `AddedToken` object.
pub fn special_token<'a>(config: &'a Value, name: &str) -> Option<&'a str> {
    config[name].as_str().or_else(|| config[name]["content"].as_str())
}
