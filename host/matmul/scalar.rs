//! The scalar loop, for CPUs without a kernel of their own. The compiler may auto-vectorize it.

use super::factors::{Element, Factors};
use super::taps::Taps;

/// Adds the product of the factors to `sums`, which has the rows of A and the columns of B.
pub fn add_product(factors: Factors<'_>, sums: &mut [Element]) {
    for (column, row) in factors.steps() {
        add_step(column, row, sums);
    }
}

/// Writes the outputs of a convolution to `sums`, which has a row for each channel.
pub fn convolve(taps: Taps<'_>, sums: &mut [Element]) {
    sums.fill([0; 4]);
    for (weights, inputs) in taps.steps(0, taps.positions) {
        add_step(weights, inputs, sums);
    }
    taps.activate(sums);
}

fn add_step(column: &[Element], row: &[Element], sums: &mut [Element]) {
    for (a, sums) in column.iter().zip(sums.chunks_exact_mut(row.len())) {
        for (b, sum) in row.iter().zip(sums) {
            let product = f32::from_le_bytes(*a) * f32::from_le_bytes(*b);
            *sum = (f32::from_le_bytes(*sum) + product).to_le_bytes();
        }
    }
}

pub mod doubles {
    use crate::pairs::{CANONICAL_NAN, Double, PanelFactors};

    /// Writes the product of the factors to the start of each row of `sums`.
    pub fn multiply(factors: PanelFactors<'_>, sums: &mut [Double]) {
        let steps = factors.b.len();
        for (row, sums) in sums.chunks_mut(factors.stride).enumerate() {
            let first = row - row % 2;
            let a = factors.a[first * steps + row % 2..].iter();
            let a = a.step_by((factors.rows - first).min(2));
            for (column, element) in sums[..factors.columns].iter_mut().enumerate() {
                let mut sum = 0.0;
                for (a, b) in a.clone().zip(factors.b) {
                    sum += f64::from_le_bytes(*a) * f64::from_le_bytes(b.0[column]);
                }
                *element = sum.to_le_bytes();
            }
        }
    }

    /// Replaces each sum by `term + alpha * sum`, with canonical NaNs.
    #[inline(always)]
    pub fn scale_and_add(sums: &mut [Double], alpha: f64, terms: &[Double]) {
        for (sum, term) in sums.iter_mut().zip(terms) {
            let result = f64::from_le_bytes(*term) + alpha * f64::from_le_bytes(*sum);
            *sum = if result.is_nan() { CANONICAL_NAN } else { result.to_le_bytes() };
        }
    }
}
