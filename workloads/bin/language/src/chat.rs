//! Chat templates: they render a conversation as one prompt.

use std::path::Path;

use hf_model::assets::json;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, Error, ErrorKind};
use minijinja_contrib::pycompat::unknown_method_callback;
use runtime::Failure;
use serde_json::{Map, Value, json};

use crate::prompt::Prompt;

const NAME: &str = "chat";

#[derive(Debug)]
pub struct ChatTemplate {
    environment: Environment<'static>,
    /// Template variables such as `bos_token`.
    special_tokens: Map<String, Value>,
}

impl ChatTemplate {
    /// Returns `None` for a base model, which has no template.
    pub fn load(assets: &Path) -> Result<Option<Self>, Failure> {
        let config = json(assets, "tokenizer_config");
        let template = std::fs::read_to_string(assets.join("chat_template.jinja")).ok();
        let template = template
            .or_else(|| template_in(&json(assets, "chat_template")))
            .or_else(|| template_in(&config));
        let Some(template) = template else { return Ok(None) };
        // The `generation` block marks the loss mask for training. MiniJinja does not know it.
        let template = template
            .replace("% generation ", "% if true ")
            .replace("%- generation ", "%- if true ")
            .replace("endgeneration", "endif");
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
        environment.set_syntax(syntax.map_err(|error| Failure::Input(error.to_string()))?);
        environment.set_unknown_method_callback(unknown_method_callback);
        environment.add_function("raise_exception", |message: String| {
            Err::<String, _>(Error::new(ErrorKind::InvalidOperation, message))
        });
        environment.add_filter("tojson", |value: minijinja::Value| {
            serde_json::to_string(&value)
                .map_err(|error| Error::new(ErrorKind::BadSerialization, error.to_string()))
        });
        environment.add_template_owned(NAME, template).map_err(|error| {
            Failure::Input(format!("cannot parse the model's chat template: {error}"))
        })?;
        let names = ["bos_token", "eos_token", "unk_token", "pad_token"];
        let token = |name: &str| Some((name.to_string(), json!(special_token(&config, name)?)));
        let special_tokens = names.into_iter().filter_map(token).collect();
        Ok(Some(Self { environment, special_tokens }))
    }

    /// Renders the conversation, followed by the generation prompt.
    pub fn render(&self, prompt: &Prompt, system: Option<&str>) -> Result<String, Failure> {
        let mut messages = match prompt {
            Prompt::Text(text) => vec![json!({ "role": "user", "content": text })],
            Prompt::Messages(messages) => messages.clone(),
        };
        if let Some(system) = system
            && messages.first().is_none_or(|first| first["role"] != "system")
        {
            messages.insert(0, json!({ "role": "system", "content": system }));
        }
        let mut context = self.special_tokens.clone();
        context.insert("messages".into(), messages.into());
        context.insert("add_generation_prompt".into(), true.into());
        let template = self.environment.get_template(NAME);
        let text = template.and_then(|template| template.render(Serde(&context)));
        text.map_err(|error| {
            let reason = error.detail().map_or_else(|| error.to_string(), ToString::to_string);
            Failure::Input(format!("the model's chat template rejects the conversation: {reason}"))
        })
    }
}

/// Returns the `chat_template` of a config file; from a list, the one named `default`.
fn template_in(config: &Value) -> Option<String> {
    let template = match &config["chat_template"] {
        Value::Array(all) => {
            &all.iter().find(|template| template["name"] == "default")?["template"]
        }
        template => template,
    };
    template.as_str().map(ToString::to_string)
}

/// Returns the text of a special token, which is a string or an `AddedToken` object.
pub fn special_token<'a>(config: &'a Value, name: &str) -> Option<&'a str> {
    config[name].as_str().or_else(|| config[name]["content"].as_str())
}
