//! The products of all rows with all vectors.

use super::kernel::IntegerKernel;
use super::panel::{PANEL_ROWS, Panel, PanelSums};
use super::row::{InputGroup, WeightRow};
use crate::factors::canonical;

/// Maximum groups in a row. The longest rows of known models have 900.
pub const GROUPS_MAX: usize = 1_024;

/// Maximum vectors. Weights that are read once for so many do not wait for the memory.
pub const VECTORS_MAX: usize = 64;

/// Maximum products, which the host holds in 4 MiB.
pub const PRODUCTS_MAX: usize = 1 << 20;

/// Fewest vectors for which it pays to bring the weights into the order of a panel.
const PANEL_VECTORS_MIN: usize = 5;

/// Products of rows with vectors, in memory of their own. So the rows and vectors may overlap the
/// output.
pub struct IntegerProducts {
    kernel: IntegerKernel,
    groups: usize,
    rows: usize,
    /// The number of rows that have their products.
    rows_done: usize,
    /// For each vector, its products with all rows.
    products: Vec<f32>,
    /// Present if there are enough vectors for it.
    panel: Option<Box<Panel>>,
    /// For each vector, its sums with the present rows.
    sums: Vec<PanelSums>,
}

impl IntegerProducts {
    /// Prepares the products of some rows with some vectors, all with so many groups. Returns
    /// `None` unless there is at least one of each, and none of the limits is exceeded.
    pub fn new(kernel: IntegerKernel, [groups, rows, vectors]: [usize; 3]) -> Option<Self> {
        let is_dimension = |dimension, max| (1..=max).contains(&dimension);
        let products = rows.checked_mul(vectors)?;
        if !is_dimension(groups, GROUPS_MAX)
            || !is_dimension(vectors, VECTORS_MAX)
            || !is_dimension(products, PRODUCTS_MAX)
        {
            return None;
        }
        let has_panel = kernel.panels.is_some() && vectors >= PANEL_VECTORS_MIN;
        Some(Self {
            kernel,
            groups,
            rows,
            rows_done: 0,
            products: vec![0.0; products],
            panel: has_panel.then(|| Box::new(Panel::EMPTY)),
            sums: vec![[0.0; PANEL_ROWS]; vectors],
        })
    }

    /// Multiplies the next rows with all vectors. `rows` are their weights and the scale of each
    /// group, and `vectors` the activations and the scale of each vector.
    pub fn multiply(&mut self, rows: (&[u8], &[u8]), vectors: (&[u8], &[u8])) {
        let ((weights, _), (scales, _)) = (rows.0.as_chunks(), rows.1.as_chunks());
        let (pairs, _) = vectors.0.as_chunks();
        let (inputs, _): (&[InputGroup], _) = pairs.as_chunks();
        let inputs: Vec<_> = inputs.chunks_exact(self.groups).collect();
        let part = PANEL_ROWS * self.groups;
        for (weights, row_scales) in weights.chunks(part).zip(scales.chunks(part)) {
            let parts = weights.chunks_exact(self.groups).zip(row_scales.chunks_exact(self.groups));
            let mut rows = [WeightRow { groups: &[], scales: &[] }; PANEL_ROWS];
            for (row, (groups, scales)) in rows.iter_mut().zip(parts) {
                *row = WeightRow { groups, scales };
            }
            let count = weights.len() / self.groups;
            self.multiply_some(&rows[..count], &inputs);
            self.keep_sums(count, vectors.1);
        }
    }

    /// Computes the sums of up to [`PANEL_ROWS`] rows.
    fn multiply_some(&mut self, rows: &[WeightRow<'_>], vectors: &[&[InputGroup]]) {
        let Self { kernel, panel, sums, .. } = self;
        if let (Some(panel), Some(panels), Ok(rows)) = (panel, kernel.panels, rows.try_into()) {
            sums.fill([0.0; PANEL_ROWS]);
            return panel.multiply(panels, rows, vectors, sums);
        }
        for (at, row) in rows.iter().enumerate() {
            for (sums, vector) in sums.iter_mut().zip(vectors) {
                sums[at] = kernel.multiply(*row, vector);
            }
        }
    }

    /// Multiplies the sums of `rows` rows by the scale of their vector, and keeps the products.
    fn keep_sums(&mut self, rows: usize, scales: &[u8]) {
        let products = self.products.chunks_exact_mut(self.rows);
        for ((products, sums), scale) in products.zip(&self.sums).zip(scales.as_chunks().0) {
            let scale = f32::from_le_bytes(*scale);
            let products = &mut products[self.rows_done..][..rows];
            products.iter_mut().zip(sums).for_each(|(product, sum)| *product = sum * scale);
        }
        self.rows_done += rows;
    }

    /// Writes the products to `elements`: for each vector, one for each row. NaNs are canonical.
    pub fn write(&self, elements: &mut [u8]) {
        let (elements, _) = elements.as_chunks_mut();
        for (element, product) in elements.iter_mut().zip(&self.products) {
            *element = canonical(product.to_le_bytes());
        }
    }
}
