//! Factors of a product of doubles, in the order in which a kernel reads them.
//!
//! The rows of A and the columns of B come in interleaved pairs, with an odd last one alone. A
//! kernel broadcasts the elements of A from there. It loads those of B as vectors, from a panel.

/// An `f64`: little-endian bytes at any address.
pub type Double = [u8; 8];

/// The canonical NaN of WebAssembly.
pub const CANONICAL_NAN: Double = 0x7ff8_0000_0000_0000_u64.to_le_bytes();

/// Columns of a panel: two of the widest SIMD registers.
pub const PANEL_COLUMNS: usize = 16;

/// A row of a panel of B, in whole cache lines.
#[derive(Clone, Copy, Default)]
#[repr(align(64))]
pub struct PanelRow(pub [Double; PANEL_COLUMNS]);

/// The matrix A and a panel of B.
#[derive(Clone, Copy)]
pub struct PanelFactors<'a> {
    pub a: &'a [Double],
    /// Rows of A.
    pub rows: usize,
    /// A row for each step.
    pub b: &'a [PanelRow],
    /// Columns of the panel without its padding. A kernel may compute the padding too.
    pub columns: usize,
    /// Distance between the rows of the sums, a multiple of [`PANEL_COLUMNS`].
    pub stride: usize,
}

impl<'a> PanelFactors<'a> {
    /// Returns for each step the elements of `ROWS` interleaved rows, from `row` on.
    #[inline(always)]
    pub fn group<const ROWS: usize>(self, row: usize) -> &'a [[Double; ROWS]] {
        &self.a[row * self.b.len()..].as_chunks().0[..self.b.len()]
    }
}

/// Copies up to [`PANEL_COLUMNS`] columns of B to a panel, and pads it with zeros.
pub fn fill_panel(panel: &mut [PanelRow], columns: &[Double]) {
    let steps = panel.len();
    if columns.len() == PANEL_COLUMNS * steps {
        // Whole rows are written faster than columns.
        let (pairs, _) = columns.as_chunks::<2>();
        let pairs: [_; PANEL_COLUMNS / 2] = std::array::from_fn(|at| &pairs[at * steps..][..steps]);
        for (step, row) in panel.iter_mut().enumerate() {
            for (elements, pair) in row.0.as_chunks_mut().0.iter_mut().zip(&pairs) {
                *elements = pair[step];
            }
        }
        return;
    }
    panel.fill(PanelRow::default());
    for (index, group) in columns.chunks(2 * steps).enumerate() {
        if group.len() == steps {
            for (row, element) in panel.iter_mut().zip(group) {
                row.0[2 * index] = *element;
            }
        } else {
            for (row, pair) in panel.iter_mut().zip(group.as_chunks::<2>().0) {
                row.0.as_chunks_mut().0[index] = *pair;
            }
        }
    }
}
