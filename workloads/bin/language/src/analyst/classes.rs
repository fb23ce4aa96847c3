//! Classes of a text or of a pair, a score for a pair, and labels that the question brings.

use serde_json::{Value, json};

use crate::config::Config;
use crate::failure::Failure;
use crate::float::{Activation, sigmoid, softmax};
use crate::matrix::Matrix;
use crate::tensors::Tensors;

use super::{Analyst, count, labels, number};

/// Classes in an answer, if nobody says otherwise.
const TOP: usize = 5;

pub const UNFIT: &str = "this model was not trained to tell whether one text follows from another, \
     which free labels need; take one whose labels in `config.json` have `entailment`";

/// One class of a text, and its score.
pub struct Class<'a> {
    pub label: &'a str,
    index: usize,
    pub score: f32,
}

/// How scores are shown.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Scale {
    /// As the model has them.
    Raw,
    /// As probabilities of classes of which one is true.
    Softmax,
    /// As probabilities that do not exclude each other.
    Sigmoid,
}

#[derive(Debug)]
pub struct Classifier {
    /// What is applied to the vector of the first token before the classes.
    dense: Option<(Matrix, Activation)>,
    out: Matrix,
    labels: Vec<String>,
    scale: Scale,
    /// Labels that are tried as "This example is ...", and the class that says whether it follows.
    free: Option<(Vec<String>, usize)>,
}

impl Classifier {
    pub fn read(
        tensors: &mut Tensors,
        config: &Config,
        width: usize,
        free: &[String],
    ) -> Result<Self, Failure> {
        let parts = [
            ("pre_classifier", Activation::Relu, "classifier"),
            ("classifier.dense", Activation::Tanh, "classifier.out_proj"),
            ("bert.pooler.dense", Activation::Tanh, "classifier"),
        ];
        let has = |name: &str| tensors.has(&format!("{name}.weight"));
        let found = parts.into_iter().find(|(dense, ..)| has(dense));
        let out = found.map_or("classifier", |(.., out)| out);
        let dense = match found {
            Some((dense, activation, _)) => {
                Some((tensors.matrix(&[(dense.to_string(), width)], width)?, activation))
            }
            None => None,
        };
        let classes = count(tensors, out)?;
        let labels = labels(config, classes);
        // Files of cross-encoders name a function of PyTorch.
        let own = [
            config.text("sbert_ce_default_activation_function"),
            config.value("sentence_transformers")["activation_fn"].as_str().unwrap_or_default(),
        ];
        let scale = match classes {
            _ if own.iter().any(|name| name.ends_with("Identity")) => Scale::Raw,
            1 => Scale::Sigmoid,
            _ if config.text("problem_type") == "multi_label_classification" => Scale::Sigmoid,
            _ => Scale::Softmax,
        };
        let follows = || {
            let follows = |label: &String| label.to_lowercase().starts_with("entail");
            let class = labels.iter().position(follows);
            class.ok_or_else(|| Failure::Request(UNFIT.into()))
        };
        let free = match free {
            [] => None,
            free => Some((free.to_vec(), follows()?)),
        };
        let out = tensors.matrix(&[(out.to_string(), classes)], width)?;
        Ok(Self { dense, out, labels, scale, free })
    }

    /// Returns whether each text has several classes, of which one is the best.
    pub fn has_labels(&self) -> bool {
        self.labels.len() > 1 || self.free.is_some()
    }

    /// Returns whether the classes are the model's own, and not labels of the question.
    pub const fn has_own_classes(&self) -> bool {
        self.free.is_none()
    }

    /// Returns the classes with the highest scores.
    pub fn find(
        &self,
        analyst: &Analyst,
        text: &str,
        pair: Option<&str>,
        top: Option<usize>,
    ) -> Result<Vec<Class<'_>>, Failure> {
        let rows = |pair: Option<&str>| -> Result<Vec<f32>, Failure> {
            Ok(analyst.vectors(&analyst.parts(text, pair)?[0]))
        };
        let Some((free, follows)) = &self.free else {
            return Ok(self.classes(&rows(pair)?, top));
        };
        let score = |label: &String| {
            let mut scores = self.scores(&rows(Some(&format!("This example is {label}.")))?);
            if free.len() == 1 {
                softmax(&mut scores);
            }
            Ok(scores[*follows])
        };
        let mut scores = free.iter().map(score).collect::<Result<Vec<_>, Failure>>()?;
        if free.len() > 1 {
            softmax(&mut scores);
        }
        Ok(best(free, &scores, top.unwrap_or(free.len())))
    }

    /// Returns the model's own classes of a text, by the rows of its tokens.
    pub fn classes(&self, rows: &[f32], top: Option<usize>) -> Vec<Class<'_>> {
        let mut scores = self.scores(rows);
        match self.scale {
            Scale::Raw => {}
            Scale::Softmax => softmax(&mut scores),
            Scale::Sigmoid => scores.iter_mut().for_each(|score| *score = sigmoid(*score)),
        }
        best(&self.labels, &scores, top.unwrap_or(TOP))
    }

    /// The first token stands for the whole text.
    fn scores(&self, rows: &[f32]) -> Vec<f32> {
        match &self.dense {
            Some((dense, activation)) => {
                let mut vector = dense.times(&rows[..dense.width()]);
                activation.apply(&mut vector);
                self.out.times(&vector)
            }
            None => self.out.times(&rows[..self.out.width()]),
        }
    }
}

fn best<'a>(labels: &'a [String], scores: &[f32], top: usize) -> Vec<Class<'a>> {
    let mut order: Vec<usize> = (0..scores.len()).collect();
    order.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]).then(a.cmp(b)));
    let class = |index: usize| Class { label: &labels[index], index, score: scores[index] };
    order.into_iter().take(top).map(class).collect()
}

/// Writes classes as the workload `onnx` does.
pub fn in_json(classes: &[Class]) -> String {
    let class = |Class { label, index, score }: &Class| json!({ "label": label, "index": index, "score": number(*score) });
    format!("{}\n", Value::Array(classes.iter().map(class).collect()))
}
