//! The steps by which Transformers brings a picture to the size of a model: it resizes the picture
//! to whole pixels, and then cuts out its middle at whole pixels.

use fast_image_resize::{FilterType, ResizeAlg};
use image::RgbImage;

use crate::failure::Failure;
use crate::picture;

/// The size to which a picture is resized.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    /// That of the picture.
    Same,
    /// Width and height, also in other proportions.
    Exact(u32, u32),
    /// The length of its shorter side.
    Shorter(u32),
    /// The length of its shorter side, unless the longer one would exceed the second length.
    Within(u32, u32),
}

#[derive(Clone, Copy, Debug)]
pub struct Steps {
    pub target: Target,
    /// Width and height of the middle that stays.
    pub crop: Option<(u32, u32)>,
    pub filter: ResizeAlg,
}

/// Returns the filter with this number in Pillow.
pub fn filter(resample: u64) -> ResizeAlg {
    match resample {
        0 => ResizeAlg::Nearest,
        1 => ResizeAlg::Convolution(FilterType::Lanczos3),
        3 => ResizeAlg::Convolution(FilterType::CatmullRom),
        4 => ResizeAlg::Convolution(FilterType::Box),
        5 => ResizeAlg::Convolution(FilterType::Hamming),
        _ => ResizeAlg::Convolution(FilterType::Bilinear),
    }
}

impl Steps {
    /// Returns width and height of each result, unless they depend on the picture.
    pub fn size(&self) -> Option<(u32, u32)> {
        self.crop.or(match self.target {
            Target::Exact(width, height) => Some((width, height)),
            Target::Same | Target::Shorter(_) | Target::Within(..) => None,
        })
    }

    /// Returns the size to which a picture of this size is resized, before it is cropped.
    pub fn resized(&self, (width, height): (u32, u32)) -> (u32, u32) {
        let longer = |side: u32, long: u32, short: u32| {
            let length = u64::from(side) * u64::from(long) / u64::from(short.max(1));
            u32::try_from(length).unwrap_or(u32::MAX)
        };
        match self.target {
            Target::Same => (width, height),
            Target::Exact(width, height) => (width, height),
            Target::Shorter(side) if width <= height => (side, longer(side, height, width)),
            Target::Shorter(side) => (longer(side, width, height), side),
            Target::Within(side, most) => {
                let (short, long) = (width.min(height), width.max(height));
                let is_long =
                    u64::from(long) * u64::from(side) > u64::from(most) * u64::from(short);
                let side = f64::from(side);
                let exact = f64::from(most) * f64::from(short) / f64::from(long.max(1));
                let exact = if is_long { exact } else { side };
                // The shorter side is rounded, and the longer one cut off.
                let shorter = exact.round_ties_even() as u32;
                let longer = (exact * f64::from(long) / f64::from(short.max(1))) as u32;
                if width <= height { (shorter, longer) } else { (longer, shorter) }
            }
        }
    }

    /// Returns the part of a picture of this size that the result shows: left, top, width and height.
    pub fn shown(&self, size: (u32, u32)) -> [f64; 4] {
        let resized = self.resized(size);
        let crop = self.crop.unwrap_or(resized);
        let part = |side: u32, resized: u32, crop: u32| {
            let scale = f64::from(side) / f64::from(resized.max(1));
            let begin = match crop > resized {
                true => -f64::from((crop - resized).div_ceil(2)),
                false => f64::from((resized - crop) / 2),
            };
            (begin * scale, f64::from(crop) * scale)
        };
        let (left, width) = part(size.0, resized.0, crop.0);
        let (top, height) = part(size.1, resized.1, crop.1);
        [left, top, width, height]
    }

    /// Resizes and crops `pixels`, which may be a smaller copy of a picture of the size `of`. What
    /// a crop has beyond the picture is black.
    pub fn apply(&self, pixels: &RgbImage, of: (u32, u32)) -> Result<RgbImage, Failure> {
        let resized = self.resized(of);
        let crop = self.crop.unwrap_or(resized);
        let across = Side::new(pixels.width(), resized.0, crop.0);
        let down = Side::new(pixels.height(), resized.1, crop.1);
        // Only the middle is computed. Its pixels are those that the whole picture would have.
        let part = (across.begin, down.begin, across.length, down.length);
        let shown = picture::resized(pixels, part, (across.shown, down.shown), self.filter)?;
        if (across.shown, down.shown) == crop {
            return Ok(shown);
        }
        let mut whole = RgbImage::new(crop.0, crop.1);
        image::imageops::replace(&mut whole, &shown, across.border.into(), down.border.into());
        Ok(whole)
    }
}

/// What a crop shows along one side.
struct Side {
    /// Beginning and length of the part that is shown, in pixels of the source.
    begin: f64,
    length: f64,
    /// Length of the same part in the result, and what is black before it.
    shown: u32,
    border: u32,
}

impl Side {
    fn new(source: u32, resized: u32, crop: u32) -> Self {
        let scale = f64::from(source) / f64::from(resized.max(1));
        let shown = crop.min(resized.max(1));
        let begin = f64::from((resized.max(1) - shown) / 2) * scale;
        let length = (f64::from(shown) * scale).min(f64::from(source) - begin);
        Self { begin, length, shown, border: (crop - shown).div_ceil(2) }
    }
}
