//! Functions of a row: scaled, completed or normalized, and the sums of linear models.

use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use crate::estimator::{Results, Rows};
use crate::scores::{Classes, Scores, Transform};

/// Returns the number for a column. A list of one is for all columns.
fn of(list: &[f32], column: usize) -> Option<f32> {
    list.get(if list.len() == 1 { 0 } else { column }).copied()
}

#[derive(Debug)]
pub struct Scaler {
    offset: Vec<f32>,
    scale: Vec<f32>,
}

impl Scaler {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let list = |name| Ok::<_, TractError>(node.get_attr_opt_vec(name)?.unwrap_or_default());
        Ok((Arc::new(Self { offset: list("offset")?, scale: list("scale")? }), Results::Same))
    }
}

impl Rows for Scaler {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let scaled = |(column, number): (usize, &f32)| {
            (number - of(&self.offset, column).unwrap_or(0.0))
                * of(&self.scale, column).unwrap_or(1.0)
        };
        row.iter().enumerate().map(scaled).collect()
    }
}

/// Puts numbers in the place of missing ones.
#[derive(Debug)]
pub struct Imputer {
    missing: f32,
    imputed: Vec<f32>,
}

impl Imputer {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let whole = node.get_attr_opt_vec::<i64>("imputed_value_int64s")?.unwrap_or_default();
        let whole = whole.iter().map(|number| *number as f32).collect();
        let imputed = node.get_attr_opt_vec("imputed_value_floats")?.unwrap_or(whole);
        let missing = match node.get_attr_opt::<i64>("replaced_value_int64")? {
            Some(missing) => missing as f32,
            None => node.get_attr_opt("replaced_value_float")?.unwrap_or(0.0),
        };
        Ok((Arc::new(Self { missing, imputed }), Results::Same))
    }
}

impl Rows for Imputer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let is_missing =
            |number: f32| number == self.missing || (number.is_nan() && self.missing.is_nan());
        let completed = |(column, number): (usize, &f32)| {
            of(&self.imputed, column).filter(|_| is_missing(*number)).unwrap_or(*number)
        };
        row.iter().enumerate().map(completed).collect()
    }
}

/// Says which numbers are above a threshold.
#[derive(Debug)]
pub struct Binarizer(f32);

impl Binarizer {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        Ok((Arc::new(Self(node.get_attr_opt("threshold")?.unwrap_or(0.0))), Results::Same))
    }
}

impl Rows for Binarizer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        row.iter().map(|number| f32::from(u8::from(*number > self.0))).collect()
    }
}

/// Divides a row by one of its norms.
#[derive(Debug)]
pub enum Normalizer {
    Max,
    L1,
    L2,
}

impl Normalizer {
    pub fn read(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let norm = match node.get_attr_opt("norm")?.unwrap_or("MAX") {
            "MAX" => Self::Max,
            "L1" => Self::L1,
            "L2" => Self::L2,
            other => bail!("the norm `{other}` is unknown"),
        };
        Ok((Arc::new(norm), Results::Same))
    }
}

impl Rows for Normalizer {
    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let norm = match self {
            Self::Max => row.iter().copied().fold(f32::MIN, f32::max),
            Self::L1 => row.iter().map(|number| number.abs()).sum(),
            Self::L2 => row.iter().map(|number| number * number).sum::<f32>().sqrt(),
        };
        let norm = if norm == 0.0 { 1.0 } else { norm };
        row.iter().map(|number| number / norm).collect()
    }
}

/// A sum for each class or each number that is predicted.
#[derive(Debug)]
pub struct Linear {
    coefficients: Vec<f32>,
    intercepts: Vec<f32>,
    /// Number of sums.
    sums: usize,
    transform: Transform,
}

impl Linear {
    fn read(node: &NodeProto, sums: usize, transform: Transform) -> TractResult<Self> {
        let coefficients: Vec<f32> = node.get_attr_vec("coefficients")?;
        ensure!(
            sums > 0 && !coefficients.is_empty() && coefficients.len().is_multiple_of(sums),
            "{} coefficients for {sums} sums",
            coefficients.len()
        );
        let intercepts = node.get_attr_opt_vec("intercepts")?.unwrap_or_default();
        Ok(Self { coefficients, intercepts, sums, transform })
    }

    pub fn read_regressor(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let sums = node.get_attr_opt("targets")?.unwrap_or(1);
        let linear = Self::read(node, sums, Transform::read(node)?)?;
        Ok((Arc::new(linear), Results::Numbers(sums)))
    }

    pub fn read_classifier(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let classes = Classes::names(node)?.len();
        let intercepts = node.get_attr_opt_vec::<f32>("intercepts")?.unwrap_or_default();
        let sums = if intercepts.is_empty() { classes } else { intercepts.len() };
        let scores = if sums == 1 { Scores::Signed } else { Scores::OfEach };
        let classes = Classes::read(node, scores)?;
        let linear = Self::read(node, sums, Transform::None)?;
        Ok((Arc::new(linear), Results::Classes(Arc::new(classes))))
    }
}

impl Rows for Linear {
    fn columns(&self) -> usize {
        self.coefficients.len() / self.sums
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let sum = |(at, factors): (usize, &[f32])| {
            let sum: f32 = factors.iter().zip(row).map(|(factor, number)| factor * number).sum();
            sum + self.intercepts.get(at).copied().unwrap_or_default()
        };
        let mut sums: Vec<f32> =
            self.coefficients.chunks_exact(self.columns()).enumerate().map(sum).collect();
        self.transform.apply(&mut sums);
        sums
    }
}
