//! GSM full rate (ETSI EN 300 961), as telephone systems put it into WAV files: two frames in 65
//! bytes. Names and steps are those of the standard, and so is each bit of a sample.

/// Bytes of two frames.
pub const BLOCK: usize = 65;

/// Samples of a frame, and of its four parts.
const FRAME: usize = 160;
const PART: usize = 40;

/// The longest distance to a sound that repeats, in samples.
const LAG_MAX: usize = 120;

/// Bits, offset and factor of each logarithmic area ratio: tables 4.1 and 4.2.
const RATIOS: [(u32, i32, i32); 8] = [
    (6, 0, 13_107),
    (6, 0, 13_107),
    (5, 2_048, 13_107),
    (5, -2_560, 13_107),
    (4, 94, 19_223),
    (4, -1_792, 17_476),
    (3, -341, 31_454),
    (3, -1_144, 29_708),
];

/// Gains of the sound that repeats: table 4.3b.
const GAINS: [i32; 4] = [3_277, 11_469, 21_299, 32_767];

/// Factors of samples, by the mantissa of the largest: table 4.6.
const MANTISSAS: [i32; 8] = [18_431, 20_479, 22_527, 24_575, 26_623, 28_671, 30_719, 32_767];

pub struct Decoder {
    /// The residual signal: [`LAG_MAX`] old samples, and the frame's.
    residual: [i32; LAG_MAX + FRAME],
    lag: usize,
    ratios: [i32; 8],
    lattice: [i32; 9],
    emphasis: i32,
}

impl Decoder {
    pub fn new() -> Self {
        Self {
            residual: [0; LAG_MAX + FRAME],
            lag: PART,
            ratios: [0; 8],
            lattice: [0; 9],
            emphasis: 0,
        }
    }

    /// Decodes [`BLOCK`] bytes to samples of 16 bits.
    pub fn decode(&mut self, block: &[u8]) -> Vec<f64> {
        let mut bits = Bits { bytes: block, at: 0 };
        let frames = [self.frame(&mut bits), self.frame(&mut bits)];
        frames.iter().flatten().map(|sample| f64::from(*sample) / 32_768.0).collect()
    }

    fn frame(&mut self, bits: &mut Bits) -> [i32; FRAME] {
        let ratios = RATIOS.map(|(width, offset, factor)| {
            let coded = bits.next(width) - (1 << (width - 1));
            2 * product(factor, (coded << 10) - 2 * offset)
        });
        self.residual.copy_within(FRAME.., 0);
        for part in 0..FRAME / PART {
            self.part(LAG_MAX + part * PART, bits);
        }
        let old = std::mem::replace(&mut self.ratios, ratios);
        let mut samples = [0; FRAME];
        // The filter changes in three steps from the old ratios to the new ones: table 3.2.
        for (steps, mix) in [
            (0..13, (|old, new| (old >> 2) + (old >> 1) + (new >> 2)) as fn(i32, i32) -> i32),
            (13..27, |old, new| (old >> 1) + (new >> 1)),
            (27..40, |old, new| (old >> 2) + (new >> 1) + (new >> 2)),
            (40..FRAME, |_, new| new),
        ] {
            let mut index = 0;
            let coefficients = old.map(|old| {
                index += 1;
                coefficient(mix(old, ratios[index - 1]))
            });
            for at in steps {
                samples[at] = self.sample(self.residual[LAG_MAX + at], &coefficients);
            }
        }
        samples
    }

    /// Decodes the residual signal of a part, which begins at `start`.
    fn part(&mut self, start: usize, bits: &mut Bits) {
        let lag = bits.next(7) as usize;
        if (PART..=LAG_MAX).contains(&lag) {
            self.lag = lag;
        }
        let gain = GAINS[bits.next(2) as usize];
        for at in start..start + PART {
            self.residual[at] = product(gain, self.residual[at - self.lag]);
        }
        let grid = bits.next(2) as usize;
        let (exponent, mantissa) = largest(bits.next(6));
        let shift = 6 - exponent;
        for pulse in 0..13 {
            let coded = (2 * bits.next(3) - 7) << 12;
            let value = (product(MANTISSAS[mantissa], coded) + (1 << (shift - 1))) >> shift;
            let sample = &mut self.residual[start + grid + 3 * pulse];
            *sample = limited(*sample + value);
        }
    }

    /// Sends a sample of the residual signal through the filter of the voice.
    fn sample(&mut self, residual: i32, coefficients: &[i32; 8]) -> i32 {
        let mut sample = residual;
        for (index, coefficient) in coefficients.iter().enumerate().rev() {
            sample = limited(sample - product(*coefficient, self.lattice[index]));
            self.lattice[index + 1] = limited(self.lattice[index] + product(*coefficient, sample));
        }
        self.lattice[0] = sample;
        self.emphasis = limited(sample + product(self.emphasis, 28_180));
        limited(2 * self.emphasis) & !7
    }
}

/// Multiplies fractions of 15 bits, rounded.
fn product(one: i32, other: i32) -> i32 {
    (one * other + (1 << 14)) >> 15
}

fn limited(sample: i32) -> i32 {
    sample.clamp(-32_768, 32_767)
}

/// Returns exponent and mantissa of the largest sample of a part.
fn largest(coded: i32) -> (i32, usize) {
    let mut exponent = if coded > 15 { (coded >> 3) - 1 } else { 0 };
    let mut mantissa = coded - (exponent << 3);
    if mantissa == 0 {
        return (-4, 7);
    }
    while mantissa <= 7 {
        mantissa = mantissa << 1 | 1;
        exponent -= 1;
    }
    (exponent, mantissa as usize - 8)
}

/// Returns the reflection coefficient of a logarithmic area ratio.
fn coefficient(ratio: i32) -> i32 {
    let size = match ratio.abs() {
        size @ ..11_059 => size << 1,
        size @ ..20_070 => size + 11_059,
        size => (size >> 2) + 26_112,
    };
    limited(size) * ratio.signum()
}

/// Reads numbers from the lowest bit on.
struct Bits<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Bits<'_> {
    fn next(&mut self, width: u32) -> i32 {
        (0..width).fold(0, |number, bit| {
            let byte = self.bytes.get(self.at / 8).copied().unwrap_or(0);
            let value = i32::from(byte >> (self.at % 8) & 1);
            self.at += 1;
            number | value << bit
        })
    }
}
