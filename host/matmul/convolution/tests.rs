//! Each kernel against the scalar loop over the definition, bit for bit.

use super::*;
use crate::exp;
use crate::tests::{Kind, Lcg, unaligned};

/// Returns the output for a sum, as `docs/design/abi.md` states it.
fn activated(activation: Activation, x: f32) -> u32 {
    let y = match activation {
        _ if x.is_nan() => x,
        Activation::Clamp { low, high } => x.max(low).min(high),
        Activation::HardSwish { factor, bias } => x * (x.clamp(-3.0, 3.0) + 3.0) * factor + bias,
        Activation::Silu => x.max(-32.0) / (1.0 + exp(-x)),
    };
    if y.is_nan() { 0x7fc0_0000 } else { y.to_bits() }
}

#[test]
fn each_kernel_has_the_bits_of_the_definition() {
    let (mut random, mut outputs) = (Lcg(11), ConvolutionOutputs::default());
    for round in 0..600 {
        let kind = Kind::ALL[round % Kind::ALL.len()];
        let activation = Activation::new(round as u32 % 3, [-0.25, 1.5]).unwrap();
        let [channels, taps, height, width] = [8, 30, 5, 40].map(|most| 1 + random.below(most));
        let pitch = width + random.below(4);
        let dimensions = [channels, taps, height, width, pitch].map(|count| count as u32);
        let shape = ConvolutionShape::new(dimensions).unwrap();
        let offsets: Vec<usize> = (0..taps).map(|_| random.below(100)).collect();
        let weights = kind.numbers((taps + 1) * channels, &mut random);
        let input = kind.numbers(offsets.iter().max().unwrap() + shape.positions(), &mut random);
        let output = |channel: usize, at: usize| {
            let position = at / width * pitch + at % width;
            let product = |tap| weights[tap * channels + channel] * input[offsets[tap] + position];
            let sum = (0..taps).fold(0.0, |sum, tap: usize| sum + product(tap));
            activated(activation, sum + weights[taps * channels + channel]).to_le_bytes()
        };
        let words: Vec<u8> = offsets.iter().flat_map(|one| (*one as u32).to_le_bytes()).collect();
        let (weights, input) = (unaligned(&weights), unaligned(&input));
        for kernel in Kernel::all() {
            let short = [&weights[1..], &words, &input[1..input.len() - 4]];
            assert_eq!(outputs.compute(kernel, shape, activation, short), None);
            let operands = [&weights[1..], &words, &input[1..]];
            outputs.compute(kernel, shape, activation, operands).unwrap();
            for channel in 0..channels {
                let mut found = vec![0; 4 * height * width];
                outputs.write(shape, channel, &mut found);
                let expected = (0..height * width).flat_map(|at| output(channel, at));
                let case = (kernel.name(), dimensions, kind, activation);
                assert!(expected.eq(found), "{case:?}");
            }
        }
    }
}

#[test]
fn silu_is_accurate_also_far_from_zero() {
    for x in [-3e38, -1e6, -40.0, -20.0, -3.3, -1e-3, 0.5, 7.0, 40.0, 3e38_f32] {
        let mut sum = [x.to_le_bytes()];
        Activation::Silu.apply(0.0, &mut sum);
        let exact = f64::from(x) / (1.0 + f64::from(-x).exp());
        let error = (f64::from(f32::from_le_bytes(sum[0])) - exact).abs();
        assert!(error <= 1e-6 * exact.abs() + 1e-12, "{x}");
    }
}

#[test]
fn dimensions_have_limits() {
    let positions = |dimensions| ConvolutionShape::new(dimensions).map(ConvolutionShape::positions);
    assert_eq!(positions([8, 65_536, 1, 1, u32::MAX]), Some(16));
    assert_eq!(positions([1, 256, 64, 64, 64]), Some(4_096));
    let invalid = [
        [0, 1, 1, 1, 1],
        [9, 1, 1, 1, 1],
        [1, 0, 1, 1, 1],
        [1, 65_537, 1, 1, 1],
        [1, 1, 0, 1, 1],
        [1, 1, 1, 0, 1],
        [1, 1, 1, 2, 1],
        [1, 1, 2, 1, 4_096],
        [u32::MAX; 5],
    ];
    assert_eq!(invalid.map(positions), [None; 9]);
}
