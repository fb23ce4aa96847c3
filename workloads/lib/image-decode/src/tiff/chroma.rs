//! Colours as brightness and two differences from it, without JPEG: by TIFF 6.0, section 21.

use super::{Page, unsupported};
use crate::tags;
use crate::unreadable::Unreadable;

/// Pixels that share the differences, and the levels that stand for black and white.
pub struct Subsampling {
    across: usize,
    down: usize,
    levels: [f32; 6],
}

impl Subsampling {
    pub fn of(page: &Page) -> Result<Self, Unreadable> {
        let shared = page.container.numbers(page.directory, tags::SUBSAMPLING);
        let (across, down) = match shared[..] {
            [across @ (1 | 2 | 4), down @ (1 | 2 | 4)] => (across as usize, down as usize),
            _ => (2, 2),
        };
        let is_predicted = page.container.number(page.directory, tags::PREDICTOR) == Some(2);
        if page.bits != 8 || page.samples != 3 || page.is_planar || is_predicted {
            return Err(unsupported("has an unusual form of YCbCr"));
        }
        let levels = page.container.fractions(page.directory, tags::REFERENCE_BLACK_WHITE);
        let levels = levels.try_into().unwrap_or([0.0, 255.0, 128.0, 255.0, 128.0, 255.0]);
        Ok(Self { across, down, levels })
    }

    fn unit_bytes(&self) -> usize {
        self.across * self.down + 2
    }

    /// Returns how many bytes a strip or tile has.
    pub fn bytes(&self, width: usize, height: usize) -> usize {
        width.div_ceil(self.across) * height.div_ceil(self.down) * self.unit_bytes()
    }

    /// Returns red, green and blue of each pixel.
    pub fn colours(&self, units: &[u8], width: usize, height: usize) -> Vec<u8> {
        let mut colours = vec![0; width * height * 3];
        let units_across = width.div_ceil(self.across);
        for (index, unit) in units.chunks_exact(self.unit_bytes()).enumerate() {
            let (left, top) =
                (index % units_across * self.across, index / units_across * self.down);
            let (luma, chroma) = unit.split_at(self.across * self.down);
            for (at, luma) in luma.iter().enumerate() {
                let (x, y) = (left + at % self.across, top + at / self.across);
                if x < width && y < height {
                    let colour = self.colour([*luma, chroma[0], chroma[1]]);
                    colours[(y * width + x) * 3..][..3].copy_from_slice(&colour);
                }
            }
        }
        colours
    }

    /// Converts by ITU-R BT.601.
    fn colour(&self, levels: [u8; 3]) -> [u8; 3] {
        let part = |index: usize, range: f32| {
            let [black, white] = [self.levels[index * 2], self.levels[index * 2 + 1]];
            (f32::from(levels[index]) - black) * range / (white - black).max(1.0)
        };
        let (luma, blue, red) = (part(0, 255.0), part(1, 127.0), part(2, 127.0));
        let colour =
            [luma + 1.402 * red, luma - 0.344_136 * blue - 0.714_136 * red, luma + 1.772 * blue];
        colour.map(|level| level.round() as u8)
    }
}
