//! The softmax along a side that is not the last one, as detectors have it for their boxes.

use tract_linalg::routines::Func;
use tract_onnx::prelude::TractResult;
use tract_onnx::tract_core::ops::nn::{Softmax, SoftmaxKind};

/// Least numbers behind the side. Fewer fill too few vectors.
const ROW_MIN: usize = 16;

#[derive(Debug)]
pub struct InnerSoftmax {
    /// Length of the side.
    rows: usize,
    /// Numbers of all sides behind it.
    columns: usize,
}

impl InnerSoftmax {
    pub fn of(old: &Softmax, shape: &[usize]) -> Option<Self> {
        let Softmax { axes, quant_output_dt: None, kind: SoftmaxKind::Softmax } = old else {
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
            let largest = self.of_columns(to, |one, other| if one < other { other } else { one });
            self.change_columns(to, &largest, |number, largest| number - largest);
            exp.run(to)?;
            let sums = self.of_columns(to, |one, other| one + other);
            self.change_columns(to, &sums, |number, sum| number / sum);
        }
        Ok(())
    }

    /// Makes one number of each column.
    fn of_columns(&self, matrix: &[f32], join: impl Fn(f32, f32) -> f32) -> Vec<f32> {
        let mut joined = matrix[..self.columns].to_vec();
        for row in matrix.chunks_exact(self.columns).skip(1) {
            joined.iter_mut().zip(row).for_each(|(one, other)| *one = join(*one, *other));
        }
        joined
    }

    /// Changes each number by that of its column.
    fn change_columns(&self, matrix: &mut [f32], by: &[f32], change: impl Fn(f32, f32) -> f32) {
        for row in matrix.chunks_exact_mut(self.columns) {
            row.iter_mut().zip(by).for_each(|(number, by)| *number = change(*number, *by));
        }
    }
}
