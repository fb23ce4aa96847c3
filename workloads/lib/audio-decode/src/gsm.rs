//! GSM 06.10 full-rate decoder (ETSI EN 300 961) for the WAV49 packing: two frames in 65 bytes. The
//! output is bit-exact.

/// Bytes of two frames.
pub const BLOCK_BYTES: usize = 65;

/// Samples of a frame, and of each of its four subframes.
const FRAME: usize = 160;
const SUBFRAME: usize = 40;

/// Maximum lag of the long-term predictor, in samples.
const LAG_MAX: usize = 120;

/// Bit width, offset and scale of each log area ratio (LAR): tables 4.1 and 4.2.
const LAR_TABLE: [(u32, i32, i32); 8] = [
    (6, 0, 13_107),
    (6, 0, 13_107),
    (5, 2_048, 13_107),
    (5, -2_560, 13_107),
    (4, 94, 19_223),
    (4, -1_792, 17_476),
    (3, -341, 31_454),
    (3, -1_144, 29_708),
];

/// Gains of the long-term predictor: table 4.3b.
const LTP_GAINS: [i32; 4] = [3_277, 11_469, 21_299, 32_767];

/// Normalized mantissas of the block maximum: table 4.6.
const MANTISSAS: [i32; 8] = [18_431, 20_479, 22_527, 24_575, 26_623, 28_671, 30_719, 32_767];

pub struct Decoder {
    /// The residual: [`LAG_MAX`] samples of history, then the current frame.
    residual: [i32; LAG_MAX + FRAME],
    lag: usize,
    lars: [i32; 8],
    lattice: [i32; 9],
    emphasis: i32,
}

impl Decoder {
    pub fn new() -> Self {
        Self {
            residual: [0; LAG_MAX + FRAME],
            lag: SUBFRAME,
            lars: [0; 8],
            lattice: [0; 9],
            emphasis: 0,
        }
    }

    /// Decodes a block of [`BLOCK_BYTES`] bytes.
    pub fn decode(&mut self, block: &[u8]) -> Vec<f64> {
        let mut bits = BitReader { bytes: block, at: 0 };
        let frames = [self.frame(&mut bits), self.frame(&mut bits)];
        frames.iter().flatten().map(|sample| f64::from(*sample) / 32_768.0).collect()
    }

    fn frame(&mut self, bits: &mut BitReader) -> [i32; FRAME] {
        let lars = LAR_TABLE.map(|(width, offset, factor)| {
            let coded = bits.next(width) - (1 << (width - 1));
            2 * mult_r(factor, (coded << 10) - 2 * offset)
        });
        self.residual.copy_within(FRAME.., 0);
        for subframe in 0..FRAME / SUBFRAME {
            self.subframe(LAG_MAX + subframe * SUBFRAME, bits);
        }
        let old = std::mem::replace(&mut self.lars, lars);
        let mut samples = [0; FRAME];
        // The LARs are interpolated between the previous frame and this one: table 3.2.
        for (steps, mix) in [
            (0..13, (|old, new| (old >> 2) + (old >> 1) + (new >> 2)) as fn(i32, i32) -> i32),
            (13..27, |old, new| (old >> 1) + (new >> 1)),
            (27..40, |old, new| (old >> 2) + (new >> 1) + (new >> 2)),
            (40..FRAME, |_, new| new),
        ] {
            let mut index = 0;
            let coefficients = old.map(|old| {
                index += 1;
                reflection(mix(old, lars[index - 1]))
            });
            for at in steps {
                samples[at] = self.sample(self.residual[LAG_MAX + at], &coefficients);
            }
        }
        samples
    }

    /// Decodes the residual of the subframe at `start`.
    fn subframe(&mut self, start: usize, bits: &mut BitReader) {
        let lag = bits.next(7) as usize;
        if (SUBFRAME..=LAG_MAX).contains(&lag) {
            self.lag = lag;
        }
        let gain = LTP_GAINS[bits.next(2) as usize];
        for at in start..start + SUBFRAME {
            self.residual[at] = mult_r(gain, self.residual[at - self.lag]);
        }
        let grid = bits.next(2) as usize;
        let (exponent, mantissa) = split_xmax(bits.next(6));
        let shift = 6 - exponent;
        for pulse in 0..13 {
            let coded = (2 * bits.next(3) - 7) << 12;
            let value = (mult_r(MANTISSAS[mantissa], coded) + (1 << (shift - 1))) >> shift;
            let sample = &mut self.residual[start + grid + 3 * pulse];
            *sample = saturate(*sample + value);
        }
    }

    /// Applies the short-term synthesis filter and de-emphasis to one residual sample.
    fn sample(&mut self, residual: i32, coefficients: &[i32; 8]) -> i32 {
        let mut sample = residual;
        for (index, reflection) in coefficients.iter().enumerate().rev() {
            sample = saturate(sample - mult_r(*reflection, self.lattice[index]));
            self.lattice[index + 1] = saturate(self.lattice[index] + mult_r(*reflection, sample));
        }
        self.lattice[0] = sample;
        self.emphasis = saturate(sample + mult_r(self.emphasis, 28_180));
        saturate(2 * self.emphasis) & !7
    }
}

/// Multiplies two Q15 numbers, with rounding.
fn mult_r(one: i32, other: i32) -> i32 {
    (one * other + (1 << 14)) >> 15
}

fn saturate(sample: i32) -> i32 {
    sample.clamp(-32_768, 32_767)
}

/// Returns the exponent and mantissa of a coded block maximum.
fn split_xmax(coded: i32) -> (i32, usize) {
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

/// Converts a log area ratio to a reflection coefficient.
fn reflection(lar: i32) -> i32 {
    let size = match lar.abs() {
        size @ ..11_059 => size << 1,
        size @ ..20_070 => size + 11_059,
        size => (size >> 2) + 26_112,
    };
    saturate(size) * lar.signum()
}

/// Reads bits, least significant first.
struct BitReader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl BitReader<'_> {
    fn next(&mut self, width: u32) -> i32 {
        (0..width).fold(0, |number, bit| {
            let byte = self.bytes.get(self.at / 8).copied().unwrap_or(0);
            let value = i32::from(byte >> (self.at % 8) & 1);
            self.at += 1;
            number | value << bit
        })
    }
}
