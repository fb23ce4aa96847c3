//! The block layouts of GGUF. Each is decoded once for all instruction sets: a [`RowPanel`] has a
//! row in each lane, so that a field of a block is a register.

use std::marker::PhantomData;

use crate::simd::Simd;

/// Weights of a quantized group, and inputs that share a step.
pub const GROUP: usize = 32;

/// Weights of a float format that are summed separately.
pub const FLOAT_GROUP: usize = 8;

const EACH_BYTE: u32 = 0x0101_0101;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WeightFormat {
    F32,
    F16,
    Bf16,
    Q4_0,
    Q4_1,
    Q5_0,
    Q5_1,
    Q8_0,
    Q4K,
    Q5K,
    Q6K,
}

/// One row for each lane.
pub struct RowPanel<'a, S> {
    bytes: &'a [u8],
    row_bytes: usize,
    lanes: PhantomData<S>,
}

/// [`GROUP`] weights of each row.
pub struct WeightGroup<S: Simd> {
    /// One byte for each weight, which is [`WeightFormat::zero`] more than its integer.
    pub integers: [S::Words; 8],
    pub bits: u32,
    pub scale: S::Floats,
    /// The scale of the second half, if it has its own.
    pub second_scale: Option<S::Floats>,
    pub offset: Option<S::Floats>,
}

/// Receives the weights of a panel from left to right.
pub trait WeightSink<S: Simd> {
    fn floats(&mut self, weights: [S::Floats; FLOAT_GROUP]);
    fn group(&mut self, group: WeightGroup<S>);
}

impl WeightFormat {
    /// Returns the format with this number in GGUF.
    pub const fn of(number: u32) -> Option<Self> {
        Some(match number {
            0 => Self::F32,
            1 => Self::F16,
            2 => Self::Q4_0,
            3 => Self::Q4_1,
            6 => Self::Q5_0,
            7 => Self::Q5_1,
            8 => Self::Q8_0,
            12 => Self::Q4K,
            13 => Self::Q5K,
            14 => Self::Q6K,
            30 => Self::Bf16,
            _ => return None,
        })
    }

    /// Returns the weights and the bytes of a block.
    pub const fn block(self) -> (usize, usize) {
        match self {
            Self::F32 => (1, 4),
            Self::F16 | Self::Bf16 => (1, 2),
            Self::Q4_0 => (32, 18),
            Self::Q4_1 => (32, 20),
            Self::Q5_0 => (32, 22),
            Self::Q5_1 => (32, 24),
            Self::Q8_0 => (32, 34),
            Self::Q4K => (256, 144),
            Self::Q5K => (256, 176),
            Self::Q6K => (256, 210),
        }
    }

    /// Returns the byte of a [`WeightGroup`] that stands for 0; `None` for a float format.
    pub const fn zero(self) -> Option<i32> {
        match self {
            Self::F32 | Self::F16 | Self::Bf16 => None,
            Self::Q4_1 | Self::Q5_1 | Self::Q4K | Self::Q5K => Some(0),
            Self::Q4_0 => Some(8),
            Self::Q5_0 => Some(16),
            Self::Q6K => Some(32),
            Self::Q8_0 => Some(128),
        }
    }

    /// Returns the bytes that are decoded at once. A panel's rows are a multiple of them.
    pub const fn step_bytes(self) -> usize {
        match self.block() {
            (1, bytes) => bytes * FLOAT_GROUP,
            (_, bytes) => bytes,
        }
    }
}

impl<'a, S: Simd> RowPanel<'a, S> {
    #[inline(always)]
    pub fn new(bytes: &'a [u8], row_bytes: usize) -> Self {
        Self { bytes: &bytes[..S::LANES * row_bytes], row_bytes, lanes: PhantomData }
    }

    #[inline(always)]
    pub fn decode(&self, format: WeightFormat, sink: &mut impl WeightSink<S>) {
        macro_rules! each_step {
            ($($format:ident($at:ident) => $step:expr,)*) => {
                match format {$(
                    WeightFormat::$format => {
                        let bytes = WeightFormat::$format.step_bytes();
                        for step in 0..self.row_bytes / bytes {
                            let $at = step * bytes;
                            $step;
                        }
                    }
                )*}
            };
        }
        each_step! {
            F32(at) => sink.floats(self.singles(at)),
            F16(at) => sink.floats(self.halves(at, false)),
            Bf16(at) => sink.floats(self.halves(at, true)),
            Q4_0(at) => sink.group(self.small_block(at, 4, false)),
            Q4_1(at) => sink.group(self.small_block(at, 4, true)),
            Q5_0(at) => sink.group(self.small_block(at, 5, false)),
            Q5_1(at) => sink.group(self.small_block(at, 5, true)),
            Q8_0(at) => sink.group(self.q8_0(at)),
            Q4K(at) => self.q4_or_q5_k(at, 4, sink),
            Q5K(at) => self.q4_or_q5_k(at, 5, sink),
            Q6K(at) => self.q6_k(at, sink),
        }
    }

    /// Reads 16 bytes of each row, and prefetches as much of the next panel.
    #[inline(always)]
    fn load(&self, at: usize) -> [S::Words; 4] {
        assert!(at + 16 <= self.row_bytes);
        for line in 0..S::LANES / 4 {
            S::prefetch(self.bytes.as_ptr_range().end.wrapping_add(at * S::LANES + 64 * line));
        }
        // SAFETY: the panel has a row for each lane, and each row has these bytes.
        unsafe { S::transpose(self.bytes.as_ptr().add(at), self.row_bytes) }
    }

    #[inline(always)]
    fn load_32(&self, at: usize) -> [S::Words; 8] {
        let ([a, b, c, d], [e, f, g, h]) = (self.load(at), self.load(at + 16));
        [a, b, c, d, e, f, g, h]
    }

    #[inline(always)]
    fn singles(&self, at: usize) -> [S::Floats; FLOAT_GROUP] {
        let (words, mut weights) = (self.load_32(at), [S::floats(0.0); FLOAT_GROUP]);
        for index in 0..FLOAT_GROUP {
            weights[index] = S::flushed(words[index]);
        }
        weights
    }

    #[inline(always)]
    fn halves(&self, at: usize, is_bfloat: bool) -> [S::Floats; FLOAT_GROUP] {
        let (words, mut weights) = (self.load(at), [S::floats(0.0); FLOAT_GROUP]);
        for (pair, words) in weights.as_chunks_mut().0.iter_mut().zip(words) {
            *pair = if is_bfloat {
                [S::flushed(S::shl(words, 16)), S::flushed(S::and(words, S::words(0xffff_0000)))]
            } else {
                [S::from_f16(words), S::from_f16(S::shr(words, 16))]
            };
        }
        weights
    }

    /// A block has `d`, perhaps `m`, perhaps a word with the fifth bits, and 16 bytes with the
    /// first half of the weights in their low nibbles.
    #[inline(always)]
    fn small_block(&self, at: usize, bits: u32, has_offset: bool) -> WeightGroup<S> {
        let [first, second, ..] = self.load(at);
        let nibbles = self.load(at + 2 + 2 * usize::from(has_offset) + 4 * (bits as usize - 4));
        let fifth = if has_offset { second } else { S::xor(S::shr(first, 16), S::shl(second, 16)) };
        let mut integers = [S::words(0); 8];
        for (index, integers) in integers.iter_mut().enumerate() {
            *integers = field::<S>(nibbles[index % 4], 4 * (index as u32 / 4), 4);
            if bits == 5 {
                // The product has each of four bits in the fifth bit of a byte.
                let four = S::and(S::shr(fifth, 4 * index as u32), S::words(0xf));
                let spread = S::mul_words(four, S::words(0x0204_0810));
                *integers = S::xor(*integers, S::and(spread, S::words(EACH_BYTE << 4)));
            }
        }
        let offset = if has_offset { Some(S::from_f16(S::shr(first, 16))) } else { None };
        WeightGroup { integers, bits, scale: S::from_f16(first), second_scale: None, offset }
    }

    /// A block has `d` and 32 signed bytes.
    #[inline(always)]
    fn q8_0(&self, at: usize) -> WeightGroup<S> {
        let (scale, mut integers) = (S::from_f16(self.load(at)[0]), self.load_32(at + 2));
        for integers in &mut integers {
            *integers = S::xor(*integers, S::words(EACH_BYTE << 7));
        }
        WeightGroup { integers, bits: 8, scale, second_scale: None, offset: None }
    }

    /// A block has `d`, `dmin`, eight scales and minimums of 6 bits, perhaps 32 bytes with a fifth
    /// bit for each group, and 32 bytes of nibbles for each two groups.
    #[inline(always)]
    fn q4_or_q5_k(&self, at: usize, bits: u32, sink: &mut impl WeightSink<S>) {
        let [first, scales, minimums, shared] = self.load(at);
        let d = S::from_f16(first);
        let dmin = S::mul(S::from_f16(S::shr(first, 16)), S::floats(-1.0));
        let fifth = if bits == 5 { self.load_32(at + 16) } else { [S::words(0); 8] };
        let start = at + 16 + 32 * (bits as usize - 4);
        let scales = [
            field::<S>(scales, 0, 6),
            join::<S>(field::<S>(shared, 0, 4), field::<S>(scales, 6, 2)),
        ];
        let minimums = [
            field::<S>(minimums, 0, 6),
            join::<S>(field::<S>(shared, 4, 4), field::<S>(minimums, 6, 2)),
        ];
        for pair in 0..4 {
            let nibbles = self.load_32(start + 32 * pair);
            for group in [2 * pair, 2 * pair + 1] {
                let mut integers = nibbles;
                for (integers, fifth) in integers.iter_mut().zip(fifth) {
                    let group = group as u32;
                    *integers = join::<S>(
                        field::<S>(*integers, 4 * (group % 2), 4),
                        field::<S>(fifth, group, 1),
                    );
                }
                let scale = S::mul(d, signed_byte::<S>(&scales, group));
                let offset = Some(S::mul(dmin, signed_byte::<S>(&minimums, group)));
                sink.group(WeightGroup { integers, bits, scale, second_scale: None, offset });
            }
        }
    }

    /// A block has 128 bytes of nibbles, 64 bytes with the two high bits, 16 scales, and `d`. In
    /// each half, groups 0 and 2 share their bytes of nibbles, as do 1 and 3.
    #[inline(always)]
    fn q6_k(&self, at: usize, sink: &mut impl WeightSink<S>) {
        let (scales, d) = (self.load(at + 192), S::from_f16(S::shr(self.load(at + 194)[3], 16)));
        for half in 0..2 {
            let nibbles = [self.load_32(at + 64 * half), self.load_32(at + 64 * half + 32)];
            let high = self.load_32(at + 128 + 32 * half);
            for group in 0..4 {
                let mut integers = nibbles[group % 2];
                for (integers, high) in integers.iter_mut().zip(high) {
                    let group = group as u32;
                    *integers = join::<S>(
                        field::<S>(*integers, 4 * (group / 2), 4),
                        field::<S>(high, 2 * group, 2),
                    );
                }
                let index = 8 * half + 2 * group;
                let scale = S::mul(d, signed_byte::<S>(&scales, index));
                let second_scale = Some(S::mul(d, signed_byte::<S>(&scales, index + 1)));
                sink.group(WeightGroup { integers, bits: 6, scale, second_scale, offset: None });
            }
        }
    }
}

/// Returns `bits` bits of each byte, from the bit `start` on.
#[inline(always)]
fn field<S: Simd>(bytes: S::Words, start: u32, bits: u32) -> S::Words {
    S::and(S::shr(bytes, start), S::words(EACH_BYTE * ((1 << bits) - 1)))
}

/// Returns the nibbles `low`, with the bits of `high` above each.
#[inline(always)]
fn join<S: Simd>(low: S::Words, high: S::Words) -> S::Words {
    S::xor(low, S::shl(high, 4))
}

#[inline(always)]
fn signed_byte<S: Simd>(words: &[S::Words], index: usize) -> S::Floats {
    S::from_signed(S::shr_signed(S::shl(words[index / 4], 24 - 8 * (index as u32 % 4)), 24))
}
