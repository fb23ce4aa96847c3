//! The matrix C, to which products are added.

use super::factors::{Element, Factors, LANES_MAX, canonical};
use super::kernel::Kernel;

/// Maximum rows and columns of a tile. Its sums then take 16 KiB, which fit in a level-1 cache.
pub const DIMENSION_MAX: usize = 64;

/// Steps whose factors a kernel gets at a time. It reads them once for each block of C. Those of
/// 32 rows and columns take 16 KiB, which stay in the level-1 cache beside the sums.
const STEPS: usize = 64;

/// A matrix C in memory of its own. So A and B may overlap the memory that C comes from.
pub struct Tile {
    kernel: Kernel,
    rows: usize,
    columns: usize,
    /// Columns with padding: whole SIMD registers, whose last sums nobody reads.
    padded_columns: usize,
    sums: Vec<Element>,
}

impl Tile {
    /// Reads C from `elements`, row by row. Returns `None` unless there are from 1 to
    /// [`DIMENSION_MAX`] rows and columns, and `elements` has all of them.
    pub fn read(kernel: Kernel, (rows, columns): (usize, usize), elements: &[u8]) -> Option<Self> {
        let is_dimension = |dimension| (1..=DIMENSION_MAX).contains(&dimension);
        let (elements, _) = elements.as_chunks();
        if !is_dimension(rows) || !is_dimension(columns) || elements.len() != rows * columns {
            return None;
        }
        let padded_columns = columns.next_multiple_of(LANES_MAX);
        let mut sums = Vec::with_capacity(rows * padded_columns);
        for row in elements.chunks_exact(columns) {
            sums.extend_from_slice(row);
            sums.resize(sums.len().next_multiple_of(LANES_MAX), [0; 4]);
        }
        Some(Self { kernel, rows, columns, padded_columns, sums })
    }

    /// Adds A * B to C. For each k, `a` has a column of A, and `b` a row of B.
    pub fn add_product(&mut self, a: &[u8], b: &[u8]) {
        let ((a, _), (b, _)) = (a.as_chunks(), b.as_chunks());
        for (a, b) in a.chunks(STEPS * self.rows).zip(b.chunks(STEPS * self.columns)) {
            if self.padded_columns == self.columns {
                self.add(a, b);
            } else {
                self.add_with_padding(a, b);
            }
        }
    }

    /// Writes C to `elements`, row by row, with canonical NaNs.
    pub fn write(&self, elements: &mut [u8]) {
        let (elements, _) = elements.as_chunks_mut();
        let rows = elements.chunks_exact_mut(self.columns);
        for (row, sums) in rows.zip(self.sums.chunks_exact(self.padded_columns)) {
            for (element, sum) in row.iter_mut().zip(sums) {
                *element = canonical(*sum);
            }
        }
    }

    fn add_with_padding(&mut self, a: &[Element], b: &[Element]) {
        let mut padded = [[0; 4]; STEPS * DIMENSION_MAX];
        let rows = b.chunks_exact(self.columns);
        let count = rows.len();
        for (padded, row) in padded.chunks_exact_mut(self.padded_columns).zip(rows) {
            padded[..row.len()].copy_from_slice(row);
        }
        self.add(a, &padded[..count * self.padded_columns]);
    }

    fn add(&mut self, a: &[Element], b: &[Element]) {
        let factors = Factors { a, rows: self.rows, b, columns: self.padded_columns };
        self.kernel.add_product(factors, &mut self.sums);
    }
}
