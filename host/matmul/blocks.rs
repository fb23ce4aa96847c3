//! The loop over blocks, for SIMD instruction sets. A block is a part of C whose sums stay
//! in registers for all steps.

/// Defines `add_product` for one instruction set, like that of [`scalar`](super::scalar).
///
/// A block has two SIMD registers in each row, or one where no more columns are left. `rows` are
/// the heights of blocks, the largest first. The largest is the one whose sums, with the factors of
/// a step, fit in the registers.
macro_rules! add_product_by_blocks {
    (
        feature: $feature:literal, vector: [$vector:ident; $lanes:literal],
        rows: [$($rows:literal),*], load: $load:ident, store: $store:ident, splat: $splat:ident,
        multiply: $multiply:ident, add: $add:ident $(,)?
    ) => {
        use super::factors::{Factors, Element};

        /// Adds the product of the factors to `sums`, which has the rows of A and the columns of B.
        #[target_feature(enable = $feature)]
        pub fn add_product(factors: Factors<'_>, sums: &mut [Element]) {
            let mut column = 0;
            while column < factors.columns {
                column += if factors.columns - column >= 2 * $lanes {
                    add_columns::<2>(factors, column, sums)
                } else {
                    add_columns::<1>(factors, column, sums)
                };
            }
        }

        /// Computes blocks from the first row to the last, and returns the number of their columns.
        #[target_feature(enable = $feature)]
        fn add_columns<const VECTORS: usize>(
            factors: Factors<'_>,
            column: usize,
            sums: &mut [Element],
        ) -> usize {
            let mut row = 0;
            while row < factors.rows {
                row += match factors.rows - row {
                    $($rows.. => add_block::<$rows, VECTORS>(factors, (row, column), sums),)*
                    _ => add_block::<1, VECTORS>(factors, (row, column), sums),
                };
            }
            VECTORS * $lanes
        }

        /// Computes the block that begins at a row and a column, and returns how many rows it has.
        #[target_feature(enable = $feature)]
        fn add_block<const ROWS: usize, const VECTORS: usize>(
            factors: Factors<'_>,
            (row, column): (usize, usize),
            sums: &mut [Element],
        ) -> usize {
            let mut block = [[$splat(0.0); VECTORS]; ROWS];
            let rows = sums.chunks_exact(factors.columns).skip(row);
            for (block, sums) in block.iter_mut().zip(rows) {
                let (vectors, _) = sums[column..].as_chunks();
                for (sum, vector) in block.iter_mut().zip(vectors) {
                    *sum = load(vector);
                }
            }
            for (a, b) in factors.steps() {
                let a = &a[row..][..ROWS];
                let (b, _) = b[column..][..VECTORS * $lanes].as_chunks();
                let mut vectors = [$splat(0.0); VECTORS];
                for (vector, b) in vectors.iter_mut().zip(b) {
                    *vector = load(b);
                }
                for (block, a) in block.iter_mut().zip(a) {
                    let a = $splat(f32::from_le_bytes(*a));
                    for (sum, b) in block.iter_mut().zip(vectors) {
                        *sum = $add(*sum, $multiply(a, b));
                    }
                }
            }
            let rows = sums.chunks_exact_mut(factors.columns).skip(row);
            for (block, sums) in block.iter().zip(rows) {
                let (vectors, _) = sums[column..].as_chunks_mut();
                for (sum, vector) in block.iter().zip(vectors) {
                    store(vector, *sum);
                }
            }
            ROWS
        }

        #[inline]
        #[target_feature(enable = $feature)]
        fn load(elements: &[Element; $lanes]) -> $vector {
            // SAFETY: the array has all bytes of the vector, and the address need not be aligned.
            unsafe { $load(elements.as_ptr().cast()) }
        }

        #[inline]
        #[target_feature(enable = $feature)]
        fn store(elements: &mut [Element; $lanes], vector: $vector) {
            // SAFETY: the array has all bytes of the vector, and the address need not be aligned.
            unsafe { $store(elements.as_mut_ptr().cast(), vector) }
        }
    };
}
pub(super) use add_product_by_blocks;
