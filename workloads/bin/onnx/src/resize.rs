//! Resizing as in Transformers: a resize to whole pixels, and then a center crop.

use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::U8x3;
use fast_image_resize::{FilterType, ResizeAlg, ResizeOptions, Resizer};
use image::RgbImage;
use runtime::Failure;

/// The size to which an image is resized.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    /// The original size.
    Same,
    /// Width and height, regardless of the aspect ratio.
    Exact(u32, u32),
    /// The length of the shortest edge.
    Shorter(u32),
    /// The length of the shortest edge, and a limit for the longest edge.
    Within(u32, u32),
}

#[derive(Clone, Copy, Debug)]
pub struct ResizeSteps {
    pub target: Target,
    /// Width and height of the center crop.
    pub crop: Option<(u32, u32)>,
    pub filter: ResizeAlg,
}

/// Resamples a region of an image, given by left, top, width and height.
pub fn resample(
    pixels: &RgbImage,
    (left, top, width, height): (f64, f64, f64, f64),
    to: (u32, u32),
    filter: ResizeAlg,
) -> Result<RgbImage, Failure> {
    let options = ResizeOptions::new().resize_alg(filter).crop(left, top, width, height);
    let mut bytes = vec![0; to.0 as usize * to.1 as usize * 3];
    let source =
        TypedImageRef::<U8x3>::from_buffer(pixels.width(), pixels.height(), pixels.as_raw());
    let is_resized = source.is_ok_and(|source| {
        TypedImage::<U8x3>::from_buffer(to.0, to.1, &mut bytes).is_ok_and(|mut target| {
            Resizer::new().resize_typed(&source, &mut target, &options).is_ok()
        })
    });
    let resized = RgbImage::from_raw(to.0, to.1, bytes).filter(|_| is_resized);
    resized.ok_or_else(|| Failure::Input(format!("cannot resize the image to {}x{}", to.0, to.1)))
}

/// Returns the filter for one of Pillow's resampling constants.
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

impl ResizeSteps {
    /// Returns the output size, if it does not depend on the image.
    pub fn size(&self) -> Option<(u32, u32)> {
        self.crop.or(match self.target {
            Target::Exact(width, height) => Some((width, height)),
            Target::Same | Target::Shorter(_) | Target::Within(..) => None,
        })
    }

    /// Returns the size of an image after resizing and before cropping.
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
            Target::Within(side, max) => {
                let (short, long) = (width.min(height), width.max(height));
                let is_long = u64::from(long) * u64::from(side) > u64::from(max) * u64::from(short);
                let side = f64::from(side);
                let exact = f64::from(max) * f64::from(short) / f64::from(long.max(1));
                let exact = if is_long { exact } else { side };
                // Transformers rounds the shortest edge, and truncates the longest.
                let shorter = exact.round_ties_even() as u32;
                let longer = (exact * f64::from(long) / f64::from(short.max(1))) as u32;
                if width <= height { (shorter, longer) } else { (longer, shorter) }
            }
        }
    }

    /// Returns the region of an image that the output shows: left, top, width and height.
    pub fn shown(&self, size: (u32, u32)) -> [f64; 4] {
        let resized = self.resized(size);
        let crop = self.crop.unwrap_or(resized);
        let region = |side: u32, resized: u32, crop: u32| {
            let scale = f64::from(side) / f64::from(resized.max(1));
            let start = match crop > resized {
                true => -f64::from((crop - resized).div_ceil(2)),
                false => f64::from((resized - crop) / 2),
            };
            (start * scale, f64::from(crop) * scale)
        };
        let (left, width) = region(size.0, resized.0, crop.0);
        let (top, height) = region(size.1, resized.1, crop.1);
        [left, top, width, height]
    }

    /// Resizes and crops `pixels`, which may be a reduced copy of an image of the size `original`.
    /// A crop that exceeds the image is padded with black.
    pub fn apply(&self, pixels: &RgbImage, original: (u32, u32)) -> Result<RgbImage, Failure> {
        let resized = self.resized(original);
        let crop = self.crop.unwrap_or(resized);
        let x = AxisCrop::new(pixels.width(), resized.0, crop.0);
        let y = AxisCrop::new(pixels.height(), resized.1, crop.1);
        // Only the cropped region is resampled, which gives the same pixels.
        let region = (x.start, y.start, x.length, y.length);
        let shown = resample(pixels, region, (x.shown, y.shown), self.filter)?;
        if (x.shown, y.shown) == crop {
            return Ok(shown);
        }
        let mut canvas = RgbImage::new(crop.0, crop.1);
        image::imageops::replace(&mut canvas, &shown, x.border.into(), y.border.into());
        Ok(canvas)
    }
}

/// A center crop along one axis.
struct AxisCrop {
    /// Start and length of the region, in source pixels.
    start: f64,
    length: f64,
    /// Length of the region in the output, and the padding before it.
    shown: u32,
    border: u32,
}

impl AxisCrop {
    fn new(source: u32, resized: u32, crop: u32) -> Self {
        let scale = f64::from(source) / f64::from(resized.max(1));
        let shown = crop.min(resized.max(1));
        let start = f64::from((resized.max(1) - shown) / 2) * scale;
        let length = (f64::from(shown) * scale).min(f64::from(source) - start);
        Self { start, length, shown, border: (crop - shown).div_ceil(2) }
    }
}
