//! Feature preprocessing and linear models.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use super::scores::{ClassLabels, PostTransform, ScoreLayout};
use super::{Built, MlOutput, RowFunction, dot};

/// Returns the value for a column. A single value applies to all columns.
fn broadcast(list: &[f32], column: usize) -> Option<f32> {
    list.get(if list.len() == 1 { 0 } else { column }).copied()
}

#[derive(Debug)]
pub struct Scaler {
    offset: Vec<f32>,
    scale: Vec<f32>,
}

impl Scaler {
    pub fn read(node: &NodeProto) -> Built {
        let list = |name| Ok::<_, TractError>(node.get_attr_opt_vec(name)?.unwrap_or_default());
        Ok((
            Arc::new(Self { offset: list("offset")?, scale: list("scale")? }),
            MlOutput::Elementwise,
        ))
    }
}

impl RowFunction for Scaler {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let scaled = |(column, value): (usize, &f32)| {
            (value - broadcast(&self.offset, column).unwrap_or(0.0))
                * broadcast(&self.scale, column).unwrap_or(1.0)
        };
        row.iter().enumerate().map(scaled).collect()
    }
}

/// Replaces missing values.
#[derive(Debug)]
pub struct Imputer {
    missing: f32,
    imputed: Vec<f32>,
}

impl Imputer {
    pub fn read(node: &NodeProto) -> Built {
        let integers = node.get_attr_opt_vec::<i64>("imputed_value_int64s")?.unwrap_or_default();
        let integers = integers.iter().map(|value| *value as f32).collect();
        let imputed = node.get_attr_opt_vec("imputed_value_floats")?.unwrap_or(integers);
        let missing = match node.get_attr_opt::<i64>("replaced_value_int64")? {
            Some(missing) => missing as f32,
            None => node.get_attr_opt("replaced_value_float")?.unwrap_or(0.0),
        };
        Ok((Arc::new(Self { missing, imputed }), MlOutput::Elementwise))
    }
}

impl RowFunction for Imputer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let is_missing =
            |value: f32| value == self.missing || (value.is_nan() && self.missing.is_nan());
        let impute = |(column, value): (usize, &f32)| {
            broadcast(&self.imputed, column).filter(|_| is_missing(*value)).unwrap_or(*value)
        };
        row.iter().enumerate().map(impute).collect()
    }
}

/// Maps features above a threshold to 1, and the others to 0.
#[derive(Debug)]
pub struct Binarizer(f32);

impl Binarizer {
    pub fn read(node: &NodeProto) -> Built {
        Ok((Arc::new(Self(node.get_attr_opt("threshold")?.unwrap_or(0.0))), MlOutput::Elementwise))
    }
}

impl RowFunction for Binarizer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        row.iter().map(|value| f32::from(u8::from(*value > self.0))).collect()
    }
}

/// Divides a row by its norm.
#[derive(Debug)]
pub enum Normalizer {
    Max,
    L1,
    L2,
}

impl Normalizer {
    pub fn read(node: &NodeProto) -> Built {
        let norm = match node.get_attr_opt("norm")?.unwrap_or("MAX") {
            "MAX" => Self::Max,
            "L1" => Self::L1,
            "L2" => Self::L2,
            other => bail!("the norm `{other}` is not supported"),
        };
        Ok((Arc::new(norm), MlOutput::Elementwise))
    }
}

impl RowFunction for Normalizer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let norm = match self {
            Self::Max => row.iter().copied().fold(f32::MIN, f32::max),
            Self::L1 => row.iter().map(|value| value.abs()).sum(),
            Self::L2 => row.iter().map(|value| value * value).sum::<f32>().sqrt(),
        };
        let norm = if norm == 0.0 { 1.0 } else { norm };
        row.iter().map(|value| value / norm).collect()
    }
}

/// A linear model, with one output for each class or target.
#[derive(Debug)]
pub struct Linear {
    coefficients: Vec<f32>,
    intercepts: Vec<f32>,
    outputs: usize,
    transform: PostTransform,
}

impl Linear {
    fn read(node: &NodeProto, outputs: usize, transform: PostTransform) -> TractResult<Self> {
        let coefficients: Vec<f32> = node.get_attr_vec("coefficients")?;
        ensure!(
            outputs > 0 && !coefficients.is_empty() && coefficients.len().is_multiple_of(outputs),
            "{} coefficients do not fit {outputs} outputs",
            coefficients.len()
        );
        let intercepts = node.get_attr_opt_vec("intercepts")?.unwrap_or_default();
        Ok(Self { coefficients, intercepts, outputs, transform })
    }

    pub fn read_regressor(node: &NodeProto) -> Built {
        let outputs = node.get_attr_opt("targets")?.unwrap_or(1);
        let linear = Self::read(node, outputs, PostTransform::read(node)?)?;
        Ok((Arc::new(linear), MlOutput::Regression(outputs)))
    }

    pub fn read_classifier(node: &NodeProto) -> Built {
        let classes = ClassLabels::names(node)?.len();
        let intercepts = node.get_attr_opt_vec::<f32>("intercepts")?.unwrap_or_default();
        let outputs = if intercepts.is_empty() { classes } else { intercepts.len() };
        let scores = if outputs == 1 { ScoreLayout::BinaryMargin } else { ScoreLayout::PerClass };
        let classes = ClassLabels::read(node, scores)?;
        let linear = Self::read(node, outputs, PostTransform::None)?;
        Ok((Arc::new(linear), MlOutput::Classification(Arc::new(classes))))
    }
}

impl RowFunction for Linear {
    fn columns(&self) -> usize {
        self.coefficients.len() / self.outputs
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let sum = |(at, coefficients): (usize, &[f32])| {
            dot(coefficients, row) + self.intercepts.get(at).copied().unwrap_or_default()
        };
        let mut outputs: Vec<f32> =
            self.coefficients.chunks_exact(self.columns()).enumerate().map(sum).collect();
        self.transform.apply(&mut outputs);
        outputs
    }
}
