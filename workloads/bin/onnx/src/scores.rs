//! Classes and their scores, as the operators of `ai.onnx.ml` have them.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::prelude::*;
use tract_onnx::tract_hir::internal::*;

use crate::svm::pairs;

/// The last step of an operator.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Transform {
    None,
    Softmax,
    /// The same for all scores but those of 0.
    SoftmaxZero,
    Logistic,
}

impl Transform {
    pub fn read(node: &NodeProto) -> TractResult<Self> {
        Ok(match node.get_attr_opt("post_transform")?.unwrap_or("NONE") {
            "NONE" => Self::None,
            "SOFTMAX" => Self::Softmax,
            "SOFTMAX_ZERO" => Self::SoftmaxZero,
            "LOGISTIC" => Self::Logistic,
            other => bail!("the last step `{other}` is unknown"),
        })
    }

    pub fn apply(self, scores: &mut [f32]) {
        let most = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
        let is_counted = |score: f32| self == Self::Softmax || score.abs() > 1e-7;
        match self {
            Self::None => {}
            Self::Logistic => scores.iter_mut().for_each(|score| *score = logistic(*score)),
            Self::Softmax | Self::SoftmaxZero => {
                let power = |score: f32| {
                    if is_counted(score) { (score - most).exp() } else { score * (-most).exp() }
                };
                scores.iter_mut().for_each(|score| *score = power(*score));
                let sum: f32 = scores.iter().sum();
                scores.iter_mut().for_each(|score| *score /= sum);
            }
        }
    }
}

fn logistic(score: f32) -> f32 {
    let share = 1.0 / (1.0 + (-score.abs()).exp());
    if score < 0.0 { 1.0 - share } else { share }
}

/// What the scores of an operator are about.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scores {
    OfEach,
    /// There is one for two classes: a probability, of which the first class has the rest.
    Share,
    /// There is one for two classes: a number that is above 0 for the second class.
    Signed,
    /// Each is above 0 for the first class of a pair.
    OfPairs,
}

#[derive(Debug)]
pub struct Classes {
    /// Numbers or names.
    pub labels: Arc<Tensor>,
    pub transform: Transform,
    pub scores: Scores,
}

impl Classes {
    /// Returns the names of the classes, or their numbers as text.
    pub fn names(node: &NodeProto) -> TractResult<Vec<String>> {
        match node.get_attr_opt_vec::<String>("classlabels_strings")? {
            Some(names) if !names.is_empty() => Ok(names),
            _ => Ok(Self::numbers(node)?.iter().map(ToString::to_string).collect()),
        }
    }

    /// Returns the numbers of the classes. Each operator has another name for them.
    fn numbers(node: &NodeProto) -> TractResult<Vec<i64>> {
        let numbers = match node.get_attr_opt_vec("classlabels_int64s")? {
            Some(numbers) => Some(numbers),
            None => node.get_attr_opt_vec("classlabels_ints")?,
        };
        Ok(numbers.unwrap_or_default())
    }

    pub fn read(node: &NodeProto, scores: Scores) -> TractResult<Self> {
        let numbers = Self::numbers(node)?;
        let labels = match numbers[..] {
            [] => rctensor1(&Self::names(node)?),
            _ => rctensor1(&numbers),
        };
        ensure!(labels.len() > 0, "the model names no classes");
        let is_single = matches!(scores, Scores::Share | Scores::Signed);
        ensure!(!is_single || labels.len() <= 2, "one score for {} classes", labels.len());
        Ok(Self { labels, transform: Transform::read(node)?, scores })
    }

    pub fn columns(&self) -> usize {
        let classes = self.labels.len();
        match self.scores {
            Scores::OfEach => classes,
            Scores::OfPairs if classes > 2 => classes * (classes - 1) / 2,
            Scores::OfPairs | Scores::Share | Scores::Signed => 2,
        }
    }

    /// Returns the place of the best class, and the scores as the model shows them.
    pub fn decide(&self, mut scores: Vec<f32>) -> (usize, Vec<f32>) {
        let first = scores.first().copied().unwrap_or_default();
        match self.scores {
            Scores::Share => (usize::from(first > 0.5), vec![1.0 - first, first]),
            Scores::Signed if self.transform == Transform::Logistic => {
                (usize::from(first > 0.0), vec![logistic(-first), logistic(first)])
            }
            Scores::Signed => (usize::from(first > 0.0), vec![-first, first]),
            Scores::OfPairs if scores.len() == 1 => {
                (usize::from(first <= 0.0), vec![-first, first])
            }
            Scores::OfPairs => {
                let mut votes = vec![0.0; self.labels.len()];
                for ((one, other), score) in pairs(votes.len()).zip(&scores) {
                    votes[if *score > 0.0 { one } else { other }] += 1.0;
                }
                self.transform.apply(&mut scores);
                (best(&votes), scores)
            }
            Scores::OfEach => {
                let best = best(&scores);
                self.transform.apply(&mut scores);
                (best, scores)
            }
        }
    }

    /// Returns the labels at these places. A place behind the last one is that of the last.
    pub fn labels_of(&self, places: &[usize]) -> TractResult<Tensor> {
        let last = self.labels.len() - 1;
        let labels = places.iter().map(|place| (*place).min(last));
        let all = self.labels.try_as_plain_ram()?;
        if self.labels.datum_type() == DatumType::I64 {
            let all = all.as_slice::<i64>()?;
            return Ok(tensor1(&labels.map(|place| all[place]).collect::<Vec<_>>()));
        }
        let all = all.as_slice::<String>()?;
        Ok(tensor1(&labels.map(|place| all[place].clone()).collect::<Vec<_>>()))
    }
}

/// Returns the place of the largest number, and of the first one among several.
fn best(numbers: &[f32]) -> usize {
    (1..numbers.len()).fold(0, |best, at| if numbers[at] > numbers[best] { at } else { best })
}
