//! The task of a model, and the check of all its settings.

use crate::config::Family;
use crate::files::{JsonFile, ModelFiles, Unsupported};
use crate::generation::{TEXT_GENERATION, UNUSED_GENERATION};
use crate::keys::is_listed;
use crate::{sentence_transformers, tokenizer, whisper};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Generation,
    Transcription,
    /// Sequence classification, which includes reranking.
    Classification,
    TokenClassification,
    QuestionAnswering,
    Embedding,
}

/// The supported classes in `architectures`. The first is the default of its family.
const ARCHITECTURES: [(Family, &str, Task); 8] = [
    (Family::Llama, "*ForCausalLM", Task::Generation),
    (Family::Gpt2, "*LMHeadModel *DoubleHeadsModel", Task::Generation),
    (Family::T5, "*ForConditionalGeneration *WithLMHeadModel", Task::Generation),
    (Family::Whisper, "*ForConditionalGeneration WhisperModel", Task::Transcription),
    (Family::Bert, "*Model *ForMaskedLM *ForPreTraining", Task::Embedding),
    (Family::Bert, "*ForSequenceClassification", Task::Classification),
    (Family::Bert, "*ForTokenClassification", Task::TokenClassification),
    (Family::Bert, "*ForQuestionAnswering", Task::QuestionAnswering),
];

/// Returns the task of a model whose settings are all supported.
pub fn check(files: &dyn ModelFiles) -> Result<Task, Unsupported> {
    let (config, family, task) = identify(files)?;
    let is_used = task == Task::Generation && !files.contains("generation_config");
    family.check(&config, if is_used { TEXT_GENERATION } else { UNUSED_GENERATION })?;
    tokenizer::check(files, &config)?;
    match family {
        Family::Whisper => whisper::check(files)?,
        Family::Bert => sentence_transformers::check(files)?,
        Family::Llama | Family::Gpt2 | Family::T5 => {
            JsonFile::read(files, "generation_config")?.check(&[TEXT_GENERATION])?;
        }
    }
    Ok(task)
}

/// Returns the task of a model by its type and architecture alone.
pub fn task(files: &dyn ModelFiles) -> Result<Task, Unsupported> {
    identify(files).map(|(.., task)| task)
}

fn identify(files: &dyn ModelFiles) -> Result<(JsonFile, Family, Task), Unsupported> {
    let config = JsonFile::read(files, "config")?;
    if !config.json.is_object() {
        return Err(Unsupported(
            "the model's `config.json` is missing; it belongs beside `model.safetensors` and \
             `tokenizer.json`"
                .into(),
        ));
    }
    let family = Family::of(&config)?;
    if sentence_transformers::has_pooling(files)? {
        return match family {
            Family::Bert => Ok((config, family, Task::Embedding)),
            _ => Err(Unsupported(format!(
                "`modules.json` makes this an embedding model, which is not supported for the \
                 model type {}; use a BERT-like model, or export this one to ONNX",
                config.json["model_type"]
            ))),
        };
    }
    let class = config.json["architectures"][0].as_str();
    let of_family = || ARCHITECTURES.iter().filter(|(own, ..)| *own == family);
    match of_family().find(|(_, classes, _)| class.is_none_or(|class| is_listed(classes, class))) {
        Some((.., task)) => Ok((config, family, *task)),
        None => {
            let classes = of_family().flat_map(|(_, classes, _)| classes.split(' '));
            Err(config.refuse(&format!(
                "the architecture `{}` is not supported; supported for this model type: {}; \
                 export the model to ONNX",
                class.unwrap_or_default(),
                classes.collect::<Vec<_>>().join(", ")
            )))
        }
    }
}
