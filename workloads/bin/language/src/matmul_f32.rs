//! Matrix multiplication in f32. Every element is summed in ascending order, so the result does not
//! depend on the batch size or the SIMD width.

/// Maximum number of rows and columns in one call of the host.
pub const TILE: usize = 64;

#[cfg(target_arch = "wasm32")]
pub use host::matmul_add;
#[cfg(not(target_arch = "wasm32"))]
pub use portable::matmul_add;

/// The host has wider SIMD registers than WebAssembly.
#[cfg(target_arch = "wasm32")]
mod host {
    use super::TILE;

    #[link(wasm_import_module = "compute")]
    unsafe extern "C" {
        /// C += A * B. A is column-major; B and C are row-major.
        fn matmul_tile_f32(k: u32, a: *const f32, mr: u32, b: *const f32, nr: u32, c: *mut f32);
    }

    /// Computes `c += a * b`, where `depth` is the inner dimension. `a` is column-major; `b` and
    /// `c` are row-major. `c` is at most [`TILE`] by [`TILE`].
    pub fn matmul_add(depth: usize, a: &[f32], b: &[f32], c: &mut [f32]) {
        let (rows, columns) = (a.len() / depth, b.len() / depth);
        assert!(rows.max(columns) <= TILE && c.len() == rows * columns);
        assert!(a.len() == depth * rows && b.len() == depth * columns);
        let (a, b, c) = (a.as_ptr(), b.as_ptr(), c.as_mut_ptr());
        // SAFETY: the assertions above cover all elements that the host reads and writes.
        unsafe { matmul_tile_f32(depth as u32, a, rows as u32, b, columns as u32, c) }
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod portable {
    /// Bit-identical to the host's kernel, for native tests.
    pub fn matmul_add(depth: usize, a: &[f32], b: &[f32], c: &mut [f32]) {
        let (rows, columns) = (a.len() / depth, b.len() / depth);
        for (a, b) in a.chunks_exact(rows).zip(b.chunks_exact(columns)) {
            for (a, c) in a.iter().zip(c.chunks_exact_mut(columns)) {
                c.iter_mut().zip(b).for_each(|(c, b)| *c += a * b);
            }
        }
    }
}

/// Transposes a row-major matrix with `width` columns.
pub fn transpose(rows: &[f32], width: usize) -> Vec<f32> {
    const BLOCK: usize = 4;
    let count = rows.len() / width;
    let mut columns = vec![0.0; rows.len()];
    let (block_columns, block_rows) = (width / BLOCK * BLOCK, count / BLOCK * BLOCK);
    // Blocks of 4x4 are transposed in SIMD registers.
    for row in (0..block_rows).step_by(BLOCK) {
        for column in (0..block_columns).step_by(BLOCK) {
            let block: [[f32; BLOCK]; BLOCK] = std::array::from_fn(|at| {
                rows[(row + at) * width + column..].first_chunk().copied().unwrap_or_default()
            });
            for at in 0..BLOCK {
                columns[(column + at) * count + row..][..BLOCK]
                    .copy_from_slice(&block.map(|row| row[at]));
            }
        }
    }
    for row in 0..count {
        for column in if row < block_rows { block_columns } else { 0 }..width {
            columns[column * count + row] = rows[row * width + column];
        }
    }
    columns
}

/// Multiplies row-major matrices with the inner dimension `depth`. `a` has at most [`TILE`] rows.
pub fn matmul(a: &[f32], b: &[f32], depth: usize) -> Vec<f32> {
    let (rows, width) = (a.len() / depth, b.len() / depth);
    let a = transpose(a, depth);
    let mut output = vec![0.0; rows * width];
    for column in (0..width).step_by(TILE) {
        let columns = TILE.min(width - column);
        let panel = b.chunks_exact(width).flat_map(|row| &row[column..][..columns]).copied();
        let mut sums = vec![0.0; rows * columns];
        matmul_add(depth, &a, &panel.collect::<Vec<_>>(), &mut sums);
        let rows = output.chunks_exact_mut(width).zip(sums.chunks_exact(columns));
        rows.for_each(|(row, sums)| row[column..][..columns].copy_from_slice(sums));
    }
    output
}
