//! The vector operations from which all kernels are built. A lane belongs to one output.
//!
//! All functions are inlined into one that enables the instruction set. A closure would not be, so
//! kernels use plain loops. [`Simd::apart`] begins another such function.

/// Defines methods of [`Simd`] by their intrinsics.
macro_rules! intrinsics {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty = $body:expr;)*) => {$(
        #[inline(always)]
        #[allow(unused_unsafe, reason = "some intrinsics are safe")]
        fn $name($($argument: $type),*) -> $result {
            // SAFETY: `InstructionSet` selects an implementation only if the CPU has it. A pointer
            // comes from a slice that has all bytes of the access.
            unsafe { $body }
        }
    )*};
}

/// Implements [`Simd::apart`] for an instruction set with these features.
#[cfg(any(target_arch = "x86_64", target_arch = "wasm32"))]
macro_rules! call_apart {
    ($features:literal, $work:expr) => {{
        #[inline(never)]
        #[target_feature(enable = $features)]
        unsafe fn call(work: impl FnOnce()) {
            work();
        }
        // SAFETY: `InstructionSet` selects an implementation only if the CPU has it.
        unsafe { call($work) }
    }};
}

#[cfg(target_arch = "x86_64")]
mod pairs;
#[cfg(target_arch = "x86_64")]
pub mod avx2;
#[cfg(target_arch = "x86_64")]
pub mod avx512;
#[cfg(all(target_arch = "aarch64", target_endian = "little"))]
pub mod neon;
pub mod scalar;
#[cfg(target_arch = "wasm32")]
pub mod simd128;

/// Lanes of the widest register.
pub const LANES_MAX: usize = 16;

/// The bits of 2^-50: a smaller magnitude counts as 0.
pub const TINY_BITS: u32 = (127 - 50) << 23;

pub const MAGNITUDE_MASK: u32 = !(1 << 31);

pub trait Simd {
    const LANES: usize;
    /// The fewest words for which [`Simd::dot`] is efficient.
    const DOT_WORDS: usize = 8;
    type Words: Copy;
    type Floats: Copy;

    /// Reads four little-endian words from each of `LANES` rows, which are `stride` bytes apart.
    ///
    /// # Safety
    ///
    /// These bytes must be readable.
    unsafe fn transpose(first: *const u8, stride: usize) -> [Self::Words; 4];

    fn words(word: u32) -> Self::Words;
    fn and(a: Self::Words, b: Self::Words) -> Self::Words;
    fn xor(a: Self::Words, b: Self::Words) -> Self::Words;
    fn add_words(a: Self::Words, b: Self::Words) -> Self::Words;
    fn mul_words(a: Self::Words, b: Self::Words) -> Self::Words;
    fn shl(a: Self::Words, bits: u32) -> Self::Words;
    fn shr(a: Self::Words, bits: u32) -> Self::Words;
    fn shr_signed(a: Self::Words, bits: u32) -> Self::Words;

    /// Replaces each byte, which is below 16, by that entry of the table.
    fn lookup(table: &[u8; 16], indices: Self::Words) -> Self::Words;

    /// Adds to `sums` the products of the weights' bytes, which are unsigned and have `bits` bits,
    /// with the inputs' bytes, which are -127 to 127.
    fn dot(sums: Self::Words, weights: &[Self::Words], bits: u32, inputs: &[u32]) -> Self::Words;

    fn floats(value: f32) -> Self::Floats;
    fn add(a: Self::Floats, b: Self::Floats) -> Self::Floats;
    fn mul(a: Self::Floats, b: Self::Floats) -> Self::Floats;
    fn from_bits(a: Self::Words) -> Self::Floats;
    fn from_signed(a: Self::Words) -> Self::Floats;
    fn load_f16(values: &[u16]) -> Self::Floats;
    fn store(a: Self::Floats, to: &mut [f32]);

    /// Converts the `f16` in the lower half of each word.
    #[inline(always)]
    fn from_f16(a: Self::Words) -> Self::Floats {
        let sign = Self::shl(Self::and(a, Self::words(0x8000)), 16);
        let magnitude = Self::shl(Self::and(a, Self::words(0x7fff)), 13);
        // The highest exponent carries into the sign, and stays the highest.
        let carry = Self::add_words(Self::shl(magnitude, 3), Self::words(1 << 26));
        let highest = Self::and(Self::shr_signed(carry, 31), Self::words(0x7000_0000));
        let bits = Self::xor(Self::xor(sign, magnitude), highest);
        Self::mul(Self::from_bits(bits), Self::floats(f32::from_bits((127 + 112) << 23)))
    }

    /// Returns the floats with these bits, and 0 for tiny ones.
    #[inline(always)]
    fn flushed(a: Self::Words) -> Self::Floats {
        let magnitude = Self::and(a, Self::words(MAGNITUDE_MASK));
        let carry = Self::add_words(magnitude, Self::words((1 << 31) - TINY_BITS));
        Self::from_bits(Self::and(a, Self::shr_signed(carry, 31)))
    }

    /// Calls `work`, which must be `#[inline(always)]`, in a function of its own that enables the
    /// instruction set.
    #[inline(never)]
    fn apart(work: impl FnOnce()) {
        work();
    }

    /// Begins to load a cache line. Any address is allowed.
    #[inline(always)]
    fn prefetch(_address: *const u8) {}
}

/// Work that is compiled for each instruction set. `run` must be `#[inline(always)]`.
pub trait Vectorized {
    fn run<S: Simd>(self);
}
