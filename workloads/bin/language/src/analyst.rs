//! Answers about a text: its classes, names in it, the answer to a question, or its vector. What a
//! model was trained for, `config.json` says.

mod classes;
mod names;
mod passage;
mod rows;
mod vector;

use std::path::Path;

use serde_json::{Number, Value};

use crate::config::{self, Config};
use crate::failure::Failure;
use crate::question::text;
use crate::reader::Reader;
use crate::request::{Form, Request};
use crate::tensors::Tensors;
use crate::words::{self, Limit, Part, Words};

use classes::Classifier;
use names::Namer;
use passage::Finder;
use vector::Pooling;

/// Tokens that two parts of a long text share.
const SHARED: usize = 128;

/// Most tokens of a question and a part of the text, as in Transformers.
const PASSAGE_TOKENS: usize = 384;

/// Larger limits in `tokenizer_config.json` mean that there is none.
const TOKENS_MAX: f64 = 1e6;

#[derive(Debug)]
pub struct Analyst {
    reader: Reader,
    words: Words,
    task: Task,
}

#[derive(Debug)]
enum Task {
    Classes(Classifier),
    Names(Namer),
    Passage(Finder),
    Vector(Pooling),
}

impl Analyst {
    pub fn read(assets: &Path, config: &Config, request: &Request) -> Result<Self, Failure> {
        let mut tensors = Tensors::open(assets)?;
        let reader = Reader::read(&mut tensors, config)?;
        let trained = config.value("architectures")[0].as_str().unwrap_or_default();
        let width = reader.width;
        // Parts of a long text share tokens, if the task needs all of it.
        let (task, shared) = if trained.ends_with("ForSequenceClassification") {
            let classifier = Classifier::read(&mut tensors, config, width, &request.labels)?;
            (Task::Classes(classifier), 0)
        } else if trained.ends_with("ForTokenClassification") {
            (Task::Names(Namer::read(&mut tensors, config, width)?), SHARED)
        } else if trained.ends_with("ForQuestionAnswering") {
            (Task::Passage(Finder::read(&mut tensors, width)?), SHARED)
        } else {
            (Task::Vector(Pooling::read(assets)?), 0)
        };
        if !request.labels.is_empty() && !matches!(task, Task::Classes(_)) {
            return Err(Failure::Request(format!("{}; leave out `labels`", classes::UNFIT)));
        }
        let limit = |name, key| {
            let limit = config::json(assets, name)[key].as_f64();
            limit.filter(|limit| (1.0..TOKENS_MAX).contains(limit)).map(|limit| limit as usize)
        };
        let tokens = limit("sentence_bert_config", "max_seq_length")
            .or_else(|| limit("tokenizer_config", "model_max_length"));
        let mut tokens = tokens.unwrap_or(reader.context).min(reader.context);
        let keeps_first = matches!(task, Task::Passage(_));
        if keeps_first {
            tokens = tokens.min(PASSAGE_TOKENS);
        }
        let limit = Limit { tokens, shared: shared.min(tokens / 4), keeps_first };
        let words = Words::read(assets)?.limited(limit)?;
        Ok(Self { reader, words, task })
    }

    pub fn makes_vectors(&self) -> bool {
        matches!(self.task, Task::Vector(_))
    }

    pub fn answer(
        &self,
        slice: &[u8],
        request: &Request,
        mut put: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let text = text(slice)?;
        let values: Value = serde_json::from_str(&text).unwrap_or_default();
        let named = |name: &str| values[name].as_str().map(ToString::to_string);
        let answer = match &self.task {
            Task::Passage(finder) => {
                let (Some(question), Some(context)) = (named("question"), named("context")) else {
                    return Err(Failure::Slice(
                        "this model finds answers in a text; the slice is \
                         {\"question\": \"...\", \"context\": \"...\"}"
                            .into(),
                    ));
                };
                finder.find(self, &question, &context)?.in_json().into_bytes()
            }
            Task::Names(namer) => {
                let text = named("text").unwrap_or(text);
                names::in_json(&namer.find(self, &text)?, &text).into_bytes()
            }
            Task::Classes(classifier) => {
                let pair = named("text_pair");
                let text = named("text").unwrap_or(text);
                let classes = classifier.find(self, &text, pair.as_deref(), request.top)?;
                classes::in_json(&classes).into_bytes()
            }
            Task::Vector(pooling) => {
                let part = &self.parts(&named("text").unwrap_or(text), None)?[0];
                let vector = pooling.apply(&self.vectors(part), self.reader.width);
                match request.form {
                    Form::Npy => vector::in_npy(&vector, 1),
                    _ => vector::in_json(&vector, part.tokens.len()),
                }
            }
        };
        put(&answer)
    }

    /// Returns the tokens of a text, or of two, in as many parts as the model needs.
    fn parts(&self, text: &str, other: Option<&str>) -> Result<Vec<Part>, Failure> {
        let parts = self.words.parts(text, other)?;
        parts.iter().try_for_each(|part| words::check(&part.tokens, self.reader.vocabulary()))?;
        Ok(parts)
    }

    /// Returns a row for each token.
    fn vectors(&self, part: &Part) -> Vec<f32> {
        self.reader.vectors(std::slice::from_ref(part)).concat()
    }
}

/// Returns the names of the classes, in their order.
fn labels(config: &Config, count: usize) -> Vec<String> {
    let names = config.value("id2label");
    let name = |index: usize| names[index.to_string()].as_str().map(ToString::to_string);
    (0..count).map(|index| name(index).unwrap_or_else(|| format!("LABEL_{index}"))).collect()
}

/// Returns the number of classes, by the sides of the last matrix.
fn count(tensors: &Tensors, name: &str) -> Result<usize, Failure> {
    let shape = tensors.shape(&format!("{name}.weight")).and_then(<[_]>::first);
    let missing = || Failure::Model(format!("the model's files have no weights `{name}`"));
    shape.copied().ok_or_else(missing)
}

/// Returns a number with no more digits than it needs.
fn number(number: f32) -> Value {
    let digits = format!("{number:?}").parse::<f64>().ok();
    digits.and_then(Number::from_f64).map_or(Value::Null, Value::Number)
}
