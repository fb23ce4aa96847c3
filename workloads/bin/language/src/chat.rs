//! Chat templates: they render a conversation as one prompt, as `apply_chat_template` of
//! Transformers does.

mod python;
mod history;
mod order;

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

const FILE: &str = "chat_template.jinja";

/// Marks a place in a message, to find it in the rendered text.
const MARKER: &str = "CHAT_TEMPLATE_MARKER";

/// The efforts beyond `low` and `high`, each with the next more common one.
const RARE_EFFORTS: [(&str, &str); 4] =
    [("none", "minimal"), ("minimal", "low"), ("max", "xhigh"), ("xhigh", "high")];

const SPECIAL_TOKENS: [&str; 7] =
    ["bos_token", "eos_token", "unk_token", "sep_token", "pad_token", "cls_token", "mask_token"];

#[derive(Debug)]
pub struct ChatTemplate {
    environment: Environment<'static>,
    /// Template variables such as `bos_token`.
    special_tokens: Map<String, Value>,
    /// The source of the default template.
    source: String,
}

impl ChatTemplate {
    /// Returns `None` for a base model, which has no template.
    pub fn load(assets: &Path) -> Result<Option<Self>, Failure> {
        let config = json(assets, "tokenizer_config")?;
        Self::new(assets, &[&json(assets, "chat_template")?, &config], &config)
    }

    /// Returns the template of a GGUF file, whose `config` has the fields of a
    /// `tokenizer_config.json`.
    pub fn of_config(assets: &Path, config: &Value) -> Result<Option<Self>, Failure> {
        let is_replaced = assets.join(FILE).exists();
        Self::new(assets, if is_replaced { &[] } else { std::slice::from_ref(&config) }, config)
    }

    /// Takes the template in [`FILE`], or else the first one in `sources`.
    fn new(assets: &Path, sources: &[&Value], config: &Value) -> Result<Option<Self>, Failure> {
        let file = hf_model::assets::text(assets, FILE)?;
        let named = |name| sources.iter().find_map(|source| template_in(source, name));
        let Some(default) = file.or_else(|| named(DEFAULT)) else { return Ok(None) };
        let source = default.clone();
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
        Ok(Some(Self { environment, special_tokens, source }))
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.source.contains(text)
    }

    /// Returns the prompt for a conversation, in the first form that the template renders in full.
    /// A client sends its history with each turn, so one refused message would end a conversation.
    pub fn prompt(
        &self,
        messages: &[Value],
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<String, Failure> {
        let mut messages = messages.to_vec();
        let mut tools = tools.to_vec();
        history::pair_results(&mut messages);
        if let Ok(prompt) = self.whole_prompt(messages.clone(), &tools, options) {
            return Ok(prompt);
        }
        history::shorten_ids(&mut messages);
        tools.iter_mut().for_each(history::complete_tool);
        self.whole_prompt(messages.clone(), &tools, options).or_else(|refusal| {
            let mut forms = order::FORMS.iter().map(|form| form(&messages));
            let prompt = forms.find_map(|form| self.whole_prompt(form, &tools, options).ok());
            let prompt = prompt.ok_or(refusal)?;
            eprintln!("note: messages are joined or split, as the model's chat template demands");
            Ok(prompt)
        })
    }

    /// Fails if the template would omit a part of the conversation.
    fn whole_prompt(
        &self,
        mut messages: Vec<Value>,
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<String, Failure> {
        if self.mentions("message.thinking") {
            messages.iter_mut().for_each(history::reasoning_to_thinking);
        } else if self.mentions("[THINK]") && !self.mentions("reasoning_content") {
            messages.iter_mut().for_each(history::reasoning_to_content);
        }
        let mut prompt = self.render(&messages, tools, options)?;
        let mut omitted = self.omitted(&messages, tools, options)?;
        if omitted.is_some_and(|place| place.message == 0)
            && let Some(moved) = history::system_to_last_question(&messages)
            && self.has_system_role()
        {
            prompt = self.render(&moved, tools, options)?;
            omitted = self.omitted(&moved, tools, options)?;
            omitted.iter_mut().for_each(|place| place.message += 1);
            omitted.map_or(Ok(()), |place| Err(place.refusal(&messages)))?;
            messages = moved;
        }
        omitted.map_or(Ok(()), |place| Err(place.refusal(&messages)))?;
        if options.ending != Ending::Continued {
            return Ok(prompt);
        }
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
            context.insert("reasoning_effort".into(), json!(self.nearest_effort(effort)));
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

    /// Replaces a rare effort that the template does not list. That of gpt-oss writes any effort
    /// into the prompt, but the model knows only `low`, `medium` and `high`.
    fn nearest_effort<'a>(&self, effort: &'a str) -> &'a str {
        let is_listed =
            |name| ['"', '\''].iter().any(|it| self.mentions(&format!("{it}{name}{it}")));
        let mut nearest = effort;
        for (rare, next) in RARE_EFFORTS {
            if nearest == rare && !is_listed(rare) {
                nearest = next;
            }
        }
        nearest
    }

    /// Returns the first part that does not reach the prompt: many templates skip unknown roles,
    /// calls, or all calls of a message but one.
    fn omitted(
        &self,
        messages: &[Value],
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<Option<Place>, Failure> {
        let mut marked = messages.to_vec();
        let mut places = vec![];
        for (index, message) in marked.iter_mut().enumerate() {
            let mut mark = |text: &mut Value, call| {
                append(text, &format!("{MARKER}{}{MARKER}", places.len()));
                places.push(Place { message: index, call });
            };
            match message.get_mut("tool_calls").and_then(Value::as_array_mut) {
                Some(calls) => (0..)
                    .zip(calls)
                    .for_each(|(at, call)| mark(&mut call["function"]["name"], Some(at))),
                None => mark(&mut message["content"], None),
            }
        }
        let text = self.render(&marked, tools, options)?;
        let found: BTreeSet<usize> = text.split(MARKER).flat_map(str::parse).collect();
        Ok((0..places.len()).find(|index| !found.contains(index)).map(|index| places[index]))
    }

    /// Returns whether the template renders a system message before one question.
    fn has_system_role(&self) -> bool {
        let messages = ["system", "user"].map(|role| json!({ "role": role, "content": "Hello" }));
        matches!(self.omitted(&messages, &[], &TemplateOptions::default()), Ok(None))
    }
}

/// The content of a message, or one of its calls.
#[derive(Clone, Copy)]
struct Place {
    message: usize,
    call: Option<usize>,
}

impl Place {
    fn refusal(self, messages: &[Value]) -> Failure {
        let kind = match self.call {
            Some(0) => "tool call".into(),
            Some(_) => "parallel tool calls".into(),
            None => format!("role {:.32}", messages[self.message]["role"].to_string()),
        };
        Failure::Input(format!(
            "`messages`: the model's chat template does not support the {kind} of message {}; \
             change that message, or use another model",
            self.message + 1
        ))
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
