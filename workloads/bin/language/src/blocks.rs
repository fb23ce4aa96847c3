//! Products of matrices of floats. Each result is a sum in ascending order, so it has the same bits
//! however many are computed side by side.

/// Most rows and columns of a product by the host.
pub const SIDE_MAX: usize = 64;

#[cfg(target_arch = "wasm32")]
pub use host::add_product;
#[cfg(not(target_arch = "wasm32"))]
pub use plain::add_product;

/// The host has longer vectors than WebAssembly.
#[cfg(target_arch = "wasm32")]
mod host {
    use super::SIDE_MAX;

    #[link(wasm_import_module = "compute")]
    unsafe extern "C" {
        /// Adds A * B to C. A is stored by columns, and B and C by rows.
        fn matmul_tile_f32(k: u32, a: *const f32, mr: u32, b: *const f32, nr: u32, c: *mut f32);
    }

    /// Adds the product of `a`, with `depth` columns, and `b`, with `depth` rows, to `c`. `a` is
    /// stored by columns, and the others by rows. No side is longer than [`SIDE_MAX`].
    pub fn add_product(depth: usize, a: &[f32], b: &[f32], c: &mut [f32]) {
        let (rows, columns) = (a.len() / depth, b.len() / depth);
        assert!(rows.max(columns) <= SIDE_MAX && c.len() == rows * columns);
        assert!(a.len() == depth * rows && b.len() == depth * columns);
        // SAFETY: the lengths were compared above.
        unsafe {
            matmul_tile_f32(
                depth as u32,
                a.as_ptr(),
                rows as u32,
                b.as_ptr(),
                columns as u32,
                c.as_mut_ptr(),
            );
        }
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod plain {
    /// The same as a plain loop.
    pub fn add_product(depth: usize, a: &[f32], b: &[f32], c: &mut [f32]) {
        let (rows, columns) = (a.len() / depth, b.len() / depth);
        for (a, b) in a.chunks_exact(rows).zip(b.chunks_exact(columns)) {
            for (a, c) in a.iter().zip(c.chunks_exact_mut(columns)) {
                c.iter_mut().zip(b).for_each(|(c, b)| *c += a * b);
            }
        }
    }
}

/// Returns the columns of a matrix whose rows have `width` numbers.
pub fn turned(rows: &[f32], width: usize) -> Vec<f32> {
    const SIDE: usize = 4;
    let count = rows.len() / width;
    let mut columns = vec![0.0; rows.len()];
    let (squares, whole) = (width / SIDE * SIDE, count / SIDE * SIDE);
    // Squares of numbers are turned in vectors.
    for row in (0..whole).step_by(SIDE) {
        for column in (0..squares).step_by(SIDE) {
            let square: [[f32; SIDE]; SIDE] = std::array::from_fn(|at| {
                rows[(row + at) * width + column..].first_chunk().copied().unwrap_or_default()
            });
            for at in 0..SIDE {
                columns[(column + at) * count + row..][..SIDE]
                    .copy_from_slice(&square.map(|row| row[at]));
            }
        }
    }
    for row in 0..count {
        for column in if row < whole { squares } else { 0 }..width {
            columns[column * count + row] = rows[row * width + column];
        }
    }
    columns
}

/// Returns the product of up to [`SIDE_MAX`] rows of `depth` numbers, and `b` with `depth` rows.
pub fn product(a: &[f32], b: &[f32], depth: usize) -> Vec<f32> {
    let (rows, width) = (a.len() / depth, b.len() / depth);
    let a = turned(a, depth);
    let mut found = vec![0.0; rows * width];
    for column in (0..width).step_by(SIDE_MAX) {
        let columns = SIDE_MAX.min(width - column);
        let part = b.chunks_exact(width).flat_map(|row| &row[column..][..columns]).copied();
        let mut sums = vec![0.0; rows * columns];
        add_product(depth, &a, &part.collect::<Vec<_>>(), &mut sums);
        let rows = found.chunks_exact_mut(width).zip(sums.chunks_exact(columns));
        rows.for_each(|(row, sums)| row[column..][..columns].copy_from_slice(sums));
    }
    found
}
