//! The chat template of a model: how a conversation becomes one text.

use std::path::Path;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, Error, ErrorKind};
use minijinja_contrib::pycompat::unknown_method_callback;
use serde_json::{Map, Value, json};

use crate::config::json;
use crate::failure::Failure;
use crate::question::Prompt;

const NAME: &str = "chat";

#[derive(Debug)]
pub struct Chat {
    environment: Environment<'static>,
    /// Tokens that templates name, by the names of their keys.
    tokens: Map<String, Value>,
}

impl Chat {
    /// Returns `None` if the model has no template: it then continues texts.
    pub fn read(assets: &Path) -> Result<Option<Self>, Failure> {
        let settings = json(assets, "tokenizer_config");
        let template = std::fs::read_to_string(assets.join("chat_template.jinja")).ok();
        let template = template
            .or_else(|| template_in(&json(assets, "chat_template")))
            .or_else(|| template_in(&settings));
        let Some(template) = template else { return Ok(None) };
        // This block marks what a training learns from, and is unknown to the library.
        let template = template
            .replace("% generation ", "% if true ")
            .replace("%- generation ", "%- if true ")
            .replace("endgeneration", "endif");
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
        environment.set_syntax(syntax.map_err(|error| Failure::Model(error.to_string()))?);
        environment.set_unknown_method_callback(unknown_method_callback);
        environment.add_function("raise_exception", |message: String| {
            Err::<String, _>(Error::new(ErrorKind::InvalidOperation, message))
        });
        environment.add_filter("tojson", |value: minijinja::Value| {
            serde_json::to_string(&value)
                .map_err(|error| Error::new(ErrorKind::BadSerialization, error.to_string()))
        });
        environment.add_template_owned(NAME, template).map_err(|error| {
            Failure::Model(format!("the model's chat template cannot be used: {error}"))
        })?;
        let names = ["bos_token", "eos_token", "unk_token", "pad_token"];
        let token = |name: &str| Some((name.to_string(), json!(special(&settings, name)?)));
        let tokens = names.into_iter().filter_map(token).collect();
        Ok(Some(Self { environment, tokens }))
    }

    /// Returns the text after which the model writes its answer.
    pub fn text(&self, prompt: &Prompt, system: Option<&str>) -> Result<String, Failure> {
        let mut messages = match prompt {
            Prompt::Text(text) => vec![json!({ "role": "user", "content": text })],
            Prompt::Messages(messages) => messages.clone(),
        };
        if let Some(system) = system
            && messages.first().is_none_or(|first| first["role"] != "system")
        {
            messages.insert(0, json!({ "role": "system", "content": system }));
        }
        let mut context = self.tokens.clone();
        context.insert("messages".into(), messages.into());
        context.insert("add_generation_prompt".into(), true.into());
        let template = self.environment.get_template(NAME);
        let text = template.and_then(|template| template.render(Serde(&context)));
        text.map_err(|error| {
            let reason = error.detail().map_or_else(|| error.to_string(), ToString::to_string);
            Failure::Slice(format!("the model's chat template refuses the conversation: {reason}"))
        })
    }
}

/// Returns the template among settings, or of several the one without a special purpose.
fn template_in(settings: &Value) -> Option<String> {
    let template = match &settings["chat_template"] {
        Value::Array(all) => {
            &all.iter().find(|template| template["name"] == "default")?["template"]
        }
        template => template,
    };
    template.as_str().map(ToString::to_string)
}

/// Returns the text of a special token, which older files describe by an object.
pub fn special<'a>(settings: &'a Value, name: &str) -> Option<&'a str> {
    settings[name].as_str().or_else(|| settings[name]["content"].as_str())
}
