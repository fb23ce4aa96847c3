//! Encoder pipelines: text classification, token classification, extractive question answering and
//! embeddings. `architectures` in `config.json` selects one.

mod classification;
mod entities;
mod question_answering;
mod embedding;
mod batch;

use std::path::Path;

use hf_model::config::Config;
use hf_model::text;
use hf_model::tokenizer::{self, Tokenizer, Window, WindowOptions};
use runtime::Failure;
use serde_json::{Number, Value};

use crate::bert::Bert;
use crate::options::{Format, Options};
use crate::weights::Weights;

use classification::SequenceClassifier;
use embedding::SentenceEncoder;
use entities::TokenClassifier;
use question_answering::SpanExtractor;

/// Tokens by which consecutive windows of a long text overlap.
const STRIDE: usize = 128;

/// Maximum length of a question with one window of its context, as in Transformers.
const QA_TOKENS_MAX: usize = 384;

#[derive(Debug)]
pub struct Pipeline {
    bert: Bert,
    tokenizer: Tokenizer,
    windows: WindowOptions,
    task: Task,
}

#[derive(Debug)]
enum Task {
    Classification(SequenceClassifier),
    TokenClassification(TokenClassifier),
    QuestionAnswering(SpanExtractor),
    FeatureExtraction(SentenceEncoder),
}

impl Pipeline {
    pub fn load(assets: &Path, config: &Config, options: &Options) -> Result<Self, Failure> {
        let weights = Weights::open(assets)?;
        let bert = Bert::load(&weights, config)?;
        let architecture = config.value("architectures")[0].as_str().unwrap_or_default();
        let dim = bert.dim;
        let tokenizer = Tokenizer::load(assets)?;
        // Windows overlap if the task needs the whole text.
        let (task, stride) = if architecture.ends_with("ForSequenceClassification") {
            let classifier = SequenceClassifier::load(&weights, config, dim, &options.labels)?;
            (Task::Classification(classifier), 0)
        } else if architecture.ends_with("ForTokenClassification") {
            (Task::TokenClassification(TokenClassifier::load(&weights, config, dim)?), STRIDE)
        } else if architecture.ends_with("ForQuestionAnswering") {
            (Task::QuestionAnswering(SpanExtractor::load(&weights, dim)?), STRIDE)
        } else {
            (Task::FeatureExtraction(SentenceEncoder::load(assets, &tokenizer, dim)?), 0)
        };
        if !options.labels.is_empty() && !matches!(task, Task::Classification(_)) {
            return Err(Failure::Usage(format!("{}; remove `labels`", classification::NOT_NLI)));
        }
        let only_second = matches!(task, Task::QuestionAnswering(_));
        let task_limit = if only_second { QA_TOKENS_MAX } else { usize::MAX };
        let max_length = tokenizer::configured_max_length(assets).unwrap_or(usize::MAX);
        let max_length = max_length.min(bert.context_length).min(task_limit);
        let windows = WindowOptions { max_length, stride: stride.min(max_length / 4), only_second };
        if max_length <= tokenizer.special_token_count(true) {
            return Err(Failure::Input(format!(
                "the model's maximum sequence length ({max_length}) is too short for any text"
            )));
        }
        Ok(Self { bert, tokenizer, windows, task })
    }

    pub fn is_embedding(&self) -> bool {
        matches!(self.task, Task::FeatureExtraction(_))
    }

    pub fn run(
        &self,
        slice: &[u8],
        options: &Options,
        mut emit: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let text = text::decode(slice)?;
        let values: Value = serde_json::from_str(&text).unwrap_or_default();
        let field = |name: &str| values[name].as_str().map(ToString::to_string);
        let output = match &self.task {
            Task::QuestionAnswering(extractor) => {
                let (Some(question), Some(context)) = (field("question"), field("context")) else {
                    return Err(Failure::input(
                        "a question-answering model needs the input {\"question\": \"...\", \
                         \"context\": \"...\"}",
                    ));
                };
                extractor.predict(self, &question, &context)?.to_json().into_bytes()
            }
            Task::TokenClassification(classifier) => {
                let text = field("text").unwrap_or(text);
                entities::to_json(&classifier.predict(self, &text)?, &text).into_bytes()
            }
            Task::Classification(classifier) => {
                let pair = field("text_pair");
                let text = field("text").unwrap_or(text);
                let classes = classifier.predict(self, &text, pair.as_deref(), options.top)?;
                classification::to_json(&classes).into_bytes()
            }
            Task::FeatureExtraction(encoder) => {
                let window = &self.tokenize(&field("text").unwrap_or(text), None)?[0];
                let embedding = encoder.embed(&self.hidden_states(window), self.bert.dim)?;
                match options.format {
                    Format::Npy => embedding::to_npy(&embedding, 1),
                    _ => embedding::to_json(&embedding, window.tokens.len()),
                }
            }
        };
        emit(&output)
    }

    /// Tokenizes a text or a pair into as many windows as the task needs.
    fn tokenize(&self, text: &str, pair: Option<&str>) -> Result<Vec<Window>, Failure> {
        let text = match &self.task {
            Task::FeatureExtraction(encoder) => &encoder.preprocessor.first(text),
            _ => text,
        };
        let windows = self.tokenizer.encode_windows(text, pair, self.windows)?;
        for window in &windows {
            tokenizer::check_ids(&window.tokens, self.bert.vocab_size())?;
        }
        Ok(windows)
    }

    /// Returns the last hidden state of each token.
    fn hidden_states(&self, window: &Window) -> Vec<f32> {
        self.bert.hidden_states(std::slice::from_ref(window)).concat()
    }
}

/// Returns the labels of `id2label`, ordered by class index.
fn labels(config: &Config, count: usize) -> Vec<String> {
    let names = config.value("id2label");
    let name = |index: usize| names[index.to_string()].as_str().map(ToString::to_string);
    (0..count).map(|index| name(index).unwrap_or_else(|| format!("LABEL_{index}"))).collect()
}

/// Converts a float to JSON with the fewest digits that round-trip.
fn json_number(number: f32) -> Value {
    let digits = format!("{number:?}").parse::<f64>().ok();
    digits.and_then(Number::from_f64).map_or(Value::Null, Value::Number)
}
