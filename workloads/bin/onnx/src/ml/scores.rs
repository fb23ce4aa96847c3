//! Class labels and scores of the `ai.onnx.ml` classifiers.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::prelude::*;
use tract_onnx::tract_hir::internal::*;

/// The attribute `post_transform`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PostTransform {
    None,
    Softmax,
    /// A softmax that leaves zeros unchanged.
    SoftmaxZero,
    Logistic,
}

impl PostTransform {
    pub fn read(node: &NodeProto) -> TractResult<Self> {
        Ok(match node.get_attr_opt("post_transform")?.unwrap_or("NONE") {
            "NONE" => Self::None,
            "SOFTMAX" => Self::Softmax,
            "SOFTMAX_ZERO" => Self::SoftmaxZero,
            "LOGISTIC" => Self::Logistic,
            other => bail!("the `post_transform` `{other}` is not supported"),
        })
    }

    pub fn apply(self, scores: &mut [f32]) {
        let max = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
        let is_counted = |score: f32| self == Self::Softmax || score.abs() > 1e-7;
        match self {
            Self::None => {}
            Self::Logistic => scores.iter_mut().for_each(|score| *score = logistic(*score)),
            Self::Softmax | Self::SoftmaxZero => {
                let power = |score: f32| {
                    if is_counted(score) { (score - max).exp() } else { score * (-max).exp() }
                };
                scores.iter_mut().for_each(|score| *score = power(*score));
                let sum: f32 = scores.iter().sum();
                scores.iter_mut().for_each(|score| *score /= sum);
            }
        }
    }
}

fn logistic(score: f32) -> f32 {
    let probability = 1.0 / (1.0 + (-score.abs()).exp());
    if score < 0.0 { 1.0 - probability } else { probability }
}

/// The meaning of a classifier's raw scores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ScoreLayout {
    PerClass,
    /// One score for two classes: the probability of the second.
    BinaryProbability,
    /// One score for two classes, which is positive for the second.
    BinaryMargin,
    /// One score for each pair of classes, which is positive for the first of the pair.
    OneVsOne,
}

#[derive(Debug)]
pub struct ClassLabels {
    /// Integers or strings.
    pub labels: Arc<Tensor>,
    pub transform: PostTransform,
    pub scores: ScoreLayout,
}

impl ClassLabels {
    /// Returns the labels as strings.
    pub fn names(node: &NodeProto) -> TractResult<Vec<String>> {
        match node.get_attr_opt_vec::<String>("classlabels_strings")? {
            Some(names) if !names.is_empty() => Ok(names),
            _ => Ok(Self::integer_labels(node)?.iter().map(ToString::to_string).collect()),
        }
    }

    /// Returns the integer labels, whose attribute name depends on the operator.
    fn integer_labels(node: &NodeProto) -> TractResult<Vec<i64>> {
        let values = match node.get_attr_opt_vec("classlabels_int64s")? {
            Some(values) => Some(values),
            None => node.get_attr_opt_vec("classlabels_ints")?,
        };
        Ok(values.unwrap_or_default())
    }

    pub fn read(node: &NodeProto, scores: ScoreLayout) -> TractResult<Self> {
        let values = Self::integer_labels(node)?;
        let labels = match values[..] {
            [] => rctensor1(&Self::names(node)?),
            _ => rctensor1(&values),
        };
        ensure!(labels.len() > 0, "the model has no class labels");
        let is_single =
            matches!(scores, ScoreLayout::BinaryProbability | ScoreLayout::BinaryMargin);
        ensure!(!is_single || labels.len() <= 2, "one score for {} classes", labels.len());
        Ok(Self { labels, transform: PostTransform::read(node)?, scores })
    }

    pub fn columns(&self) -> usize {
        let classes = self.labels.len();
        match self.scores {
            ScoreLayout::PerClass => classes,
            ScoreLayout::OneVsOne if classes > 2 => classes * (classes - 1) / 2,
            ScoreLayout::OneVsOne | ScoreLayout::BinaryProbability | ScoreLayout::BinaryMargin => 2,
        }
    }

    /// Returns the index of the predicted class, and the transformed scores.
    pub fn decide(&self, mut scores: Vec<f32>) -> (usize, Vec<f32>) {
        let first = scores.first().copied().unwrap_or_default();
        match self.scores {
            ScoreLayout::BinaryProbability => (usize::from(first > 0.5), vec![1.0 - first, first]),
            ScoreLayout::BinaryMargin if self.transform == PostTransform::Logistic => {
                (usize::from(first > 0.0), vec![logistic(-first), logistic(first)])
            }
            ScoreLayout::BinaryMargin => (usize::from(first > 0.0), vec![-first, first]),
            ScoreLayout::OneVsOne if scores.len() == 1 => {
                (usize::from(first <= 0.0), vec![-first, first])
            }
            ScoreLayout::OneVsOne => {
                let mut votes = vec![0.0; self.labels.len()];
                for ((one, other), score) in pairs(votes.len()).zip(&scores) {
                    votes[if *score > 0.0 { one } else { other }] += 1.0;
                }
                self.transform.apply(&mut scores);
                (argmax(&votes), scores)
            }
            ScoreLayout::PerClass => {
                let winner = argmax(&scores);
                self.transform.apply(&mut scores);
                (winner, scores)
            }
        }
    }

    /// Returns the labels at these indices, which are clamped to the last label.
    pub fn labels_of(&self, indices: &[usize]) -> TractResult<Tensor> {
        let last = self.labels.len() - 1;
        let labels = indices.iter().map(|index| (*index).min(last));
        let all = self.labels.try_as_plain_ram()?;
        if self.labels.datum_type() == DatumType::I64 {
            let all = all.as_slice::<i64>()?;
            return Ok(tensor1(&labels.map(|index| all[index]).collect::<Vec<_>>()));
        }
        let all = all.as_slice::<String>()?;
        Ok(tensor1(&labels.map(|index| all[index].clone()).collect::<Vec<_>>()))
    }
}

/// Returns all pairs of classes, in the order of their one-vs-one scores.
pub fn pairs(classes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..classes).flat_map(move |one| (one + 1..classes).map(move |other| (one, other)))
}

/// Returns the index of the first maximum.
fn argmax(values: &[f32]) -> usize {
    (1..values.len()).fold(0, |best, at| if values[at] > values[best] { at } else { best })
}
