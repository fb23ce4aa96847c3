//! Tone mapping from HDR (ITU-R BT.2100) to SDR with BT.709 primaries. The curve is that of the
//! workload `image`.

use crate::picture::{Picture, plane_size};
use container::segment::ColorInfo;

/// Transfer characteristics of ITU-T H.273.
const PQ: u8 = 16;
const HLG: u8 = 18;

/// Luminance of HDR reference white (ITU-R BT.2408), and the luminance that maps to SDR white.
const REFERENCE_WHITE_NITS: f32 = 203.0;
const PEAK_NITS: f32 = 1000.0;
/// Light up to this fraction of reference white is unchanged.
const KNEE: f32 = 0.5;

/// Grid points of the 3D lookup table.
const LUMA_STEPS: usize = 65;
const CHROMA_STEPS: usize = 33;

/// The color description of the output.
pub const SDR: ColorInfo =
    ColorInfo { primaries: 1, transfer: 1, matrix: 1, is_full_range: Some(false) };

/// Converts linear RGB from BT.2020 to BT.709 primaries: ITU-R BT.2087.
const TO_BT709: [[f32; 3]; 3] = [
    [1.660_491, -0.587_641, -0.072_850],
    [-0.124_551, 1.132_9, -0.008_349],
    [-0.018_151, -0.100_579, 1.118_73],
];

pub fn is_hdr(color: ColorInfo) -> bool {
    matches!(color.transfer, PQ | HLG)
}

/// A 3D lookup table for one color description.
pub struct ToneMap {
    /// 8-bit Y, Cb and Cr, indexed by the input's Cr, Cb and Y.
    lut: Vec<[f32; 3]>,
}

impl ToneMap {
    pub fn new(color: ColorInfo) -> Self {
        let fraction = |step: usize, steps: usize| step as f32 / (steps - 1) as f32;
        let lut = (0..CHROMA_STEPS * CHROMA_STEPS * LUMA_STEPS).map(|index| {
            let luma = fraction(index % LUMA_STEPS, LUMA_STEPS);
            let cb = fraction(index / LUMA_STEPS % CHROMA_STEPS, CHROMA_STEPS);
            let cr = fraction(index / LUMA_STEPS / CHROMA_STEPS, CHROMA_STEPS);
            map_color(color, [luma, cb, cr])
        });
        Self { lut: lut.collect() }
    }

    /// Tone-maps planes with a bit depth of `bits`.
    pub fn apply<T: Copy + Into<f32>>(
        &self,
        (width, height): (u32, u32),
        planes: &[Vec<T>; 3],
        bits: u32,
    ) -> Picture {
        let size = (width, height);
        let scale = 1.0 / (1_u32 << bits) as f32;
        let stride = width as usize;
        let (chroma_width, chroma_height) = plane_size(size, 1);
        let mut picture = Picture {
            width,
            height,
            planes: std::array::from_fn(|plane| {
                let (width, height) = plane_size(size, plane);
                vec![0; width as usize * height as usize]
            }),
        };
        for y in 0..chroma_height as usize {
            for x in 0..chroma_width as usize {
                let at = y * chroma_width as usize + x;
                let [cb, cr] = [1, 2].map(|plane| planes[plane][at].into() * scale);
                let rows = 2 * y..(2 * y + 2).min(height as usize);
                let (mut sum, mut count) = (0.0, 0.0);
                for row in rows {
                    for column in 2 * x..(2 * x + 2).min(stride) {
                        let luma = planes[0][row * stride + column].into() * scale;
                        let [new] = self.interpolate([luma, cb, cr], |point| [point[0]]);
                        picture.planes[0][row * stride + column] = (new + 0.5) as u8;
                        sum += luma;
                        count += 1.0;
                    }
                }
                let chroma = self.interpolate([sum / count, cb, cr], |point| [point[1], point[2]]);
                picture.planes[1][at] = (chroma[0] + 0.5) as u8;
                picture.planes[2][at] = (chroma[1] + 0.5) as u8;
            }
        }
        picture
    }

    /// Interpolates the selected components trilinearly.
    #[inline]
    fn interpolate<const N: usize>(
        &self,
        [luma, cb, cr]: [f32; 3],
        select: impl Fn(&[f32; 3]) -> [f32; N],
    ) -> [f32; N] {
        let locate = |value: f32, steps: usize| {
            let position = value * (steps - 1) as f32;
            let point = (position as usize).min(steps - 2);
            (point, position - point as f32)
        };
        let (luma, l) = locate(luma, LUMA_STEPS);
        let (cb, b) = locate(cb, CHROMA_STEPS);
        let (cr, r) = locate(cr, CHROMA_STEPS);
        let first = (cr * CHROMA_STEPS + cb) * LUMA_STEPS + luma;
        let mut found = [0.0; N];
        for (offset, weight) in [
            (0, (1.0 - b) * (1.0 - r)),
            (LUMA_STEPS, b * (1.0 - r)),
            (CHROMA_STEPS * LUMA_STEPS, (1.0 - b) * r),
            ((CHROMA_STEPS + 1) * LUMA_STEPS, b * r),
        ] {
            let (one, other) =
                (select(&self.lut[first + offset]), select(&self.lut[first + offset + 1]));
            for index in 0..N {
                found[index] += weight * (one[index] + l * (other[index] - one[index]));
            }
        }
        found
    }
}

/// Maps YCbCr, normalized to the range 0 to 1, to 8-bit SDR samples.
fn map_color(color: ColorInfo, [luma, cb, cr]: [f32; 3]) -> [f32; 3] {
    let (black, luma_range, chroma_range) = match color.is_full_range {
        Some(true) => (0.0, 1.0, 1.0),
        _ => (16.0 / 256.0, 219.0 / 256.0, 224.0 / 256.0),
    };
    let luma = (luma - black) / luma_range;
    let [cb, cr] = [cb, cr].map(|chroma| (chroma - 0.5) / chroma_range);
    // The matrix is BT.2020 non-constant luminance, which also approximates the others.
    let (r, b) = (luma + 1.4746 * cr, luma + 1.8814 * cb);
    let g = (luma - 0.2627 * r - 0.0593 * b) / 0.678;
    let light = [r, g, b].map(|level| compress(linearize(color.transfer, level.clamp(0.0, 1.0))));
    let bt709 = match color.primaries {
        1 => light,
        _ => TO_BT709.map(|row| (0..3).map(|index| row[index] * light[index]).sum()),
    };
    let [r, g, b] = bt709.map(|light| gamma(light.clamp(0.0, 1.0)));
    let luma = 0.2126 * r + 0.7152 * g + 0.0722 * b;
    [16.0 + 219.0 * luma, 128.0 + 224.0 * (b - luma) / 1.8556, 128.0 + 224.0 * (r - luma) / 1.5748]
}

/// Returns the linear light of a signal level, relative to reference white: ITU-R BT.2100, tables 4
/// and 5.
fn linearize(transfer: u8, level: f32) -> f32 {
    if transfer == PQ {
        let (m1, m2) = (2610.0 / 16384.0, 2523.0 / 4096.0 * 128.0);
        let (c1, c2, c3) = (3424.0 / 4096.0, 2413.0 / 4096.0 * 32.0, 2392.0 / 4096.0 * 32.0);
        let power = level.powf(1.0 / m2);
        return ((power - c1).max(0.0) / (c2 - c3 * power)).powf(1.0 / m1) * 10_000.0
            / REFERENCE_WHITE_NITS;
    }
    let (a, b, c) = (0.178_832_77, 0.284_668_92, 0.559_910_7);
    let scene = match level <= 0.5 {
        true => level * level / 3.0,
        false => (((level - c) / a).exp() + b) / 12.0,
    };
    scene * PEAK_NITS / REFERENCE_WHITE_NITS
}

/// Compresses highlights above the knee with the extended Reinhard curve, which maps the peak to
/// white.
fn compress(light: f32) -> f32 {
    let above = (light - KNEE) / (1.0 - KNEE);
    let peak = (PEAK_NITS / REFERENCE_WHITE_NITS - KNEE) / (1.0 - KNEE);
    match above > 0.0 {
        true => KNEE + (1.0 - KNEE) * above * (1.0 + above / peak.powi(2)) / (1.0 + above),
        false => light,
    }
}

/// Encodes linear light for a display with gamma 2.2.
fn gamma(light: f32) -> f32 {
    light.powf(1.0 / 2.2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tone-maps one 10-bit HDR color.
    fn tone_mapped(transfer: u8, sample: [u16; 3]) -> [u8; 3] {
        let color = ColorInfo { primaries: 9, transfer, matrix: 9, is_full_range: Some(false) };
        let planes = sample.map(|sample| vec![sample; 4]);
        let picture = ToneMap::new(color).apply((2, 2), &planes, 10);
        picture.planes.map(|plane| plane[0])
    }

    #[test]
    fn white_stays_white_and_black_black() {
        for (transfer, white, peak) in [(PQ, 573, 723), (HLG, 721, 940)] {
            assert_eq!(tone_mapped(transfer, [64, 512, 512]), [16, 128, 128]);
            let [luma, cb, cr] = tone_mapped(transfer, [white, 512, 512]);
            assert!((195..225).contains(&luma) && cb == 128 && cr == 128, "{luma}");
            let [luma, cb, cr] = tone_mapped(transfer, [peak, 512, 512]);
            assert!((233..237).contains(&luma) && cb == 128 && cr == 128, "{luma}");
        }
    }

    #[test]
    fn red_stays_red() {
        // BT.709 red at half of reference white, in BT.2020 HLG and in BT.709. Interpolation
        // slightly desaturates pure colors.
        let found = tone_mapped(HLG, [254, 442, 645]);
        let near = found.iter().zip([50_u8, 109, 210]).all(|(one, other)| one.abs_diff(other) < 12);
        assert!(near, "{found:?}");
    }
}
