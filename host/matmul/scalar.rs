//! The scalar loop, for CPUs without a kernel of their own. The compiler may auto-vectorize it.

use super::factors::{Element, Factors};

/// Adds the product of the factors to `sums`, which has the rows of A and the columns of B.
pub fn add_product(factors: Factors<'_>, sums: &mut [Element]) {
    for (column, row) in factors.steps() {
        for (a, sums) in column.iter().zip(sums.chunks_exact_mut(factors.columns)) {
            for (b, sum) in row.iter().zip(sums) {
                let product = f32::from_le_bytes(*a) * f32::from_le_bytes(*b);
                *sum = (f32::from_le_bytes(*sum) + product).to_le_bytes();
            }
        }
    }
}
