//! The block layouts of GGUF. Each is decoded once for all instruction sets: a [`RowPanel`] has a
//! row in each lane, so that a field of a block is a register.

use std::marker::PhantomData;

use crate::format::{FLOAT_GROUP, WeightFormat};
use crate::simd::Simd;

const EACH_BYTE: u32 = 0x0101_0101;

/// The integers for which the nibbles of IQ4_NL and IQ4_XS stand, plus 128.
const IQ4_BYTES: [u8; 16] =
    biased([-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113], 128);

/// Twice the E2M1 numbers of the OCP Microscaling formats, plus 12.
const MXFP4_BYTES: [u8; 16] = biased([0, 1, 2, 3, 4, 6, 8, 12, 0, -1, -2, -3, -4, -6, -8, -12], 12);

/// One row for each lane.
pub struct RowPanel<'a, S> {
    bytes: &'a [u8],
    row_bytes: usize,
    lanes: PhantomData<S>,
}

/// A group of weights of each row.
pub struct WeightGroup<S: Simd> {
    /// One byte for each weight, which is [`WeightFormat::zero`] more than its integer.
    pub integers: [S::Words; 8],
    pub bits: u32,
    pub scale: S::Floats,
    pub offset: Option<S::Floats>,
    /// The scale and the offset of the second half, if it has its own.
    pub second_half: Option<(S::Floats, Option<S::Floats>)>,
}

/// Receives the weights of a panel from left to right.
pub trait WeightSink<S: Simd> {
    fn floats(&mut self, weights: [S::Floats; FLOAT_GROUP]);
    fn group(&mut self, group: WeightGroup<S>);
}

impl<S: Simd> WeightGroup<S> {
    #[inline(always)]
    pub fn scale_and_offset(&self, half: usize) -> (S::Floats, Option<S::Floats>) {
        match self.second_half {
            Some(second) if half == 1 => second,
            _ => (self.scale, self.offset),
        }
    }
}

impl<'a, S: Simd> RowPanel<'a, S> {
    #[inline(always)]
    pub fn new(bytes: &'a [u8], row_bytes: usize) -> Self {
        Self { bytes: &bytes[..S::LANES * row_bytes], row_bytes, lanes: PhantomData }
    }

    /// Decodes the [`WeightFormat`] with the discriminant `FORMAT`, and compiles no other.
    #[inline(always)]
    pub fn decode<const FORMAT: u8>(&self, sink: &mut impl WeightSink<S>) {
        macro_rules! each_step {
            ($($format:ident($at:ident) => $step:expr,)*) => {
                $(if const { FORMAT == WeightFormat::$format as u8 } {
                    let bytes = WeightFormat::$format.step_bytes();
                    for step in 0..self.row_bytes / bytes {
                        let $at = step * bytes;
                        $step;
                    }
                } else)* {
                    unreachable!("each format has a step")
                }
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
            Q2K(at) => self.q2_k(at, sink),
            Q3K(at) => self.q3_k(at, sink),
            Iq4Nl(at) => sink.group(self.iq4_nl(at)),
            Iq4Xs(at) => self.iq4_xs(at, sink),
            Mxfp4(at) => sink.group(self.mxfp4(at)),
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
        WeightGroup { integers, bits, scale: S::from_f16(first), second_half: None, offset }
    }

    /// A block has `d` and 32 signed bytes.
    #[inline(always)]
    fn q8_0(&self, at: usize) -> WeightGroup<S> {
        let (scale, mut integers) = (S::from_f16(self.load(at)[0]), self.load_32(at + 2));
        for integers in &mut integers {
            *integers = S::xor(*integers, S::words(EACH_BYTE << 7));
        }
        WeightGroup { integers, bits: 8, scale, second_half: None, offset: None }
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
                sink.group(WeightGroup { integers, bits, scale, second_half: None, offset });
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
                let second_half = Some((S::mul(d, signed_byte::<S>(&scales, index + 1)), None));
                sink.group(WeightGroup { integers, bits: 6, scale, second_half, offset: None });
            }
        }
    }

    /// A block has a scale and a minimum of 4 bits for each 16 weights, 32 bytes with two bits for
    /// each of four groups, 32 more for the other four, `d` and `dmin`.
    #[inline(always)]
    fn q2_k(&self, at: usize, sink: &mut impl WeightSink<S>) {
        let last = self.load(at + 68)[3];
        let d = S::from_f16(last);
        let dmin = S::mul(S::from_f16(S::shr(last, 16)), S::floats(-1.0));
        let mut scales = self.load(at);
        let mut minimums = scales;
        for (scales, minimums) in scales.iter_mut().zip(&mut minimums) {
            *scales = field::<S>(*scales, 0, 4);
            *minimums = field::<S>(*minimums, 4, 4);
        }
        for half in 0..2 {
            let bytes = self.load_32(at + 16 + 32 * half);
            for group in 0..4 {
                let mut integers = bytes;
                for integers in &mut integers {
                    *integers = field::<S>(*integers, 2 * group as u32, 2);
                }
                let index = 8 * half + 2 * group;
                let scale = S::mul(d, signed_byte::<S>(&scales, index));
                let offset = Some(S::mul(dmin, signed_byte::<S>(&minimums, index)));
                let second_half = Some((
                    S::mul(d, signed_byte::<S>(&scales, index + 1)),
                    Some(S::mul(dmin, signed_byte::<S>(&minimums, index + 1))),
                ));
                sink.group(WeightGroup { integers, bits: 2, scale, offset, second_half });
            }
        }
    }

    /// A block has 32 bytes with a third bit for each group, the two low bits as in Q2_K, the low
    /// nibbles of 16 scales, their two high bits, and `d`.
    #[inline(always)]
    fn q3_k(&self, at: usize, sink: &mut impl WeightSink<S>) {
        let third = self.load_32(at);
        let [_, first, second, high] = self.load(at + 92);
        let d = S::from_f16(S::shr(self.load(at + 94)[3], 16));
        let mut scales = [first, second, first, second];
        for (index, scales) in (0..).zip(&mut scales) {
            let low = field::<S>(*scales, 4 * (index / 2), 4);
            *scales = join::<S>(low, field::<S>(high, 2 * index, 2));
        }
        for half in 0..2 {
            let bytes = self.load_32(at + 32 + 32 * half);
            for group in 4 * half..4 * half + 4 {
                let mut integers = bytes;
                for (integers, third) in integers.iter_mut().zip(third) {
                    let low = field::<S>(*integers, 2 * (group as u32 % 4), 2);
                    *integers = S::xor(low, S::shl(field::<S>(third, group as u32, 1), 2));
                }
                let scale = signed_scale::<S>(d, signed_byte::<S>(&scales, 2 * group));
                let second = signed_scale::<S>(d, signed_byte::<S>(&scales, 2 * group + 1));
                let second_half = Some((second, None));
                sink.group(WeightGroup { integers, bits: 3, scale, offset: None, second_half });
            }
        }
    }

    /// Reads 16 bytes of indices into a table, with those of the first half in the low nibbles.
    #[inline(always)]
    fn indexed(&self, at: usize, table: &[u8; 16], bits: u32, scale: S::Floats) -> WeightGroup<S> {
        let nibbles = self.load(at);
        let mut integers = [S::words(0); 8];
        for (index, integers) in integers.iter_mut().enumerate() {
            *integers = S::lookup(table, field::<S>(nibbles[index % 4], 4 * (index as u32 / 4), 4));
        }
        WeightGroup { integers, bits, scale, offset: None, second_half: None }
    }

    /// A block has `d` and the indices.
    #[inline(always)]
    fn iq4_nl(&self, at: usize) -> WeightGroup<S> {
        self.indexed(at + 2, &IQ4_BYTES, 8, S::from_f16(self.load(at)[0]))
    }

    /// A block has `d`, the two high bits of eight scales, their low nibbles, and the indices.
    #[inline(always)]
    fn iq4_xs(&self, at: usize, sink: &mut impl WeightSink<S>) {
        let [first, nibbles, ..] = self.load(at);
        let d = S::from_f16(first);
        for group in 0..8 {
            let low = S::and(S::shr(nibbles, 4 * group), S::words(0xf));
            let high = S::and(S::shr(first, 16 + 2 * group), S::words(3));
            let scale = signed_scale::<S>(d, S::from_signed(join::<S>(low, high)));
            sink.group(self.indexed(at + 8 + 16 * group as usize, &IQ4_BYTES, 8, scale));
        }
    }

    /// A block has the exponent of an `f32`, and the indices.
    #[inline(always)]
    fn mxfp4(&self, at: usize) -> WeightGroup<S> {
        let power = S::flushed(S::shr(S::shl(self.load(at)[0], 24), 1));
        self.indexed(at + 1, &MXFP4_BYTES, 5, S::mul(power, S::floats(0.5)))
    }
}

const fn biased(integers: [i8; 16], zero: u8) -> [u8; 16] {
    let mut bytes = [0; 16];
    let mut index = 0;
    while index < 16 {
        bytes[index] = zero.wrapping_add_signed(integers[index]);
        index += 1;
    }
    bytes
}

/// Returns `d` times a scale of 6 bits, in which 32 stands for 0.
#[inline(always)]
fn signed_scale<S: Simd>(d: S::Floats, scale: S::Floats) -> S::Floats {
    S::mul(d, S::add(scale, S::floats(-32.0)))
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
