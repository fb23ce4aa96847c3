//! One lane, for any CPU.

use super::Simd;

pub struct Scalar;

impl Simd for Scalar {
    const LANES: usize = 1;
    type Words = u32;
    type Floats = f32;

    #[inline(always)]
    unsafe fn transpose(first: *const u8, _stride: usize) -> [u32; 4] {
        // SAFETY: guaranteed by the caller.
        unsafe { first.cast::<[[u8; 4]; 4]>().read() }.map(u32::from_le_bytes)
    }

    fn dot(sums: u32, weights: &[u32], _bits: u32, inputs: &[u32]) -> u32 {
        let weights = weights.iter().flat_map(|word| word.to_le_bytes());
        let inputs = inputs.iter().flat_map(|word| word.to_le_bytes());
        let products = weights.zip(inputs).map(|(a, b)| i32::from(a) * i32::from(b.cast_signed()));
        sums.wrapping_add_signed(products.sum())
    }

    intrinsics! {
        fn words(word: u32) -> u32 = word;
        fn and(a: u32, b: u32) -> u32 = a & b;
        fn xor(a: u32, b: u32) -> u32 = a ^ b;
        fn add_words(a: u32, b: u32) -> u32 = a.wrapping_add(b);
        fn mul_words(a: u32, b: u32) -> u32 = a.wrapping_mul(b);
        fn shl(a: u32, bits: u32) -> u32 = a << bits;
        fn shr(a: u32, bits: u32) -> u32 = a >> bits;
        fn shr_signed(a: u32, bits: u32) -> u32 = (a.cast_signed() >> bits).cast_unsigned();
        fn lookup(table: &[u8; 16], indices: u32) -> u32 =
            u32::from_le_bytes(indices.to_le_bytes().map(|at| table[usize::from(at & 15)]));
        fn floats(value: f32) -> f32 = value;
        fn add(a: f32, b: f32) -> f32 = a + b;
        fn mul(a: f32, b: f32) -> f32 = a * b;
        fn from_bits(a: u32) -> f32 = f32::from_bits(a);
        fn from_signed(a: u32) -> f32 = a.cast_signed() as f32;
        fn load_f16(values: &[u16]) -> f32 = Self::from_f16(values[0].into());
        fn store(a: f32, to: &mut [f32]) -> () = to[0] = a;
    }
}
