//! Each kernel against the scalar loop over the definition, bit for bit.

use super::{DIMENSION_MAX, Kernel, Tile};

/// The same numbers in each run (Knuth, MMIX).
pub struct Lcg(pub u64);

impl Lcg {
    pub fn next(&mut self) -> u32 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 32) as u32
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.next() as usize % end
    }
}

/// Kinds of numbers. Each has other traps for an instruction set.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// From -1 to 1. Each sum is rounded in many steps.
    Fractions,
    /// Rare NaNs of any bits, infinities, signed zeros, and the ends of the range.
    Special,
    /// Factors whose products are denormal.
    Denormal,
    /// Any bits.
    Any,
}

const SPECIAL: [u32; 12] = [
    0x7fc0_0000, // the canonical NaN
    0xffc1_2345, // a quiet NaN with a sign and a payload
    0x7f80_0001, // a signalling NaN
    0x7f80_0000, // infinities
    0xff80_0000,
    0x0000_0000, // zeros
    0x8000_0000,
    0x0000_0001, // the least denormal number, and a large one
    0x807f_ffff,
    0x0080_0000, // the least normal number
    0x7f7f_ffff, // the largest numbers
    0xff7f_ffff,
];

impl Kind {
    pub const ALL: [Self; 4] = [Self::Fractions, Self::Special, Self::Denormal, Self::Any];

    fn number(self, random: &mut Lcg) -> f32 {
        let bits = random.next();
        let fraction = bits.cast_signed() as f32 / 2_147_483_648.0;
        match self {
            Self::Special if random.below(200) == 0 => {
                f32::from_bits(SPECIAL[random.below(SPECIAL.len())])
            }
            Self::Fractions | Self::Special => fraction,
            Self::Denormal => fraction * 1e-20,
            Self::Any => f32::from_bits(bits),
        }
    }

    pub fn numbers(self, count: usize, random: &mut Lcg) -> Vec<f32> {
        (0..count).map(|_| self.number(random)).collect()
    }
}

/// Adds A * B to C by the definition.
fn add_by_definition(rows: usize, columns: usize, a: &[f32], b: &[f32], c: &mut [f32]) {
    for row in 0..rows {
        for column in 0..columns {
            let sum = &mut c[row * columns + column];
            for k in 0..a.len() / rows {
                *sum += a[k * rows + row] * b[k * columns + column];
            }
            if sum.is_nan() {
                *sum = f32::from_bits(0x7fc0_0000);
            }
        }
    }
}

/// Returns the numbers as bytes that begin at an address which is not aligned.
pub fn unaligned(numbers: &[f32]) -> Vec<u8> {
    [0].into_iter().chain(numbers.iter().flat_map(|number| number.to_le_bytes())).collect()
}

#[test]
fn each_kernel_has_the_bits_of_the_definition() {
    let mut random = Lcg(7);
    let (mut nans, mut denormals) = (0, 0);
    for round in 0..600 {
        let kind = Kind::ALL[round % Kind::ALL.len()];
        // Every second tile has dimensions as a library for matrices has them.
        let dimension = |random: &mut Lcg| match round / Kind::ALL.len() % 2 {
            0 => 8 << random.below(4),
            _ => 1 + random.below(DIMENSION_MAX),
        };
        let rows = dimension(&mut random);
        let columns = dimension(&mut random);
        let steps = random.below(100);
        let a = kind.numbers(steps * rows, &mut random);
        let b = kind.numbers(steps * columns, &mut random);
        let c = match kind {
            // Sums that stay denormal.
            Kind::Denormal => vec![-0.0; rows * columns],
            _ => kind.numbers(rows * columns, &mut random),
        };
        let mut expected = c.clone();
        add_by_definition(rows, columns, &a, &b, &mut expected);
        nans += expected.iter().filter(|sum| sum.is_nan()).count();
        denormals += expected.iter().filter(|sum| sum.is_subnormal()).count();
        let expected = unaligned(&expected);
        let (a, b, c) = (unaligned(&a), unaligned(&b), unaligned(&c));
        for kernel in Kernel::all() {
            let mut found = c.clone();
            let mut tile = Tile::read(kernel, (rows, columns), &c[1..]).unwrap();
            // A product may be added in parts.
            let part = random.below(steps + 1);
            let ((a1, a2), (b1, b2)) =
                (a[1..].split_at(4 * part * rows), b[1..].split_at(4 * part * columns));
            tile.add_product(a1, b1);
            tile.add_product(a2, b2);
            tile.write(&mut found[1..]);
            assert!(found == expected, "{}: {rows} x {columns} x {steps}, {kind:?}", kernel.name());
        }
    }
    assert!(nans > 1_000 && denormals > 1_000, "{nans} NaNs, {denormals} denormal sums");
}

/// One step is rounded twice. A fused multiply-add would return another number here.
#[test]
fn no_kernel_fuses_multiplication_and_addition() {
    let (a, b, c) = (1.0 + f32::EPSILON, 1.0 - f32::EPSILON, -1.0);
    assert_ne!(f32::mul_add(a, b, c), a * b + c);
    for kernel in Kernel::all() {
        let mut sum = f32::to_le_bytes(c);
        let mut tile = Tile::read(kernel, (1, 1), &sum).unwrap();
        tile.add_product(&a.to_le_bytes(), &b.to_le_bytes());
        tile.write(&mut sum);
        assert_eq!(f32::from_le_bytes(sum), a * b + c, "{}", kernel.name());
    }
}

#[test]
fn a_tile_has_from_1_to_64_rows_and_columns() {
    let exists = |rows: usize, columns: usize| {
        let numbers = vec![0; (4 * rows).saturating_mul(columns).min(1 << 16)];
        Tile::read(Kernel::fastest(), (rows, columns), &numbers).is_some()
    };
    assert!(exists(1, 1) && exists(64, 64) && exists(1, 64));
    assert!(!exists(0, 1) && !exists(1, 0) && !exists(65, 1) && !exists(1, 65));
    assert!(Tile::read(Kernel::fastest(), (2, 2), &[0; 12]).is_none(), "a number is missing");
}
