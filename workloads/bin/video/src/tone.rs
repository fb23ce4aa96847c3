//! HDR for ordinary screens: the light of ITU-R BT.2100, toned down as the converter of pictures
//! does it, with the colours of BT.709.

use crate::picture::{Picture, plane_size};
use film::part::Colours;

/// Numbers of the transfer characteristics, ITU-T H.273.
const PQ: u8 = 16;
const HLG: u8 = 18;

/// Candelas per square metre of white paper, by ITU-R BT.2408, and of the brightest light that is
/// shown.
const WHITE: f32 = 203.0;
const PEAK: f32 = 1000.0;
/// The part of white up to which light stays as it is.
const KNEE: f32 = 0.5;

/// Colours are computed for a grid, and read between its points.
const LUMA_STEPS: usize = 65;
const CHROMA_STEPS: usize = 33;

/// Colours of the new film.
pub const ORDINARY: Colours =
    Colours { primaries: 1, transfer: 1, matrix: 1, is_full_range: Some(false) };

/// Light of BT.2020 as light of BT.709: ITU-R BT.2087.
const TO_BT709: [[f32; 3]; 3] = [
    [1.660_491, -0.587_641, -0.072_850],
    [-0.124_551, 1.132_9, -0.008_349],
    [-0.018_151, -0.100_579, 1.118_73],
];

pub fn is_hdr(colours: Colours) -> bool {
    matches!(colours.transfer, PQ | HLG)
}

/// Converts pictures of one kind.
pub struct ToneMap {
    /// Y, Cb and Cr with 8 bits, for each Cr, Cb and Y.
    grid: Vec<[f32; 3]>,
}

impl ToneMap {
    pub fn new(colours: Colours) -> Self {
        let share = |step: usize, steps: usize| step as f32 / (steps - 1) as f32;
        let grid = (0..CHROMA_STEPS * CHROMA_STEPS * LUMA_STEPS).map(|index| {
            let luma = share(index % LUMA_STEPS, LUMA_STEPS);
            let blue = share(index / LUMA_STEPS % CHROMA_STEPS, CHROMA_STEPS);
            let red = share(index / LUMA_STEPS / CHROMA_STEPS, CHROMA_STEPS);
            converted(colours, [luma, blue, red])
        });
        Self { grid: grid.collect() }
    }

    /// Converts planes whose samples have so many bits.
    pub fn apply<T: Copy + Into<f32>>(
        &self,
        (width, height): (u32, u32),
        planes: &[Vec<T>; 3],
        bits: u32,
    ) -> Picture {
        let size = (width, height);
        let scale = 1.0 / (1_u32 << bits) as f32;
        let pitch = width as usize;
        let (across, down) = plane_size(size, 1);
        let mut picture = Picture {
            width,
            height,
            planes: std::array::from_fn(|plane| {
                let (width, height) = plane_size(size, plane);
                vec![0; width as usize * height as usize]
            }),
        };
        for y in 0..down as usize {
            for x in 0..across as usize {
                let at = y * across as usize + x;
                let [blue, red] = [1, 2].map(|plane| planes[plane][at].into() * scale);
                let rows = 2 * y..(2 * y + 2).min(height as usize);
                let (mut sum, mut count) = (0.0, 0.0);
                for row in rows {
                    for column in 2 * x..(2 * x + 2).min(pitch) {
                        let luma = planes[0][row * pitch + column].into() * scale;
                        let [new] = self.read([luma, blue, red], |point| [point[0]]);
                        picture.planes[0][row * pitch + column] = (new + 0.5) as u8;
                        sum += luma;
                        count += 1.0;
                    }
                }
                let chroma = self.read([sum / count, blue, red], |point| [point[1], point[2]]);
                picture.planes[1][at] = (chroma[0] + 0.5) as u8;
                picture.planes[2][at] = (chroma[1] + 0.5) as u8;
            }
        }
        picture
    }

    /// Returns some of the new samples for a colour, by the eight points around it.
    #[inline]
    fn read<const N: usize>(
        &self,
        [luma, blue, red]: [f32; 3],
        some: impl Fn(&[f32; 3]) -> [f32; N],
    ) -> [f32; N] {
        let place = |part: f32, steps: usize| {
            let place = part * (steps - 1) as f32;
            let point = (place as usize).min(steps - 2);
            (point, place - point as f32)
        };
        let (luma, l) = place(luma, LUMA_STEPS);
        let (blue, b) = place(blue, CHROMA_STEPS);
        let (red, r) = place(red, CHROMA_STEPS);
        let first = (red * CHROMA_STEPS + blue) * LUMA_STEPS + luma;
        let mut found = [0.0; N];
        for (offset, weight) in [
            (0, (1.0 - b) * (1.0 - r)),
            (LUMA_STEPS, b * (1.0 - r)),
            (CHROMA_STEPS * LUMA_STEPS, (1.0 - b) * r),
            ((CHROMA_STEPS + 1) * LUMA_STEPS, b * r),
        ] {
            let (one, other) =
                (some(&self.grid[first + offset]), some(&self.grid[first + offset + 1]));
            for index in 0..N {
                found[index] += weight * (one[index] + l * (other[index] - one[index]));
            }
        }
        found
    }
}

/// Converts a colour whose samples are parts of their range of bits. Returns samples of 8 bits.
fn converted(colours: Colours, [luma, blue, red]: [f32; 3]) -> [f32; 3] {
    let (black, luma_range, chroma_range) = match colours.is_full_range {
        Some(true) => (0.0, 1.0, 1.0),
        _ => (16.0 / 256.0, 219.0 / 256.0, 224.0 / 256.0),
    };
    let luma = (luma - black) / luma_range;
    let [blue, red] = [blue, red].map(|chroma| (chroma - 0.5) / chroma_range);
    // BT.2020 without constant luminance. Light of other films is near to it.
    let (r, b) = (luma + 1.4746 * red, luma + 1.8814 * blue);
    let g = (luma - 0.2627 * r - 0.0593 * b) / 0.678;
    let light = [r, g, b].map(|level| toned_down(light(colours.transfer, level.clamp(0.0, 1.0))));
    let ordinary = match colours.primaries {
        1 => light,
        _ => TO_BT709.map(|row| (0..3).map(|index| row[index] * light[index]).sum()),
    };
    let [r, g, b] = ordinary.map(|light| gamma(light.clamp(0.0, 1.0)));
    let luma = 0.2126 * r + 0.7152 * g + 0.0722 * b;
    [16.0 + 219.0 * luma, 128.0 + 224.0 * (b - luma) / 1.8556, 128.0 + 224.0 * (r - luma) / 1.5748]
}

/// Returns the light of a level, in parts of white: ITU-R BT.2100, tables 4 and 5.
fn light(transfer: u8, level: f32) -> f32 {
    if transfer == PQ {
        let (m1, m2) = (2610.0 / 16384.0, 2523.0 / 4096.0 * 128.0);
        let (c1, c2, c3) = (3424.0 / 4096.0, 2413.0 / 4096.0 * 32.0, 2392.0 / 4096.0 * 32.0);
        let power = level.powf(1.0 / m2);
        return ((power - c1).max(0.0) / (c2 - c3 * power)).powf(1.0 / m1) * 10_000.0 / WHITE;
    }
    let (a, b, c) = (0.178_832_77, 0.284_668_92, 0.559_910_7);
    let scene = match level <= 0.5 {
        true => level * level / 3.0,
        false => (((level - c) / a).exp() + b) / 12.0,
    };
    scene * PEAK / WHITE
}

/// Light up to half of white stays as it is. Above, the curve of Reinhard makes the brightest light
/// white.
fn toned_down(light: f32) -> f32 {
    let above = (light - KNEE) / (1.0 - KNEE);
    let peak = (PEAK / WHITE - KNEE) / (1.0 - KNEE);
    match above > 0.0 {
        true => KNEE + (1.0 - KNEE) * above * (1.0 + above / peak.powi(2)) / (1.0 + above),
        false => light,
    }
}

/// Returns the level of a light on the screens of phones and computers.
fn gamma(light: f32) -> f32 {
    light.powf(1.0 / 2.2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts one colour of HDR with 10 bits.
    fn toned(transfer: u8, sample: [u16; 3]) -> [u8; 3] {
        let colours = Colours { primaries: 9, transfer, matrix: 9, is_full_range: Some(false) };
        let planes = sample.map(|sample| vec![sample; 4]);
        let picture = ToneMap::new(colours).apply((2, 2), &planes, 10);
        picture.planes.map(|plane| plane[0])
    }

    #[test]
    fn white_stays_white_and_black_black() {
        for (transfer, paper, peak) in [(PQ, 573, 723), (HLG, 721, 940)] {
            assert_eq!(toned(transfer, [64, 512, 512]), [16, 128, 128]);
            let [luma, blue, red] = toned(transfer, [paper, 512, 512]);
            assert!((195..225).contains(&luma) && blue == 128 && red == 128, "{luma}");
            let [luma, blue, red] = toned(transfer, [peak, 512, 512]);
            assert!((233..237).contains(&luma) && blue == 128 && red == 128, "{luma}");
        }
    }

    #[test]
    fn red_stays_red() {
        // The red of BT.709 with half of white's light, in BT.2020 and HLG, and in BT.709. Between
        // the points of the grid, full colours are a little paler.
        let found = toned(HLG, [254, 442, 645]);
        let near = found.iter().zip([50_u8, 109, 210]).all(|(one, other)| one.abs_diff(other) < 12);
        assert!(near, "{found:?}");
    }
}
