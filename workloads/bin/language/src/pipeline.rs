//! Encoder pipelines: text classification, token classification, extractive question answering and
//! embeddings.

mod classification;
mod entities;
mod question_answering;
mod embedding;
mod batch;
mod last_token;
mod from_gguf;

use std::path::Path;

use hf_model::config::Config;
use hf_model::embedding::TextPreprocessor;
use hf_model::scores::json_number;
use hf_model::text::{self, TextInput};
use hf_model::tokenizer::{self, Tokenizer, Window, WindowOptions};
use hf_settings::Task;
use runtime::Failure;
use serde_json::Value;

use crate::bert::Bert;
use crate::options::Options;
use crate::weights::Weights;

use classification::SequenceClassifier;
use embedding::SentenceEncoder;
use entities::TokenClassifier;
pub use last_token::LastTokenEmbedder;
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
    preprocessor: TextPreprocessor,
    head: Head,
}

#[derive(Debug)]
enum Head {
    Classification(SequenceClassifier),
    TokenClassification(TokenClassifier),
    QuestionAnswering(SpanExtractor),
    FeatureExtraction(SentenceEncoder),
}

impl Pipeline {
    pub fn load(
        assets: &Path,
        config: &Config,
        task: Task,
        options: &Options,
    ) -> Result<Self, Failure> {
        let weights = Weights::open(assets)?;
        let bert = Bert::load(&weights, config)?;
        let dim = bert.dim;
        let tokenizer = Tokenizer::load(assets)?;
        // Windows overlap if the task needs the whole text.
        let (head, stride) = match task {
            Task::Classification => {
                let labels = &options.labels;
                let classifier = SequenceClassifier::load(assets, &weights, config, dim, labels)?;
                (Head::Classification(classifier), 0)
            }
            Task::TokenClassification => {
                (Head::TokenClassification(TokenClassifier::load(&weights, config, dim)?), STRIDE)
            }
            Task::QuestionAnswering => {
                (Head::QuestionAnswering(SpanExtractor::load(&weights, dim)?), STRIDE)
            }
            _ => (Head::FeatureExtraction(SentenceEncoder::load(assets, dim)?), 0),
        };
        // Only a model of sentence-transformers has a prompt.
        let preprocessor =
            match stride == 0 && hf_model::assets::json(assets, "modules")?.is_array() {
                true => TextPreprocessor::load(assets, &tokenizer)?,
                false => TextPreprocessor::default(),
            };
        let only_second = task == Task::QuestionAnswering;
        let task_limit = if only_second { QA_TOKENS_MAX } else { usize::MAX };
        let max_length = tokenizer::configured_max_length(assets)?.unwrap_or(usize::MAX);
        let max_length = max_length.min(bert.context_length).min(task_limit);
        let windows =
            WindowOptions { only_second, ..window_options(&tokenizer, max_length, stride)? };
        Ok(Self { bert, tokenizer, windows, preprocessor, head })
    }

    pub fn run(&self, slice: &[u8], options: &Options) -> Result<Vec<u8>, Failure> {
        Ok(match &self.head {
            Head::QuestionAnswering(extractor) => {
                let input: Value = serde_json::from_str(&text::decode(slice)?).unwrap_or_default();
                let (Some(question), Some(context)) =
                    (input["question"].as_str(), input["context"].as_str())
                else {
                    return Err(Failure::input(
                        "a question-answering model needs the input {\"question\": \"...\", \
                         \"context\": \"...\"}",
                    ));
                };
                extractor.predict(self, question, context)?.to_json().into_bytes()
            }
            Head::TokenClassification(classifier) => {
                let text = single_text(slice)?;
                let entities = classifier.predict(self, &text)?;
                format!("{}\n", hf_model::entities::to_json(&entities, &text)).into_bytes()
            }
            Head::Classification(classifier) => {
                let TextInput { text, pair } = TextInput::parse(slice)?;
                let classes = classifier.predict(self, &text, pair.as_deref(), options.top)?;
                classification::to_json(&classes).into_bytes()
            }
            Head::FeatureExtraction(encoder) => {
                let window = &self.tokenize(&single_text(slice)?, None)?[0];
                let embedding = encoder.embed(self, &self.hidden_states(window))?;
                embedding::output(&embedding, window.tokens.len(), options.format)
            }
        })
    }

    /// Tokenizes a text or a pair into as many windows as the task needs.
    fn tokenize(&self, text: &str, pair: Option<&str>) -> Result<Vec<Window>, Failure> {
        let text = self.preprocessor.first(text);
        let pair = pair.map(|text| self.preprocessor.second(text));
        let windows = self.tokenizer.encode_windows(&text, pair.as_deref(), self.windows)?;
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

fn window_options(
    tokenizer: &Tokenizer,
    max_length: usize,
    stride: usize,
) -> Result<WindowOptions, Failure> {
    if max_length <= tokenizer.special_token_count(true) {
        return Err(Failure::Input(format!(
            "the model's maximum sequence length ({max_length}) is too short for any text"
        )));
    }
    Ok(WindowOptions { max_length, stride: stride.min(max_length / 4), only_second: false })
}

/// Returns the labels of `id2label`, ordered by class index.
fn labels(config: &Config, count: usize) -> Vec<String> {
    let names = config.value("id2label");
    let name = |index: usize| names[index.to_string()].as_str().map(ToString::to_string);
    (0..count).map(|index| name(index).unwrap_or_else(|| format!("LABEL_{index}"))).collect()
}

fn single_text(slice: &[u8]) -> Result<String, Failure> {
    match TextInput::parse(slice)? {
        TextInput { text, pair: None } => Ok(text),
        _ => Err(Failure::input(
            "this model takes one text, and `text_pair` needs a reranker or another classifier",
        )),
    }
}
