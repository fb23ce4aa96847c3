//! YCbCr without JPEG compression (TIFF 6.0, section 21).

use super::{Page, unsupported};
use crate::tags;
use runtime::Failure;

/// The pixels that share a chroma sample, and the reference values for black and white.
pub struct Subsampling {
    horizontal: usize,
    vertical: usize,
    reference: [f32; 6],
}

impl Subsampling {
    pub fn new(page: &Page) -> Result<Self, Failure> {
        let factors = page.container.numbers(page.directory, tags::SUBSAMPLING);
        let (horizontal, vertical) = match factors[..] {
            [horizontal @ (1 | 2 | 4), vertical @ (1 | 2 | 4)] => {
                (horizontal as usize, vertical as usize)
            }
            _ => (2, 2),
        };
        let is_predicted = page.container.number(page.directory, tags::PREDICTOR) == Some(2);
        if page.bits != 8 || page.samples != 3 || page.is_planar || is_predicted {
            return Err(unsupported("this YCbCr layout"));
        }
        let reference = page.container.rationals(page.directory, tags::REFERENCE_BLACK_WHITE);
        let reference = reference.try_into().unwrap_or([0.0, 255.0, 128.0, 255.0, 128.0, 255.0]);
        Ok(Self { horizontal, vertical, reference })
    }

    fn unit_bytes(&self) -> usize {
        self.horizontal * self.vertical + 2
    }

    /// Returns how many bytes a strip or tile has.
    pub fn bytes(&self, width: usize, height: usize) -> usize {
        width.div_ceil(self.horizontal) * height.div_ceil(self.vertical) * self.unit_bytes()
    }

    /// Returns red, green and blue of each pixel.
    pub fn to_rgb(&self, units: &[u8], width: usize, height: usize) -> Vec<u8> {
        let mut colors = vec![0; width * height * 3];
        let units_per_row = width.div_ceil(self.horizontal);
        for (index, unit) in units.chunks_exact(self.unit_bytes()).enumerate() {
            let (left, top) =
                (index % units_per_row * self.horizontal, index / units_per_row * self.vertical);
            let (luma, chroma) = unit.split_at(self.horizontal * self.vertical);
            for (at, luma) in luma.iter().enumerate() {
                let (x, y) = (left + at % self.horizontal, top + at / self.horizontal);
                if x < width && y < height {
                    let color = self.pixel_to_rgb([*luma, chroma[0], chroma[1]]);
                    colors[(y * width + x) * 3..][..3].copy_from_slice(&color);
                }
            }
        }
        colors
    }

    /// Converts with ITU-R BT.601.
    fn pixel_to_rgb(&self, samples: [u8; 3]) -> [u8; 3] {
        let scaled = |index: usize, range: f32| {
            let [black, white] = [self.reference[index * 2], self.reference[index * 2 + 1]];
            (f32::from(samples[index]) - black) * range / (white - black).max(1.0)
        };
        let (luma, blue, red) = (scaled(0, 255.0), scaled(1, 127.0), scaled(2, 127.0));
        let color =
            [luma + 1.402 * red, luma - 0.344_136 * blue - 0.714_136 * red, luma + 1.772 * blue];
        color.map(|value| value.round() as u8)
    }
}
