//! Support vector machines, as libsvm has them.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use crate::estimator::{Results, Rows};
use crate::scores::{Classes, Scores, Transform};

/// Probabilities of a pair are never nearer to 0 or 1.
const DOUBT: f32 = 1e-7;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kernel {
    Linear,
    Polynomial,
    Radial,
    Sigmoid,
}

/// The vectors, and how a row is compared with each.
#[derive(Debug)]
struct Vectors {
    kernel: Kernel,
    gamma: f32,
    term: f32,
    degree: f32,
    numbers: Vec<f32>,
    columns: usize,
}

impl Vectors {
    fn read(node: &NodeProto, count: usize) -> TractResult<Self> {
        let kernel = match node.get_attr_opt("kernel_type")?.unwrap_or("LINEAR") {
            "LINEAR" => Kernel::Linear,
            "POLY" => Kernel::Polynomial,
            "RBF" => Kernel::Radial,
            "SIGMOID" => Kernel::Sigmoid,
            other => bail!("the kernel `{other}` is unknown"),
        };
        let parameters: Vec<f32> = node.get_attr_opt_vec("kernel_params")?.unwrap_or_default();
        let parameter = |at: usize| parameters.get(at).copied().unwrap_or_default();
        let numbers: Vec<f32> = node.get_attr_opt_vec("support_vectors")?.unwrap_or_default();
        ensure!(
            count > 0 && !numbers.is_empty() && numbers.len().is_multiple_of(count),
            "{} numbers for {count} vectors",
            numbers.len()
        );
        let columns = numbers.len() / count;
        let (gamma, term, degree) = (parameter(0), parameter(1), parameter(2));
        Ok(Self { kernel, gamma, term, degree, numbers, columns })
    }

    /// Compares a row with each vector.
    fn compare(&self, row: &[f32]) -> Vec<f32> {
        let product = |vector: &[f32]| -> f32 { vector.iter().zip(row).map(|(a, b)| a * b).sum() };
        let compare = |vector: &[f32]| match self.kernel {
            Kernel::Linear => product(vector),
            Kernel::Polynomial => (self.gamma * product(vector) + self.term).powf(self.degree),
            Kernel::Sigmoid => (self.gamma * product(vector) + self.term).tanh(),
            Kernel::Radial => {
                let square = |(a, b): (&f32, &f32)| (a - b) * (a - b);
                let distance: f32 = vector.iter().zip(row).map(square).sum();
                (-self.gamma * distance).exp()
            }
        };
        self.numbers.chunks_exact(self.columns).map(compare).collect()
    }
}

fn sum(factors: &[f32], numbers: &[f32]) -> f32 {
    factors.iter().zip(numbers).map(|(factor, number)| factor * number).sum()
}

#[derive(Debug)]
pub struct Regressor {
    vectors: Vectors,
    coefficients: Vec<f32>,
    term: f32,
    /// Whether the answer is 1 for what is like the examples, and -1 for the rest.
    is_one_class: bool,
    transform: Transform,
}

impl Regressor {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let terms: Vec<f32> = node.get_attr_opt_vec("rho")?.unwrap_or_default();
        let regressor = Self {
            vectors: Vectors::read(node, node.get_attr_opt("n_supports")?.unwrap_or(0))?,
            coefficients: node.get_attr_vec("coefficients")?,
            term: terms.first().copied().unwrap_or_default(),
            is_one_class: node.get_attr_opt::<i64>("one_class")?.unwrap_or(0) != 0,
            transform: Transform::read(node)?,
        };
        Ok((Arc::new(regressor), Results::Numbers(1)))
    }
}

impl Rows for Regressor {
    fn columns(&self) -> usize {
        self.vectors.columns
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let result = sum(&self.coefficients, &self.vectors.compare(row)) + self.term;
        let mut result = [match self.is_one_class {
            true if result > 0.0 => 1.0,
            true => -1.0,
            false => result,
        }];
        self.transform.apply(&mut result);
        result.into()
    }
}

/// Decides between each pair of classes.
#[derive(Debug)]
pub struct Classifier {
    vectors: Vectors,
    /// Beginning and end of each class's vectors.
    parts: Vec<(usize, usize)>,
    coefficients: Vec<f32>,
    terms: Vec<f32>,
    /// For each pair, what makes a probability of its score; or nothing.
    slopes: Vec<f32>,
    offsets: Vec<f32>,
}

impl Classifier {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let counts: Vec<usize> = node.get_attr_opt_vec("vectors_per_class")?.unwrap_or_default();
        let mut end = 0;
        let mut parts = vec![];
        for count in &counts {
            parts.push((end, end + count));
            end += count;
        }
        let list =
            |name| Ok::<Vec<f32>, TractError>(node.get_attr_opt_vec(name)?.unwrap_or_default());
        let classifier = Self {
            vectors: Vectors::read(node, end)?,
            coefficients: list("coefficients")?,
            terms: list("rho")?,
            slopes: list("prob_a")?,
            offsets: list("prob_b")?,
            parts,
        };
        let classes = classifier.parts.len();
        let pairs = classes * classes.saturating_sub(1) / 2;
        ensure!(
            classes > 1
                && classifier.terms.len() == pairs
                && classifier.coefficients.len() == (classes - 1) * end
                && [0, pairs].contains(&classifier.slopes.len())
                && classifier.slopes.len() == classifier.offsets.len(),
            "the attributes do not fit {classes} classes with {end} vectors"
        );
        let scores = if classifier.slopes.is_empty() { Scores::OfPairs } else { Scores::OfEach };
        let classes = Classes::read(node, scores)?;
        ensure!(classes.labels.len() == classifier.parts.len(), "a class has no label");
        Ok((Arc::new(classifier), Results::Classes(Arc::new(classes))))
    }

    /// Returns a probability for each class, from those of each pair, by the second method of Wu,
    /// Lin and Weng (2004), as libsvm has it.
    fn probabilities(&self, scores: &[f32]) -> Vec<f32> {
        const ROUNDS: usize = 100;
        let count = self.parts.len();
        let mut shares = vec![vec![0.0_f32; count]; count];
        for (at, (one, other)) in pairs(count).enumerate() {
            let power = (scores[at] * self.slopes[at] + self.offsets[at]).exp();
            let share = (1.0 / (1.0 + power)).clamp(DOUBT, 1.0 - DOUBT);
            (shares[one][other], shares[other][one]) = (share, 1.0 - share);
        }
        let factor = |one: usize, other: usize| -> f32 {
            let squares = (0..count).filter(|at| *at != one).map(|at| shares[at][one].powi(2));
            if one == other { squares.sum() } else { -shares[other][one] * shares[one][other] }
        };
        let factors: Vec<Vec<f32>> =
            (0..count).map(|one| (0..count).map(|other| factor(one, other)).collect()).collect();
        let mut result = vec![1.0 / count as f32; count];
        for _ in 0..ROUNDS {
            let mut products: Vec<f32> = factors.iter().map(|row| sum(row, &result)).collect();
            let mut total = sum(&result, &products);
            let error = products.iter().map(|product| (product - total).abs()).fold(0.0, f32::max);
            if error < 0.005 / count as f32 {
                break;
            }
            for one in 0..count {
                let own = factors[one][one];
                let step = (total - products[one]) / own;
                let all = 1.0 + step;
                result[one] += step;
                total = (total + step * (step * own + 2.0 * products[one])) / all / all;
                for other in 0..count {
                    products[other] = (products[other] + step * factors[one][other]) / all;
                    result[other] /= all;
                }
            }
        }
        result
    }
}

/// Returns the pairs of classes, in the order of their scores.
pub fn pairs(classes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..classes).flat_map(move |one| (one + 1..classes).map(move |other| (one, other)))
}

impl Rows for Classifier {
    fn columns(&self) -> usize {
        self.vectors.columns
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let compared = self.vectors.compare(row);
        let part = |class: usize, coefficients: usize| {
            let (begin, end) = self.parts[class];
            let first = coefficients * compared.len();
            sum(&self.coefficients[first + begin..first + end], &compared[begin..end])
        };
        let scores = pairs(self.parts.len()).zip(&self.terms);
        let scores =
            scores.map(|((one, other), term)| part(one, other - 1) + part(other, one) + term);
        let scores: Vec<f32> = scores.collect();
        if self.slopes.is_empty() { scores } else { self.probabilities(&scores) }
    }
}
