//! Products of weights of 8 bits with vectors of 16 bits: by the host, which has longer vectors than
//! WebAssembly, or by a plain loop with the same bits.

#[cfg(target_arch = "wasm32")]
pub use host::multiply;
#[cfg(not(target_arch = "wasm32"))]
pub use plain::multiply;

#[cfg(target_arch = "wasm32")]
mod host {
    use crate::matrix::{GROUP, Vectors};

    /// Most vectors and products of a call.
    const VECTORS_MAX: usize = 64;
    const PRODUCTS_MAX: usize = 1 << 20;

    #[link(wasm_import_module = "compute")]
    unsafe extern "C" {
        /// Multiplies rows of weights with vectors, all with so many groups.
        fn matmul_i8(
            groups: u32,
            weights: *const i8,
            scales: *const f32,
            rows: u32,
            vectors: *const i16,
            vector_scales: *const f32,
            count: u32,
            products: *mut f32,
        );
    }

    /// Sets `products` to those of each vector: one for each row of `width` weights. `width` is a
    /// multiple of a group.
    pub fn multiply(
        weights: &[i8],
        scales: &[f32],
        width: usize,
        vectors: &Vectors,
        products: &mut [f32],
    ) {
        let (groups, rows) = (width / GROUP, weights.len() / width);
        assert!(scales.len() == rows * groups && products.len() == rows * vectors.scales.len());
        assert!(vectors.numbers.len() == width * vectors.scales.len());
        let together = (PRODUCTS_MAX / rows.max(1)).clamp(1, VECTORS_MAX);
        let parts = vectors.numbers.chunks(together * width).zip(vectors.scales.chunks(together));
        for ((numbers, vector_scales), products) in parts.zip(products.chunks_mut(together * rows))
        {
            // SAFETY: the lengths were compared above.
            unsafe {
                matmul_i8(
                    groups as u32,
                    weights.as_ptr(),
                    scales.as_ptr(),
                    rows as u32,
                    numbers.as_ptr(),
                    vector_scales.as_ptr(),
                    vector_scales.len() as u32,
                    products.as_mut_ptr(),
                );
            }
        }
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod plain {
    use crate::matrix::{GROUP, Vectors};

    /// The same, group by group.
    pub fn multiply(
        weights: &[i8],
        scales: &[f32],
        width: usize,
        vectors: &Vectors,
        products: &mut [f32],
    ) {
        let (groups, rows) = (width / GROUP, weights.len() / width);
        let each = vectors.numbers.chunks_exact(width).zip(&vectors.scales);
        for ((vector, scale), products) in each.zip(products.chunks_exact_mut(rows.max(1))) {
            let rows = weights.chunks_exact(width).zip(scales.chunks_exact(groups));
            for ((weights, scales), product) in rows.zip(products) {
                let groups = weights.as_chunks::<GROUP>().0.iter().zip(vector.as_chunks().0);
                *product = scale
                    * groups.zip(scales).fold(0.0, |sum, ((weights, numbers), scale)| {
                        let numbers: &[i16; GROUP] = numbers;
                        let pairs = weights.iter().zip(numbers);
                        let exact: i32 = pairs.map(|(a, b)| i32::from(*a) * i32::from(*b)).sum();
                        sum + exact as f32 * scale
                    });
            }
        }
    }
}
