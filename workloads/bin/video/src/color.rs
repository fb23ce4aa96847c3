//! The color description of a video, from its container and its bitstream, and its matrix.

use container::segment::ColorInfo;

/// The largest SD picture. An unspecified matrix means BT.601 for SD, and BT.709 for HD.
const SD_WIDTH_MAX: u32 = 1024;
const SD_HEIGHT_MAX: u32 = 576;

/// Merges both descriptions. The matrix is always specified, because a player would otherwise guess
/// it from the output's size.
pub fn resolve(file: ColorInfo, stream: ColorInfo, (width, height): (u32, u32)) -> ColorInfo {
    let is_sd = width <= SD_WIDTH_MAX && height <= SD_HEIGHT_MAX;
    let either = |file: u8, stream: u8| if file == 2 { stream } else { file };
    let matrix = match either(file.matrix, stream.matrix) {
        2 if is_sd => 6,
        2 => 1,
        named => named,
    };
    ColorInfo {
        primaries: either(file.primaries, stream.primaries),
        transfer: either(file.transfer, stream.transfer),
        matrix,
        is_full_range: file.is_full_range.or(stream.is_full_range).or(Some(false)),
    }
}

/// The conversion between RGB from 0 to 1 and 8-bit YCbCr (ITU-T H.273, 8.3).
#[derive(Clone, Copy, PartialEq)]
pub struct Matrix {
    /// The luma coefficients of red and blue.
    kr: f32,
    kb: f32,
    black: f32,
    luma_range: f32,
    chroma_range: f32,
}

impl Matrix {
    pub fn of(color: ColorInfo) -> Self {
        let (kr, kb) = match color.matrix {
            1 => (0.2126, 0.0722),
            7 => (0.212, 0.087),
            9 | 10 => (0.2627, 0.0593),
            _ => (0.299, 0.114),
        };
        let (black, luma_range, chroma_range) = match color.is_full_range {
            Some(true) => (0.0, 255.0, 255.0),
            _ => (16.0, 219.0, 224.0),
        };
        Self { kr, kb, black, luma_range, chroma_range }
    }

    pub fn decode(self, [luma, cb, cr]: [u8; 3]) -> [f32; 3] {
        let Self { kr, kb, .. } = self;
        let luma = (f32::from(luma) - self.black) / self.luma_range;
        let [cb, cr] = [cb, cr].map(|chroma| (f32::from(chroma) - 128.0) / self.chroma_range);
        let r = luma + 2.0 * (1.0 - kr) * cr;
        let b = luma + 2.0 * (1.0 - kb) * cb;
        [r, (luma - kr * r - kb * b) / (1.0 - kr - kb), b]
    }

    pub fn encode(self, [r, g, b]: [f32; 3]) -> [u8; 3] {
        let Self { kr, kb, .. } = self;
        let luma = kr * r + (1.0 - kr - kb) * g + kb * b;
        let chroma =
            |level: f32, k: f32| 128.0 + (level - luma) * (self.chroma_range / (2.0 - 2.0 * k));
        [self.black + self.luma_range * luma, chroma(b, kb), chroma(r, kr)]
            .map(|it| (it + 0.5) as u8)
    }
}
