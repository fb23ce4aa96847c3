//! Each kernel against the definition, bit for bit.

use super::{GROUP, GROUPS_MAX, IntegerKernel, IntegerProducts, PRODUCTS_MAX, VECTORS_MAX};
use crate::tests::Lcg;

/// A matrix, vectors, and their products by the definition.
struct IntegerCase {
    groups: usize,
    rows: usize,
    weights: Vec<i8>,
    scales: Vec<f32>,
    inputs: Vec<i16>,
    vector_scales: Vec<f32>,
}

impl IntegerCase {
    /// Creates a case in which each number can be the largest or the least, and, if `is_special`, a
    /// scale can be denormal, infinite or a NaN.
    fn new(random: &mut Lcg, is_special: bool) -> Self {
        let (groups, rows) = (1 + random.below(20), 1 + random.below(40));
        let vectors_max = [9, VECTORS_MAX][random.below(2)];
        let vectors = 1 + random.below(vectors_max);
        let extremes = random.below(4) == 0;
        let mut integer = |min: i32, max: i32| match random.below(8) {
            0..4 if extremes => min,
            4 if extremes => max,
            _ => min + random.below((max - min) as usize + 1) as i32,
        };
        let weights = (0..rows * groups * GROUP).map(|_| integer(-128, 127) as i8).collect();
        let inputs =
            (0..vectors * groups * GROUP).map(|_| integer(-32_768, 32_767) as i16).collect();
        let mut scale = || match random.below(if is_special { 8 } else { 1 }) {
            1 => f32::from_bits(random.next()),
            2 => 1e-40,
            _ => random.next() as f32 * 1e-12 - 1e-3,
        };
        let scales = (0..rows * groups).map(|_| scale()).collect();
        let vector_scales = (0..vectors).map(|_| scale()).collect();
        Self { groups, rows, weights, scales, inputs, vector_scales }
    }

    /// Returns the products by the definition. The sums of integers are added backwards.
    fn expected(&self) -> Vec<u8> {
        let width = self.groups * GROUP;
        let mut products = Vec::new();
        for (vector, vector_scale) in self.inputs.chunks(width).zip(&self.vector_scales) {
            for (row, scales) in self.weights.chunks(width).zip(self.scales.chunks(self.groups)) {
                let mut sum = 0_f32;
                for (at, scale) in scales.iter().enumerate() {
                    let group = (at * GROUP..(at + 1) * GROUP).rev();
                    let exact = group.map(|at| i64::from(row[at]) * i64::from(vector[at]));
                    sum += exact.sum::<i64>() as f32 * scale;
                }
                let product = sum * vector_scale;
                let is_nan = product.is_nan();
                products.extend(if is_nan { 0x7fc0_0000 } else { product.to_bits() }.to_le_bytes());
            }
        }
        products
    }

    /// Returns the products of a kernel, which gets the rows in two parts.
    fn found(&self, kernel: IntegerKernel, first_rows: usize) -> Vec<u8> {
        let weights: Vec<u8> = self.weights.iter().map(|weight| weight.cast_unsigned()).collect();
        let inputs: Vec<u8> = self.inputs.iter().flat_map(|it| it.to_le_bytes()).collect();
        let floats = |floats: &[f32]| -> Vec<u8> {
            floats.iter().flat_map(|float| float.to_le_bytes()).collect()
        };
        let (scales, vector_scales) = (floats(&self.scales), floats(&self.vector_scales));
        let count = self.vector_scales.len();
        let mut products = IntegerProducts::new(kernel, [self.groups, self.rows, count]).unwrap();
        let (first, rest) = weights.split_at(first_rows * self.groups * GROUP);
        let (first_scales, rest_scales) = scales.split_at(first_rows * self.groups * 4);
        products.multiply((first, first_scales), (&inputs, &vector_scales));
        products.multiply((rest, rest_scales), (&inputs, &vector_scales));
        let mut found = vec![1; 4 * self.rows * count];
        products.write(&mut found);
        found
    }
}

#[test]
fn each_kernel_has_the_integer_products_of_the_definition() {
    let mut random = Lcg(11);
    let mut nans = 0;
    for round in 0..200 {
        let case = IntegerCase::new(&mut random, round % 2 == 1);
        let expected = case.expected();
        nans += expected.chunks(4).filter(|it| *it == 0x7fc0_0000_u32.to_le_bytes()).count();
        for kernel in IntegerKernel::all() {
            let found = case.found(kernel, random.below(case.rows + 1));
            let IntegerCase { groups, rows, vector_scales, .. } = &case;
            let count = vector_scales.len();
            assert!(found == expected, "{}: {groups} x {rows} x {count}", kernel.name());
        }
    }
    assert!(nans > 100, "{nans} NaNs");
}

#[test]
fn the_dimensions_of_integer_products_have_limits() {
    let exists = |groups, rows, vectors| {
        IntegerProducts::new(IntegerKernel::fastest(), [groups, rows, vectors]).is_some()
    };
    assert!(exists(1, 1, 1) && exists(GROUPS_MAX, PRODUCTS_MAX, 1));
    assert!(exists(1, PRODUCTS_MAX / VECTORS_MAX, VECTORS_MAX));
    for (groups, rows, vectors) in [
        (0, 1, 1),
        (1, 0, 1),
        (1, 1, 0),
        (GROUPS_MAX + 1, 1, 1),
        (1, PRODUCTS_MAX + 1, 1),
        (1, PRODUCTS_MAX / VECTORS_MAX + 1, VECTORS_MAX),
        (1, 1, VECTORS_MAX + 1),
        (1, usize::MAX, 2),
    ] {
        assert!(!exists(groups, rows, vectors), "{groups} {rows} {vectors}");
    }
}
