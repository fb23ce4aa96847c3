//! The loop over blocks, for SIMD instruction sets. A block is a part of C whose sums stay
//! in registers for all steps.

/// Defines `add_product` and `convolve` for one instruction set, like [`scalar`](super::scalar).
///
/// A block has two SIMD registers in each row, or one where no more columns are left. `rows` are
/// the heights of blocks, the largest first. The largest is the one whose sums, with the factors of
/// a step, fit in the registers.
macro_rules! kernels_by_blocks {
    (
        feature: $feature:literal, vector: [$vector:ident; $lanes:literal],
        rows: [$highest:literal, $($rows:literal),*],
        load: $load:ident, store: $store:ident, splat: $splat:ident,
        multiply: $multiply:ident, add: $add:ident $(,)?
    ) => {
        use super::taps::Taps;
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
                    $highest.. => add_block::<$highest, VECTORS>(factors, row, column, sums),
                    $($rows.. => add_block::<$rows, VECTORS>(factors, row, column, sums),)*
                    _ => add_block::<1, VECTORS>(factors, row, column, sums),
                };
            }
            VECTORS * $lanes
        }

        /// Computes the block that begins at a row and a column, and returns how many rows it has.
        #[target_feature(enable = $feature)]
        fn add_block<const ROWS: usize, const VECTORS: usize>(
            factors: Factors<'_>,
            row: usize,
            column: usize,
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
                add_step(&mut block, &a[row..], &b[column..]);
            }
            store_block(&block, &mut sums[row * factors.columns + column..], factors.columns);
            ROWS
        }

        /// Writes the outputs of a convolution to `sums`, which has a row for each channel.
        #[target_feature(enable = $feature)]
        pub fn convolve(taps: Taps<'_>, sums: &mut [Element]) {
            let (whole, rest) = (taps.biases.len() / $highest, taps.biases.len() % $highest);
            for block in 0..whole {
                convolve_rows::<$highest, 2>(taps, block * $highest, sums);
            }
            // A single row needs more vectors, to hide the latency of its additions.
            for row in 0..rest {
                convolve_rows::<1, 4>(taps, whole * $highest + row, sums);
            }
            taps.activate(sums);
        }

        /// Computes the blocks of some rows from the first position to the last.
        #[target_feature(enable = $feature)]
        fn convolve_rows<const ROWS: usize, const VECTORS: usize>(
            taps: Taps<'_>,
            row: usize,
            sums: &mut [Element],
        ) {
            let mut column = 0;
            while column < taps.positions {
                column += if taps.positions - column >= VECTORS * $lanes {
                    convolve_block::<ROWS, VECTORS>(taps, row, column, sums)
                } else {
                    convolve_block::<ROWS, 1>(taps, row, column, sums)
                };
            }
        }

        /// Computes the block that begins at a row and a column, and returns its width.
        #[inline]
        #[target_feature(enable = $feature)]
        fn convolve_block<const ROWS: usize, const VECTORS: usize>(
            taps: Taps<'_>,
            row: usize,
            column: usize,
            sums: &mut [Element],
        ) -> usize {
            let mut block = [[$splat(0.0); VECTORS]; ROWS];
            for (weights, inputs) in taps.steps(column, VECTORS * $lanes) {
                add_step(&mut block, &weights[row..], inputs);
            }
            store_block(&block, &mut sums[row * taps.positions + column..], taps.positions);
            VECTORS * $lanes
        }

        super::blocks::block_steps! {
            feature: $feature, vector: [$vector; $lanes], element: Element as f32,
            load: $load, store: $store, splat: $splat, multiply: $multiply, add: $add,
        }
    };
}
pub(super) use kernels_by_blocks;

/// Defines the module `doubles` for one instruction set, like that of [`scalar`](super::scalar).
/// `pairs` are the heights of blocks in pairs of rows, the largest first.
macro_rules! doubles_by_blocks {
    (
        feature: $feature:literal, vector: [$vector:ident; $lanes:literal],
        pairs: [$($pairs:literal),*], architecture: $architecture:ident,
        load: $load:ident, store: $store:ident, splat: $splat:ident,
        multiply: $multiply:ident, add: $add:ident $(,)?
    ) => {
        pub mod doubles {
            use std::arch::$architecture::{$add, $load, $multiply, $splat, $store, $vector};

            use $crate::pairs::{Double, PanelFactors};

            /// Writes the product of the factors to the start of each row of `sums`.
            #[target_feature(enable = $feature)]
            pub fn multiply(factors: PanelFactors<'_>, sums: &mut [Double]) {
                let mut row = 0;
                while row < factors.rows {
                    row += match (factors.rows - row) / 2 {
                        $($pairs.. => multiply_rows::<$pairs, 2>(factors, row, sums),)*
                        0 => multiply_rows::<1, 1>(factors, row, sums),
                    };
                }
            }

            #[target_feature(enable = $feature)]
            pub fn scale_and_add(sums: &mut [Double], alpha: f64, terms: &[Double]) {
                $crate::scalar::doubles::scale_and_add(sums, alpha, terms);
            }

            /// Computes `GROUPS` groups of `ROWS` interleaved rows, and returns how many rows.
            #[target_feature(enable = $feature)]
            fn multiply_rows<const GROUPS: usize, const ROWS: usize>(
                factors: PanelFactors<'_>,
                row: usize,
                sums: &mut [Double],
            ) -> usize {
                for column in (0..factors.columns).step_by(2 * $lanes) {
                    if factors.columns - column > $lanes {
                        multiply_block::<GROUPS, ROWS, 2>(factors, row, column, sums);
                    } else {
                        multiply_block::<GROUPS, ROWS, 1>(factors, row, column, sums);
                    }
                }
                GROUPS * ROWS
            }

            #[inline]
            #[target_feature(enable = $feature)]
            fn multiply_block<const GROUPS: usize, const ROWS: usize, const VECTORS: usize>(
                factors: PanelFactors<'_>,
                row: usize,
                column: usize,
                sums: &mut [Double],
            ) {
                let mut groups: [&[[Double; ROWS]]; GROUPS] = [&[]; GROUPS];
                for (index, group) in groups.iter_mut().enumerate() {
                    *group = factors.group(row + index * ROWS);
                }
                let mut blocks = [[[$splat(0.0); VECTORS]; ROWS]; GROUPS];
                for (step, b) in factors.b.iter().enumerate() {
                    for (block, a) in blocks.iter_mut().zip(&groups) {
                        add_step(block, &a[step], &b.0[column..]);
                    }
                }
                for (index, block) in blocks.iter().enumerate() {
                    let start = (row + index * ROWS) * factors.stride + column;
                    store_block(block, &mut sums[start..], factors.stride);
                }
            }

            $crate::blocks::block_steps! {
                feature: $feature, vector: [$vector; $lanes], element: Double as f64,
                load: $load, store: $store, splat: $splat, multiply: $multiply, add: $add,
            }
        }
    };
}
pub(super) use doubles_by_blocks;

/// Defines the operations on a block, for one type of element.
macro_rules! block_steps {
    (
        feature: $feature:literal, vector: [$vector:ident; $lanes:literal],
        element: $element:ident as $float:ident,
        load: $load:ident, store: $store:ident, splat: $splat:ident,
        multiply: $multiply:ident, add: $add:ident $(,)?
    ) => {
        /// Adds the products of the first elements of a column of A and of a row of B.
        #[inline]
        #[target_feature(enable = $feature)]
        fn add_step<const ROWS: usize, const VECTORS: usize>(
            block: &mut [[$vector; VECTORS]; ROWS],
            a: &[$element],
            b: &[$element],
        ) {
            let mut vectors = [$splat(0.0); VECTORS];
            for (vector, b) in vectors.iter_mut().zip(b[..VECTORS * $lanes].as_chunks().0) {
                *vector = load(b);
            }
            for (block, a) in block.iter_mut().zip(&a[..ROWS]) {
                let a = $splat($float::from_le_bytes(*a));
                for (sum, b) in block.iter_mut().zip(vectors) {
                    *sum = $add(*sum, $multiply(a, b));
                }
            }
        }

        /// Stores a block at the start of `sums`, whose rows are `stride` apart.
        #[inline]
        #[target_feature(enable = $feature)]
        fn store_block<const ROWS: usize, const VECTORS: usize>(
            block: &[[$vector; VECTORS]; ROWS],
            sums: &mut [$element],
            stride: usize,
        ) {
            for (row, block) in block.iter().enumerate() {
                let (vectors, _) = sums[row * stride..][..VECTORS * $lanes].as_chunks_mut();
                for (sum, vector) in block.iter().zip(vectors) {
                    store(vector, *sum);
                }
            }
        }

        #[inline]
        #[target_feature(enable = $feature)]
        fn load(elements: &[$element; $lanes]) -> $vector {
            // SAFETY: the array has all bytes of the vector, and the address need not be aligned.
            unsafe { $load(elements.as_ptr().cast()) }
        }

        #[inline]
        #[target_feature(enable = $feature)]
        fn store(elements: &mut [$element; $lanes], vector: $vector) {
            // SAFETY: the array has all bytes of the vector, and the address need not be aligned.
            unsafe { $store(elements.as_mut_ptr().cast(), vector) }
        }
    };
}
pub(super) use block_steps;
