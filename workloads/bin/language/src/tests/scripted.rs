//! Models that recite a script, and chat templates with the syntax of each family.

use serde_json::{Value, json};

use crate::generator::LanguageModel;

use super::generation::llama;
use super::tiny_model::{SPECIAL_TOKENS, TinyModel, byte_tokenizer};
use super::{failure, text};

/// The control tokens, after [`SPECIAL_TOKENS`]. Other markers are spelled byte by byte.
const CONTROL: [&str; 12] = [
    "<eos>",
    "[CALLS]",
    "[ID]",
    "[ARGS]",
    "[THINK]",
    "[/THINK]",
    "<|start|>",
    "<|channel|>",
    "<|constrain|>",
    "<|message|>",
    "<|\"|>",
    "<|file|>",
];

/// A model with a chat template, and the request that it answers.
pub struct Scripted {
    pub model: TinyModel,
    pub request: Value,
}

/// Returns a template that renders the assistant's message `m` with `assistant`.
fn template(assistant: &str, generation_prompt: &str) -> String {
    format!(
        "{{% if tools %}}tools{{% endif %}}{{% for m in messages %}}\
         {{% if m.role == 'assistant' %}}<|model|>{assistant}<eos>\
         {{% else %}}<|user|>{{{{ m.content }}}}{{% endif %}}{{% endfor %}}\
         {{% if add_generation_prompt %}}<|model|>{generation_prompt}{{% endif %}}"
    )
}

const THINK: &str = "{% if m.reasoning_content %}\
    {{ '<reason>\\n' + m.reasoning_content + '\\n</reason>\\n\\n' }}{% endif %}{{ m.content }}";

/// Qwen3: optional reasoning, and calls in JSON.
pub fn hermes() -> String {
    let calls = "{% for c in m.tool_calls %}{{ '' if loop.first else '\\n' }}\
        {{ '<call>\\n' + c.function | tojson + '\\n</call>' }}{% endfor %}";
    template(&[THINK, calls].concat(), "{{ '<reason></reason>' if enable_thinking is false }}")
}

/// Qwen3.5: the prompt opens the reasoning, and calls are in XML.
pub fn xml() -> String {
    let calls = "{% for c in m.tool_calls %}{{ '' if loop.first else '\\n' }}\
        {{ '<call>\\n<function=' + c.function.name + '>\\n' }}\
        {% for key, value in c.function.arguments | items %}\
        {{ '<parameter=' + key + '>\\n' ~ value ~ '\\n</parameter>\\n' }}{% endfor %}\
        {{ '</function>\\n</call>' }}{% endfor %}";
    template(&[THINK, calls].concat(), "{{ '<reason>\\n' }}")
}

/// Llama 3: one call, as bare JSON.
pub fn bare() -> String {
    let call = "{{ m.content }}{% if m.tool_calls %}{% set f = m.tool_calls[0].function %}\
        {\"name\": \"{{ f.name }}\", \"parameters\": {{ f.arguments | tojson }}}{% endif %}";
    template(call, "")
}

/// Mistral Nemo: a list after a control token, with ids of nine characters. The system message is
/// a part of the last message, if that is the user's.
pub fn nemo() -> String {
    "{% if tools %}tools{% endif %}{% for m in messages if m.role != 'system' %}\
     {% if m.role == 'user' %}<|user|>\
     {{ messages[0].content + '\\n\\n' if loop.last and messages[0].role == 'system' }}\
     {{ m.content }}<|model|>\
     {% elif m.role == 'tool' %}({{ m.tool_call_id }} {{ m.name }}: {{ m.content }})\
     {% elif m.tool_calls %}[CALLS][{% for c in m.tool_calls %}\
     {{ raise_exception('nine') if c.id | length != 9 }}{{ '' if loop.first else ', ' }}\
     {{ (c.function | tojson)[:-1] }}, \"id\": \"{{ c.id }}\"}{% endfor %}]<eos>\
     {% else %}{{ m.content }}<eos>{% endif %}{% endfor %}"
        .into()
}

/// Later models of Mistral: control tokens between all parts. The template only mentions the tags
/// for reasoning.
pub fn controls(id: &str) -> String {
    let calls = "{# [THINK] [/THINK] #}{{ m.content }}{% for c in m.tool_calls %}\
        [CALLS]{{ c.function.name }}@[ARGS]{{ c.function.arguments | tojson }}{% endfor %}";
    template(&calls.replace('@', id), "")
}

/// gpt-oss.
pub fn harmony() -> String {
    "{% if tools %}{{ 'tools: ' + tools[0].function.description }}{% endif %}\
     {% for message in messages %}{% if message.thinking %}\
     <|start|>assistant<|channel|>analysis<|message|>{{ message.thinking }}<|end|>{% endif %}\
     {% if message.tool_calls %}{% set f = message.tool_calls[0].function %}\
     <|start|>assistant to=functions.{{ f.name }}<|channel|>commentary json<|message|>\
     {{ f.arguments | tojson }}<eos>{% else %}<|start|>{{ message.role }}\
     {{ '<|channel|>final' if message.role == 'assistant' }}<|message|>{{ message.content }}<|end|>\
     {% endif %}{% endfor %}{% if add_generation_prompt %}<|start|>assistant{% endif %}"
        .into()
}

/// Gemma 4, with a control token or a text as the quote.
pub fn gemma(quote: &str) -> String {
    let calls = "{# <channel|> #}{% for c in m.tool_calls %}<|call>call:{{ c.function.name }}\
        {{ '{' }}{% for key, value in c.function.arguments | items %}\
        {{ '' if loop.first else ',' }}{{ key }}:@{{ value }}@{% endfor %}}<call|>{% endfor %}\
        {{ m.content }}";
    template(&calls.replace('@', quote), "")
}

/// Returns the tokens of a script.
fn tokens(mut script: &str) -> Vec<usize> {
    let mut tokens = vec![];
    while let Some(next) = script.chars().next() {
        let names = (256..).zip(SPECIAL_TOKENS.into_iter().chain(CONTROL));
        let special = names.into_iter().find(|(_, name)| script.starts_with(name));
        let length = special.map_or(next.len_utf8(), |(_, name)| name.len());
        match special {
            Some((token, _)) => tokens.push(token),
            None => tokens.extend(script[..length].bytes().map(usize::from)),
        }
        script = &script[length..];
    }
    tokens
}

impl Scripted {
    /// The model writes `script` and then ends, as far as a grammar lets it.
    pub fn new(template: &str, script: &str) -> Self {
        let mut model = llama("qwen2");
        let names = [&SPECIAL_TOKENS[..], &CONTROL].concat();
        let size = 256 + names.len();
        model.config["vocab_size"] = json!(size);
        model.config["max_position_embeddings"] = json!(1024);
        model.config["num_hidden_layers"] = json!(1);
        model.weights("model.embed_tokens", &[size, 64]);
        model.tensors.retain(|name, _| !name.starts_with("model.layers.1"));
        let script = tokens(&format!("{script}<eos>"));
        // The longest start of the script that the text ends with decides.
        let biases = (1..=script.len()).map(|end| json!([script[..end], 100.0 * end as f64]));
        let settings = json!({ "sequence_bias": Vec::from_iter(biases) });
        model.files.insert("generation_config.json", settings.to_string());
        model.files.insert("tokenizer.json", byte_tokenizer(&names));
        model.files.insert("tokenizer_config.json", json!({ "eos_token": "<eos>" }).to_string());
        model.files.insert("chat_template.jinja", template.into());
        let messages = json!([{ "role": "user", "content": "Hi." }]);
        Self { model, request: json!({ "messages": messages, "tokens": 400 }) }
    }

    pub fn with(mut self, field: &str, value: Value) -> Self {
        self.request[field] = value;
        self
    }

    /// Offers the function `f` with these parameters, and `f_now` without any.
    pub fn with_tools(self, parameters: &Value) -> Self {
        let f =
            json!({ "type": "function", "function": { "name": "f", "parameters": parameters } });
        self.with("tools", json!([f, { "type": "function", "function": { "name": "f_now" } }]))
    }

    /// Returns the output, which `check` must accept.
    pub fn output(&self) -> Value {
        let request = self.request.to_string();
        let output = text(&self.model, &["json"], &request);
        let mut model = self.model.clone();
        model.files.insert("answer", output.clone());
        assert_eq!(text(&model, &["json", "check"], &request), "{\"is_answer\":true}\n");
        serde_json::from_str(&output).unwrap()
    }

    /// Returns the reasoning, the content, and each call's name and arguments.
    pub fn turn(&self) -> Value {
        let output = self.output();
        let call = |call: &Value| {
            let arguments = call["arguments"].as_str().unwrap();
            json!([call["name"], serde_json::from_str::<Value>(arguments).expect(arguments)])
        };
        let calls = Vec::from_iter(output["tool_calls"].as_array().into_iter().flatten().map(call));
        let reason = if calls.is_empty() { "stop" } else { "tool_calls" };
        assert_eq!(output["finish_reason"], reason, "{output}");
        json!([output["reasoning_content"], output["text"], calls])
    }

    pub fn refusal(&self) -> String {
        failure(&self.model, &["json"], &self.request.to_string())
    }

    pub fn prompt(&self) -> String {
        let folder = self.model.save();
        let config = hf_model::config::Config::load(folder.path()).unwrap();
        let chat = LanguageModel::load(folder.path(), &config).unwrap().chat.unwrap();
        let request = self.request.to_string();
        let input = crate::prompt::GenerationInput::parse(request.as_bytes(), &Default::default());
        let input = input.unwrap();
        let crate::prompt::Prompt::Messages(messages) = &input.prompts[0] else { panic!() };
        chat.prompt(messages, &input.tools, &input.template).unwrap()
    }
}
