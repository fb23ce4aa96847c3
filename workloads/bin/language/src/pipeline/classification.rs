//! Sequence classification, cross-encoder scoring and zero-shot classification.

use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::scores::ScoreFunction;
use runtime::Failure;
use serde_json::{Value, json};

use crate::math::{Activation, sigmoid, softmax};
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

use super::{Pipeline, json_number, labels};

/// Number of predictions unless `top=` is given.
const DEFAULT_TOP_K: usize = 5;

const NOT_NLI: &str =
    "zero-shot labels need an NLI model, whose `id2label` in `config.json` has `entailment`";

/// A label with its score.
pub struct Prediction<'a> {
    pub label: &'a str,
    index: usize,
    pub score: f32,
}

#[derive(Debug)]
pub struct SequenceClassifier {
    /// Dense layer on the hidden state of the first token.
    pooler: Option<(QuantizedMatrix, Activation)>,
    classifier: QuantizedMatrix,
    labels: Vec<String>,
    score_function: ScoreFunction,
    /// Candidate labels for zero-shot classification, and the index of the entailment class.
    zero_shot: Option<(Vec<String>, usize)>,
}

impl SequenceClassifier {
    pub fn load(
        assets: &Path,
        weights: &Weights,
        config: &Config,
        dim: usize,
        zero_shot: &[String],
    ) -> Result<Self, Failure> {
        let heads = [
            ("pre_classifier", Activation::Relu, "classifier"),
            ("classifier.dense", Activation::Tanh, "classifier.out_proj"),
            ("bert.pooler.dense", Activation::Tanh, "classifier"),
        ];
        let has = |name: &str| weights.contains(&format!("{name}.weight"));
        let head = heads.into_iter().find(|(pooler, ..)| has(pooler));
        let classifier = head.map_or("classifier", |(.., classifier)| classifier);
        let pooler = match head {
            Some((pooler, activation, _)) => Some((weights.linear(pooler, dim, dim)?, activation)),
            None => None,
        };
        let classes = weights.rows(&format!("{classifier}.weight"))?;
        let labels = labels(config, classes);
        // Cross-encoders name a PyTorch activation class.
        let model_config = assets::json(assets, "config_sentence_transformers")?;
        let activations = [
            &model_config["activation_fn"],
            &config.value("sentence_transformers")["activation_fn"],
            config.value("sbert_ce_default_activation_function"),
        ];
        let score_function = match activations.into_iter().find_map(Value::as_str) {
            Some(class) if class.ends_with("Identity") => ScoreFunction::Identity,
            Some(_) => ScoreFunction::Sigmoid,
            None => ScoreFunction::of(config, classes),
        };
        let entailment = labels.iter().position(|label| label.to_lowercase().starts_with("entail"));
        let zero_shot = match zero_shot {
            [] => None,
            labels => Some((labels.to_vec(), entailment.ok_or_else(|| Failure::usage(NOT_NLI))?)),
        };
        let classifier = weights.linear(classifier, classes, dim)?;
        Ok(Self { pooler, classifier, labels, score_function, zero_shot })
    }

    /// Returns whether there is more than one label. A cross-encoder has only a score.
    pub fn has_labels(&self) -> bool {
        self.labels.len() > 1 || self.zero_shot.is_some()
    }

    /// Returns whether the labels are those of `id2label`, and not zero-shot candidates.
    pub const fn uses_model_labels(&self) -> bool {
        self.zero_shot.is_none()
    }

    /// Returns the top predictions for a text or a pair.
    pub fn predict(
        &self,
        pipeline: &Pipeline,
        text: &str,
        pair: Option<&str>,
        top: Option<usize>,
    ) -> Result<Vec<Prediction<'_>>, Failure> {
        let hidden = |pair: Option<&str>| -> Result<Vec<f32>, Failure> {
            Ok(pipeline.hidden_states(&pipeline.tokenize(text, pair)?[0]))
        };
        let Some((zero_shot, entailment)) = &self.zero_shot else {
            return Ok(self.classify(&hidden(pair)?, top));
        };
        let score = |label: &String| {
            let logits = self.logits(&hidden(Some(&format!("This example is {label}.")))?);
            // A single label competes with its contradiction, as in Transformers.
            let contradiction = if *entailment == 0 { logits.len() - 1 } else { 0 };
            Ok(match zero_shot.len() {
                1 => sigmoid(logits[*entailment] - logits[contradiction]),
                _ => logits[*entailment],
            })
        };
        let mut scores = zero_shot.iter().map(score).collect::<Result<Vec<_>, Failure>>()?;
        if zero_shot.len() > 1 {
            softmax(&mut scores);
        }
        Ok(top_k(zero_shot, &scores, top.unwrap_or(zero_shot.len())))
    }

    /// Returns the top predictions for the hidden states of one text.
    pub fn classify(&self, hidden: &[f32], top: Option<usize>) -> Vec<Prediction<'_>> {
        let mut scores = self.logits(hidden);
        self.score_function.apply(&mut scores, softmax, sigmoid);
        top_k(&self.labels, &scores, top.unwrap_or(DEFAULT_TOP_K))
    }

    /// The first token (CLS) represents the whole text.
    fn logits(&self, hidden: &[f32]) -> Vec<f32> {
        match &self.pooler {
            Some((pooler, activation)) => {
                let mut pooled = pooler.forward(&hidden[..pooler.width()]);
                activation.apply(&mut pooled);
                self.classifier.forward(&pooled)
            }
            None => self.classifier.forward(&hidden[..self.classifier.width()]),
        }
    }
}

fn top_k<'a>(labels: &'a [String], scores: &[f32], top: usize) -> Vec<Prediction<'a>> {
    let prediction =
        |index: usize| Prediction { label: &labels[index], index, score: scores[index] };
    hf_model::scores::top_k(scores, top).into_iter().map(prediction).collect()
}

/// Formats predictions as the `onnx` workload does.
pub fn to_json(classes: &[Prediction]) -> String {
    let objects = classes.iter().map(|class| {
        let score = json_number(class.score);
        json!({ "label": class.label, "index": class.index, "score": score })
    });
    format!("{}\n", Value::Array(objects.collect()))
}
