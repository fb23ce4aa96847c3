//! Panels: several rows, in the order in which a kernel for many vectors reads them. Each lane has
//! a row of its own, so the sums of a group need no addition across lanes.

use super::row::{GROUP, GroupWeights, InputGroup, WeightRow};

/// Rows of a panel: the lanes of the widest SIMD register.
pub const PANEL_ROWS: usize = 16;

/// Maximum groups of a panel. Its weights then take 16 KiB, which fit in a level-1 cache.
pub const PANEL_GROUPS: usize = 8;

/// Sums of one vector with the rows of a panel.
pub type PanelSums = [f32; PANEL_ROWS];

/// Two neighbours of each row, with 16 bits.
pub type WeightPairs = [[i16; 2]; PANEL_ROWS];

/// Some groups of [`PANEL_ROWS`] rows.
#[repr(C, align(64))]
pub struct Panel {
    pub weights: [[WeightPairs; GROUP / 2]; PANEL_GROUPS],
    /// The scale of each row, for each group.
    pub scales: [PanelSums; PANEL_GROUPS],
}

/// The functions of an instruction set for panels.
#[derive(Clone, Copy, Debug)]
pub struct PanelKernel {
    /// Fills a panel with the groups of its rows. The caller must know that the CPU has the
    /// instruction set, as for the next function.
    pub fill: unsafe fn(&mut Panel, &[&[GroupWeights]; PANEL_ROWS]),
    /// Adds the products of a panel with parts of some vectors to the sums of these vectors.
    pub add_products: unsafe fn(&Panel, &[&[InputGroup]], &mut [PanelSums]),
}

impl Panel {
    pub const EMPTY: Self = Self {
        weights: [[[[0; 2]; PANEL_ROWS]; GROUP / 2]; PANEL_GROUPS],
        scales: [[0.0; PANEL_ROWS]; PANEL_GROUPS],
    };

    /// Adds the products of `rows` with `vectors` to the sums of each vector.
    pub fn multiply(
        &mut self,
        kernel: PanelKernel,
        rows: &[WeightRow<'_>; PANEL_ROWS],
        vectors: &[&[InputGroup]],
        sums: &mut [PanelSums],
    ) {
        let groups = rows[0].groups.len();
        let mut parts = vectors.to_vec();
        for first in (0..groups).step_by(PANEL_GROUPS) {
            let columns = first..groups.min(first + PANEL_GROUPS);
            for (group, scales) in columns.clone().zip(&mut self.scales) {
                *scales = rows.map(|row| f32::from_le_bytes(row.scales[group]));
            }
            for (part, vector) in parts.iter_mut().zip(vectors) {
                *part = &vector[columns.clone()];
            }
            let weights = rows.map(|row| &row.groups[columns.clone()]);
            // SAFETY: only `IntegerKernel::all` names these functions, and only for instruction
            // sets that the CPU has.
            unsafe {
                (kernel.fill)(self, &weights);
                (kernel.add_products)(self, &parts, sums);
            }
        }
    }
}

/// Defines `add_products` of a [`PanelKernel`] for one instruction set.
///
/// `vectors` is the number of vectors whose sums, with the weights of a pair of columns, fit in the
/// registers. `add_pairs` multiplies two neighbours in each lane, and adds both products.
#[cfg(target_arch = "x86_64")]
macro_rules! add_products_of_panel {
    (
        feature: $feature:literal, integers: $integers:ident, lanes: $lanes:literal,
        vectors: $vectors:literal, zero: $zero:ident, load: $load:ident, splat: $splat:ident,
        add_pairs: $add_pairs:ident, to_floats: $to_floats:ident, load_floats: $load_floats:ident,
        store_floats: $store_floats:ident, multiply: $multiply:ident, add: $add:ident $(,)?
    ) => {
        /// Adds the products of a panel with parts of some vectors to the sums of these vectors.
        #[target_feature(enable = $feature)]
        pub fn add_products(panel: &Panel, vectors: &[&[InputGroup]], sums: &mut [PanelSums]) {
            let (blocks, last) = vectors.as_chunks::<$vectors>();
            let (block_sums, last_sums) = sums.as_chunks_mut::<$vectors>();
            for (vectors, sums) in blocks.iter().zip(block_sums) {
                add_block(panel, vectors, sums);
            }
            for (vector, sums) in last.iter().zip(last_sums) {
                add_block(panel, &[vector], std::array::from_mut(sums));
            }
        }

        #[target_feature(enable = $feature)]
        fn add_block<const VECTORS: usize>(
            panel: &Panel,
            vectors: &[&[InputGroup]; VECTORS],
            sums: &mut [PanelSums; VECTORS],
        ) {
            const PARTS: usize = PANEL_ROWS / $lanes;
            for group in 0..vectors[0].len() {
                let inputs: [&InputGroup; VECTORS] = vectors.map(|vector| &vector[group]);
                let mut exact = [[$zero(); PARTS]; VECTORS];
                for (pair, weights) in panel.weights[group].iter().enumerate() {
                    let mut parts = [$zero(); PARTS];
                    for (part, weights) in parts.iter_mut().zip(weights.as_chunks::<$lanes>().0) {
                        // SAFETY: the array has all lanes, and the address need not be aligned.
                        *part = unsafe { $load(weights.as_ptr().cast::<$integers>().cast()) };
                    }
                    for (exact, inputs) in exact.iter_mut().zip(inputs) {
                        let inputs = $splat(i32::from_le_bytes(inputs[pair]));
                        for (exact, weights) in exact.iter_mut().zip(parts) {
                            *exact = $add_pairs(*exact, weights, inputs);
                        }
                    }
                }
                let (scales, _) = panel.scales[group].as_chunks::<$lanes>();
                for (exact, sums) in exact.iter().zip(sums.iter_mut()) {
                    let (sums, _) = sums.as_chunks_mut::<$lanes>();
                    for ((exact, scales), sums) in exact.iter().zip(scales).zip(sums) {
                        // SAFETY: the arrays have all lanes, and the addresses need not be aligned.
                        unsafe {
                            let scales = $load_floats(scales.as_ptr());
                            let scaled = $multiply($to_floats(*exact), scales);
                            let sum = $add($load_floats(sums.as_ptr()), scaled);
                            $store_floats(sums.as_mut_ptr(), sum);
                        }
                    }
                }
            }
        }
    };
}
#[cfg(target_arch = "x86_64")]
pub(super) use add_products_of_panel;
