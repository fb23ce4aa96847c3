//! C += alpha * A * B for doubles, with factors that are packed as for a 2 x 2 kernel of BLAS.
//! `docs/design/abi.md` specifies it as `matmul_f64`.

use super::kernel::Kernel;
use super::pairs::{Double, PANEL_COLUMNS, PanelFactors, PanelRow, fill_panel};

/// Maximum steps, rows and columns. A panel then fits in a level-1 cache, and a product is short
/// enough to need no check of a deadline.
const DIMENSION_MAX: u32 = 128;

/// Dimensions of a product, within the limits.
#[derive(Clone, Copy, Debug)]
pub struct DoubleShape {
    steps: usize,
    rows: usize,
    columns: usize,
}

/// The sums of A * B in memory of their own, which serves many products.
#[derive(Default)]
pub struct DoubleSums {
    panel: Vec<PanelRow>,
    sums: Vec<Double>,
    /// Distance between the rows of the sums.
    stride: usize,
}

impl DoubleShape {
    /// Returns `None` unless each dimension is from 1 to 128.
    pub fn new(steps: u32, rows: u32, columns: u32) -> Option<Self> {
        let checked = |size| (1..=DIMENSION_MAX).contains(&size).then_some(size as usize);
        Some(Self { steps: checked(steps)?, rows: checked(rows)?, columns: checked(columns)? })
    }
}

impl DoubleSums {
    /// Computes A * B. The factors must have exactly the elements of the shape.
    pub fn multiply(&mut self, kernel: Kernel, shape: DoubleShape, a: &[u8], b: &[u8]) {
        let DoubleShape { steps, rows, columns } = shape;
        let stride = columns.next_multiple_of(PANEL_COLUMNS);
        self.stride = stride;
        self.panel.resize(steps, PanelRow::default());
        self.sums.resize(rows * stride, [0; 8]);
        let (a, _) = a.as_chunks();
        let (b, _) = b.as_chunks();
        for first in (0..columns).step_by(PANEL_COLUMNS) {
            let columns = PANEL_COLUMNS.min(columns - first);
            fill_panel(&mut self.panel, &b[first * steps..][..columns * steps]);
            let factors = PanelFactors { a, rows, b: &self.panel, columns, stride };
            kernel.multiply_doubles(factors, &mut self.sums[first..]);
        }
    }

    /// Returns a row of C + alpha * A * B, given that row of C. Uses up the row's sums.
    pub fn finish_row(&mut self, kernel: Kernel, row: usize, alpha: f64, c: &[u8]) -> &[u8] {
        let (c, _) = c.as_chunks();
        let sums = &mut self.sums[row * self.stride..][..c.len()];
        kernel.scale_and_add(sums, alpha, c);
        sums.as_flattened()
    }
}

#[cfg(test)]
mod tests;
