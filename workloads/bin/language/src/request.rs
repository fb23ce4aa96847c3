//! The language of arguments. Each argument is one statement: a word, or `key=value`.

use serde_json::Value;

use crate::failure::Failure;

const STATEMENTS: &str = "the statements are output=text, json, srt, vtt or npy; for answers \
     tokens=200, temperature=0.7, top_p=0.9, top_k=40, seed=1, repetition_penalty=1.1, system=TEXT, \
     check and perplexity; for speech language=de and translate; for classes top=5 and labels=ONE,OTHER; \
     for a table column=NAME, or lines, and encoding=windows-1252";

/// The form of an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Form {
    #[default]
    Text,
    Json,
    /// A file of numpy, for vectors.
    Npy,
    /// Subtitles, as players of films read them.
    Srt,
    /// Subtitles, as browsers read them.
    Vtt,
}

/// Language in which speech is written down.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Task {
    #[default]
    Transcribe,
    /// English, whatever is spoken.
    Translate,
}

/// How words are chosen. What is `None`, the model's files say, or else a default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Choice {
    /// Most tokens of an answer.
    pub tokens: Option<usize>,
    /// At 0, the best word is taken. That is the default, unless another value below is set.
    pub temperature: Option<f32>,
    pub top_p: Option<f32>,
    pub top_k: Option<usize>,
    pub seed: Option<u64>,
    pub repetition_penalty: Option<f32>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Request {
    pub form: Form,
    /// Whether the slice has an answer, which is to be checked.
    pub check: bool,
    /// Whether the slice is a text of which the model says how well it knows such texts.
    pub perplexity: bool,
    pub system: Option<String>,
    /// Code of the language that is spoken. `None` lets the model find out.
    pub language: Option<String>,
    pub task: Task,
    /// Labels for a text that the model does not have itself.
    pub labels: Vec<String>,
    /// Most classes of an answer.
    pub top: Option<usize>,
    /// Columns of a table whose texts are asked about, row by row.
    pub columns: Vec<String>,
    /// Whether each line is a text of its own.
    pub lines: bool,
    /// The encoding of a table. `None` lets the program find out.
    pub encoding: Option<String>,
    pub choice: Choice,
}

impl Form {
    fn named(name: &str) -> Option<Self> {
        match name {
            "text" => Some(Self::Text),
            "json" => Some(Self::Json),
            "npy" => Some(Self::Npy),
            "srt" => Some(Self::Srt),
            "vtt" => Some(Self::Vtt),
            _ => None,
        }
    }
}

impl Request {
    pub fn parse(arguments: &[String]) -> Result<Self, Failure> {
        let mut request = Self::default();
        for argument in arguments {
            let (key, value) = argument.split_once('=').unwrap_or((argument, ""));
            let known = match (key.trim(), value.trim()) {
                ("check", "") => put(&mut request.check, Some(true)),
                ("perplexity", "") => put(&mut request.perplexity, Some(true)),
                ("lines", "") => put(&mut request.lines, Some(true)),
                ("translate", "") => put(&mut request.task, Some(Task::Translate)),
                ("output", form) | (form, "") => put(&mut request.form, Form::named(form)),
                ("system", text) => put(&mut request.system, Some(Some(text.to_string()))),
                ("language", code) => {
                    put(&mut request.language, Some(Some(code.to_ascii_lowercase())))
                }
                ("labels", names) => put(&mut request.labels, labels(names)),
                ("column", name) if !name.is_empty() => {
                    request.columns.push(name.to_string());
                    true
                }
                ("encoding", name) => put(&mut request.encoding, Some(Some(name.to_string()))),
                ("top", count) => {
                    let count = count.parse().ok().filter(|count| *count > 0);
                    put(&mut request.top, count.map(Some))
                }
                (key, value) => request.choice.set(key, value),
            };
            if !known {
                return Err(Failure::Request(format!("`{argument}` is unknown; {STATEMENTS}")));
            }
        }
        Ok(request)
    }
}

impl Choice {
    /// Sets a value by its name. Returns whether both are possible.
    fn set(&mut self, key: &str, value: &str) -> bool {
        let float = |least: f32, most: f32| {
            value.parse().ok().filter(|number| (least..=most).contains(number))
        };
        let count = || value.parse().ok().filter(|count| *count > 0);
        match key {
            "tokens" | "max_tokens" | "max_completion_tokens" => {
                put(&mut self.tokens, count().map(Some))
            }
            "temperature" => put(&mut self.temperature, float(0.0, 100.0).map(Some)),
            "top_p" => put(&mut self.top_p, float(0.0, 1.0).map(Some)),
            "top_k" => put(&mut self.top_k, count().map(Some)),
            "seed" => put(&mut self.seed, value.parse().ok().map(Some)),
            "repetition_penalty" => put(&mut self.repetition_penalty, float(0.1, 10.0).map(Some)),
            _ => false,
        }
    }

    /// Replaces values by those in a slice, which have the same names, and those of OpenAI.
    pub fn replace(&mut self, values: &Value) -> Result<(), Failure> {
        for (key, value) in values.as_object().into_iter().flatten() {
            let is_known = Self::default().set(key, "1");
            if is_known && !value.is_null() && !self.set(key, &value.to_string()) {
                return Err(Failure::Slice(format!("`{key}` cannot be {value} in the slice")));
            }
        }
        Ok(())
    }
}

/// Reads names between commas.
fn labels(names: &str) -> Option<Vec<String>> {
    let names = names.split(',').map(str::trim);
    names.map(|name| (!name.is_empty()).then(|| name.to_string())).collect()
}

/// Returns whether there is a value.
fn put<T>(to: &mut T, value: Option<T>) -> bool {
    value.map(|value| *to = value).is_some()
}
