//! The options and output formats that each task uses. Any other option is refused.

use hf_settings::Task;
use runtime::Failure;

use crate::options::{Format, Options};

const TABLE: &[&str] = &["column", "lines", "encoding"];
const SPEECH: &[&str] = &["language", "translate", "prompt", "words"];
const CLASSIFICATION: &[&str] = &["top", "labels"];
const FORMATS: &[&str] = &["output", "text", "json", "npy", "srt", "vtt"];

/// Checks the `options` that were parsed from `arguments`.
pub fn check(task: Task, arguments: &[String], options: &Options) -> Result<(), Failure> {
    let names = arguments.iter().filter_map(|argument| argument.split('=').next()).map(str::trim);
    if let Some(name) = names.clone().find(|name| !uses(task, name)) {
        return Err(Failure::Usage(format!(
            "the option `{name}` does not apply to a model for {}; remove it",
            describe(task)
        )));
    }
    let formats: &[Format] = match task {
        Task::Transcription => &[Format::Text, Format::Json, Format::Srt, Format::Vtt],
        Task::Embedding => &[Format::Text, Format::Json, Format::Npy],
        _ => &[Format::Text, Format::Json],
    };
    if !formats.contains(&options.format) {
        return Err(Failure::Usage(format!(
            "this model does not support the output format {:?}; it supports {formats:?}",
            options.format
        )));
    }
    let has = |name: &str| names.clone().any(|given| given == name);
    let is_table = has("column") || has("lines");
    let conflicts = [
        (has("column") && has("lines"), "`column` and `lines` exclude each other; remove one"),
        (has("encoding") && !is_table, "`encoding` needs `column` or `lines`; remove it"),
        (is_table && options.top > Some(1), "a table has only the best class; remove `top`"),
        (
            is_table && (has("check") || has("perplexity")),
            "`check` and `perplexity` take a single text; remove `column` and `lines`",
        ),
        (has("words") && options.format != Format::Json, "`words` needs `output=json`; add that"),
    ];
    let conflict = conflicts.into_iter().find(|(is_conflict, _)| *is_conflict);
    conflict.map_or(Ok(()), |(_, message)| Err(Failure::usage(message)))
}

fn uses(task: Task, name: &str) -> bool {
    match name {
        _ if FORMATS.contains(&name) => true,
        _ if TABLE.contains(&name) => task != Task::Transcription,
        _ if SPEECH.contains(&name) => task == Task::Transcription,
        _ if CLASSIFICATION.contains(&name) => task == Task::Classification,
        "temperature" => matches!(task, Task::Generation | Task::Transcription),
        _ => task == Task::Generation,
    }
}

const fn describe(task: Task) -> &'static str {
    match task {
        Task::Generation => "text generation",
        Task::Transcription => "transcription",
        Task::Classification => "classification",
        Task::TokenClassification => "token classification",
        Task::QuestionAnswering => "question answering",
        Task::Embedding => "embeddings",
    }
}
