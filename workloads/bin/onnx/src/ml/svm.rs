//! Support vector machines, following libsvm.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use super::scores::{ClassLabels, PostTransform, ScoreLayout, pairs};
use super::{Built, MlOutput, RowFunction, dot};

/// Pairwise probabilities are clamped to this distance from 0 and 1.
const PROBABILITY_MIN: f32 = 1e-7;

#[derive(Clone, Copy, Debug, PartialEq)]
enum SvmKernel {
    Linear,
    Polynomial,
    Rbf,
    Sigmoid,
}

/// The support vectors and the kernel function.
#[derive(Debug)]
struct SupportVectors {
    kernel: SvmKernel,
    gamma: f32,
    coef0: f32,
    degree: f32,
    elements: Vec<f32>,
    columns: usize,
}

impl SupportVectors {
    fn read(node: &NodeProto, count: usize) -> TractResult<Self> {
        let kernel = match node.get_attr_opt("kernel_type")?.unwrap_or("LINEAR") {
            "LINEAR" => SvmKernel::Linear,
            "POLY" => SvmKernel::Polynomial,
            "RBF" => SvmKernel::Rbf,
            "SIGMOID" => SvmKernel::Sigmoid,
            other => bail!("the kernel `{other}` is not supported"),
        };
        let parameters: Vec<f32> = node.get_attr_opt_vec("kernel_params")?.unwrap_or_default();
        let parameter = |at: usize| parameters.get(at).copied().unwrap_or_default();
        let elements: Vec<f32> = node.get_attr_opt_vec("support_vectors")?.unwrap_or_default();
        ensure!(
            count > 0 && !elements.is_empty() && elements.len().is_multiple_of(count),
            "{} elements do not fit {count} support vectors",
            elements.len()
        );
        let columns = elements.len() / count;
        let (gamma, coef0, degree) = (parameter(0), parameter(1), parameter(2));
        Ok(Self { kernel, gamma, coef0, degree, elements, columns })
    }

    /// Evaluates the kernel between a row and each support vector.
    fn evaluate(&self, row: &[f32]) -> Vec<f32> {
        let evaluate = |vector: &[f32]| match self.kernel {
            SvmKernel::Linear => dot(vector, row),
            SvmKernel::Polynomial => (self.gamma * dot(vector, row) + self.coef0).powf(self.degree),
            SvmKernel::Sigmoid => (self.gamma * dot(vector, row) + self.coef0).tanh(),
            SvmKernel::Rbf => {
                let square = |(a, b): (&f32, &f32)| (a - b) * (a - b);
                let distance: f32 = vector.iter().zip(row).map(square).sum();
                (-self.gamma * distance).exp()
            }
        };
        self.elements.chunks_exact(self.columns).map(evaluate).collect()
    }
}

#[derive(Debug)]
pub struct Regressor {
    vectors: SupportVectors,
    coefficients: Vec<f32>,
    rho: f32,
    /// Whether this is a one-class SVM, which outputs 1 for inliers and -1 for outliers.
    is_one_class: bool,
    transform: PostTransform,
}

impl Regressor {
    pub fn read(node: &NodeProto) -> Built {
        let rho: Vec<f32> = node.get_attr_opt_vec("rho")?.unwrap_or_default();
        let regressor = Self {
            vectors: SupportVectors::read(node, node.get_attr_opt("n_supports")?.unwrap_or(0))?,
            coefficients: node.get_attr_vec("coefficients")?,
            rho: rho.first().copied().unwrap_or_default(),
            is_one_class: node.get_attr_opt::<i64>("one_class")?.unwrap_or(0) != 0,
            transform: PostTransform::read(node)?,
        };
        Ok((Arc::new(regressor), MlOutput::Regression(1)))
    }
}

impl RowFunction for Regressor {
    fn columns(&self) -> usize {
        self.vectors.columns
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let result = dot(&self.coefficients, &self.vectors.evaluate(row)) + self.rho;
        let mut result = [match self.is_one_class {
            true if result > 0.0 => 1.0,
            true => -1.0,
            false => result,
        }];
        self.transform.apply(&mut result);
        result.into()
    }
}

/// A one-vs-one classifier.
#[derive(Debug)]
pub struct Classifier {
    vectors: SupportVectors,
    /// The range of each class's support vectors.
    class_ranges: Vec<(usize, usize)>,
    coefficients: Vec<f32>,
    rho: Vec<f32>,
    /// Platt scaling for each pair; empty without probabilities.
    prob_a: Vec<f32>,
    prob_b: Vec<f32>,
}

impl Classifier {
    pub fn read(node: &NodeProto) -> Built {
        let counts: Vec<usize> = node.get_attr_opt_vec("vectors_per_class")?.unwrap_or_default();
        let mut end = 0;
        let mut class_ranges = vec![];
        for count in &counts {
            class_ranges.push((end, end + count));
            end += count;
        }
        let list =
            |name| Ok::<Vec<f32>, TractError>(node.get_attr_opt_vec(name)?.unwrap_or_default());
        let classifier = Self {
            vectors: SupportVectors::read(node, end)?,
            coefficients: list("coefficients")?,
            rho: list("rho")?,
            prob_a: list("prob_a")?,
            prob_b: list("prob_b")?,
            class_ranges,
        };
        let classes = classifier.class_ranges.len();
        let pairs = classes * classes.saturating_sub(1) / 2;
        ensure!(
            classes > 1
                && classifier.rho.len() == pairs
                && classifier.coefficients.len() == (classes - 1) * end
                && [0, pairs].contains(&classifier.prob_a.len())
                && classifier.prob_a.len() == classifier.prob_b.len(),
            "the attributes do not fit {classes} classes with {end} support vectors"
        );
        let scores = if classifier.prob_a.is_empty() {
            ScoreLayout::OneVsOne
        } else {
            ScoreLayout::PerClass
        };
        let classes = ClassLabels::read(node, scores)?;
        ensure!(classes.labels.len() == classifier.class_ranges.len(), "a class has no label");
        Ok((Arc::new(classifier), MlOutput::Classification(Arc::new(classes))))
    }

    /// Couples the pairwise probabilities into class probabilities, by the second method of Wu, Lin
    /// and Weng (2004), as libsvm does.
    fn probabilities(&self, scores: &[f32]) -> Vec<f32> {
        const ITERATIONS_MAX: usize = 100;
        let count = self.class_ranges.len();
        let mut pairwise = vec![vec![0.0_f32; count]; count];
        for (at, (one, other)) in pairs(count).enumerate() {
            let power = (scores[at] * self.prob_a[at] + self.prob_b[at]).exp();
            let probability = (1.0 / (1.0 + power)).clamp(PROBABILITY_MIN, 1.0 - PROBABILITY_MIN);
            (pairwise[one][other], pairwise[other][one]) = (probability, 1.0 - probability);
        }
        let factor = |one: usize, other: usize| -> f32 {
            let squares = (0..count).filter(|at| *at != one).map(|at| pairwise[at][one].powi(2));
            if one == other { squares.sum() } else { -pairwise[other][one] * pairwise[one][other] }
        };
        let factors: Vec<Vec<f32>> =
            (0..count).map(|one| (0..count).map(|other| factor(one, other)).collect()).collect();
        let mut result = vec![1.0 / count as f32; count];
        for _ in 0..ITERATIONS_MAX {
            let mut products: Vec<f32> = factors.iter().map(|row| dot(row, &result)).collect();
            let mut total = dot(&result, &products);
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

impl RowFunction for Classifier {
    fn columns(&self) -> usize {
        self.vectors.columns
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let kernel_values = self.vectors.evaluate(row);
        let part = |class: usize, coefficients: usize| {
            let (begin, end) = self.class_ranges[class];
            let first = coefficients * kernel_values.len();
            dot(&self.coefficients[first + begin..first + end], &kernel_values[begin..end])
        };
        let scores = pairs(self.class_ranges.len()).zip(&self.rho);
        let scores =
            scores.map(|((one, other), rho)| part(one, other - 1) + part(other, one) + rho);
        let scores: Vec<f32> = scores.collect();
        if self.prob_a.is_empty() { scores } else { self.probabilities(&scores) }
    }
}
