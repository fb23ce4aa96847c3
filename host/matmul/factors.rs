//! Factors of a product, in the order in which a kernel reads them.

/// An `f32`: little-endian bytes at any address.
pub type Element = [u8; 4];

/// The canonical NaN of WebAssembly.
const CANONICAL_NAN: Element = 0x7fc0_0000_u32.to_le_bytes();

/// Returns the element, or the canonical NaN for any NaN.
#[inline(always)]
pub fn canonical(element: Element) -> Element {
    if f32::from_le_bytes(element).is_nan() { CANONICAL_NAN } else { element }
}

/// Maximum lanes of a SIMD register. Kernels compute whole registers, so the columns of B are a
/// multiple of it.
pub const LANES_MAX: usize = 16;

/// The matrices A and B. A is stored by columns and B by rows, so each step of a sum reads both in
/// one piece.
#[derive(Clone, Copy)]
pub struct Factors<'a> {
    pub a: &'a [Element],
    /// Rows of A.
    pub rows: usize,
    pub b: &'a [Element],
    /// Columns of B, a multiple of [`LANES_MAX`].
    pub columns: usize,
}

impl<'a> Factors<'a> {
    /// Returns a column of A and a row of B for each step, in ascending order.
    #[inline(always)]
    pub fn steps(self) -> impl Iterator<Item = (&'a [Element], &'a [Element])> {
        self.a.chunks_exact(self.rows).zip(self.b.chunks_exact(self.columns))
    }
}
