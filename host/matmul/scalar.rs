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
