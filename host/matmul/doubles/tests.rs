//! Each kernel against the scalar loop over the definition, bit for bit.

use super::{DoubleShape, DoubleSums};
use crate::Kernel;
use crate::tests::{Kind, Lcg};

const SPECIAL: [f64; 9] = [
    f64::from_bits(0xfff8_0000_0001_2345), // a quiet NaN with a sign and a payload
    f64::from_bits(0x7ff0_0000_0000_0001), // a signalling NaN
    f64::from_bits(1),
    f64::INFINITY,
    f64::NEG_INFINITY,
    f64::MIN_POSITIVE,
    f64::MAX,
    0.0,
    -0.0,
];

fn numbers(kind: Kind, count: usize, random: &mut Lcg) -> Vec<f64> {
    let number = |_| {
        let bits = (u64::from(random.next()) << 32) | u64::from(random.next());
        let fraction = bits.cast_signed() as f64 / i64::MAX as f64;
        match kind {
            Kind::Special if random.below(200) == 0 => SPECIAL[random.below(SPECIAL.len())],
            Kind::Fractions | Kind::Special => fraction,
            Kind::Denormal => fraction * 1e-156,
            Kind::Any => f64::from_bits(bits),
        }
    };
    (0..count).map(number).collect()
}

fn bytes(numbers: &[f64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

/// Interleaves pairs of vectors, behind one byte that misaligns them.
fn packed(vectors: &[f64], steps: usize) -> Vec<u8> {
    let mut packed = vec![0];
    for pair in vectors.chunks(2 * steps) {
        for step in 0..steps {
            packed.extend(pair.chunks(steps).flat_map(|vector| vector[step].to_le_bytes()));
        }
    }
    packed
}

fn by_definition(c: f64, alpha: f64, row: &[f64], column: &[f64]) -> f64 {
    let result = c + alpha * row.iter().zip(column).fold(0.0, |sum, (a, b)| sum + a * b);
    if result.is_nan() { f64::from_bits(0x7ff8 << 48) } else { result }
}

#[test]
fn each_f64_kernel_has_the_bits_of_the_definition() {
    let mut random = Lcg(7);
    let mut sums = DoubleSums::default();
    let mut results = Vec::new();
    for round in 0..400 {
        let kind = Kind::ALL[round % Kind::ALL.len()];
        let [steps, rows, columns] =
            [(); 3].map(|()| if random.below(10) == 0 { 128 } else { 1 + random.below(40) });
        let shape = DoubleShape::new(steps as u32, rows as u32, columns as u32).unwrap();
        let alpha = [1.0, -1.0, 0.3, SPECIAL[round % SPECIAL.len()]][random.below(4)];
        let a = numbers(kind, rows * steps, &mut random);
        let b = numbers(kind, columns * steps, &mut random);
        let c = match kind {
            Kind::Denormal => vec![-0.0; rows * columns],
            _ => numbers(kind, rows * columns, &mut random),
        };
        let vectors = a.chunks(steps).flat_map(|a| b.chunks(steps).map(move |b| (a, b)));
        let expected: Vec<_> =
            vectors.zip(&c).map(|((a, b), c)| by_definition(*c, alpha, a, b)).collect();
        for kernel in Kernel::all() {
            sums.multiply(kernel, shape, &packed(&a, steps)[1..], &packed(&b, steps)[1..]);
            let mut found = Vec::new();
            for (row, c) in c.chunks(columns).enumerate() {
                found.extend_from_slice(sums.finish_row(kernel, row, alpha, &bytes(c)));
            }
            assert!(found == bytes(&expected), "{}: {shape:?}, {kind:?}", kernel.name());
        }
        results.extend(expected);
    }
    assert!(results.iter().filter(|result| result.is_nan()).count() > 1_000);
    assert!(results.iter().filter(|result| result.is_subnormal()).count() > 1_000);
}
