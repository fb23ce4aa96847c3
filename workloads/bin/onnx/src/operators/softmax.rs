//! Softmax along an inner axis, as in the box heads of detectors.

use tract_linalg::routines::Func;
use tract_onnx::prelude::TractResult;
use tract_onnx::tract_core::ops::nn::{Softmax, SoftmaxKind};

/// Minimum stride of the axis. Shorter rows do not benefit from SIMD.
const ROW_MIN: usize = 16;

#[derive(Debug)]
pub struct InnerSoftmax {
    /// Size of the axis.
    rows: usize,
    /// Product of the later dimensions.
    columns: usize,
}

impl InnerSoftmax {
    pub fn of(softmax: &Softmax, shape: &[usize]) -> Option<Self> {
        let Softmax { axes, quant_output_dt: None, kind: SoftmaxKind::Softmax } = softmax else {
            return None;
        };
        let [axis] = axes[..] else { return None };
        let (rows, columns) = (*shape.get(axis)?, shape[axis + 1..].iter().product());
        (columns >= ROW_MIN).then_some(Self { rows, columns })
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) -> TractResult<()> {
        let (exp, columns) = (Func::Exp.ew_f32()?, self.columns);
        let length = self.rows * columns;
        for (from, to) in from.chunks_exact(length).zip(to.chunks_exact_mut(length)) {
            to.copy_from_slice(from);
            let max = self.reduce_columns(to, |one, other| if one < other { other } else { one });
            self.map_columns(to, &max, |value, max| value - max);
            exp.run(to)?;
            let sums = self.reduce_columns(to, |one, other| one + other);
            self.map_columns(to, &sums, |value, sum| value / sum);
        }
        Ok(())
    }

    /// Reduces each column to one value.
    fn reduce_columns(&self, matrix: &[f32], reduce: impl Fn(f32, f32) -> f32) -> Vec<f32> {
        let mut reduced = matrix[..self.columns].to_vec();
        for row in matrix.chunks_exact(self.columns).skip(1) {
            reduced.iter_mut().zip(row).for_each(|(one, other)| *one = reduce(*one, *other));
        }
        reduced
    }

    /// Combines each element with the value of its column.
    fn map_columns(&self, matrix: &mut [f32], by: &[f32], map: impl Fn(f32, f32) -> f32) {
        for row in matrix.chunks_exact_mut(self.columns) {
            row.iter_mut().zip(by).for_each(|(value, by)| *value = map(*value, *by));
        }
    }
}
