//! Crops and resizes the auto-oriented image.

use crate::request::{Fit, Output};
use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::{U8, U8x2, U8x3, U8x4, U16, U16x2, U16x3, U16x4};
use fast_image_resize::{PixelTrait, ResizeOptions, Resizer};
use image::{DynamicImage, ImageBuffer, Pixel};
use image_decode::PIXELS_MAX;
use runtime::Failure;
use std::borrow::Cow;

/// A margin, in pixels, that exceeds floating-point errors but is invisible.
const ROUNDING: f64 = 1e-6;

/// The source rectangle of an output, in pixels of the auto-oriented image, and the output's size.
#[derive(Debug, PartialEq)]
pub struct Plan {
    image: (u32, u32),
    left: f64,
    top: f64,
    width: f64,
    height: f64,
    pub size: (u32, u32),
}

impl Plan {
    /// Plans an output of an image with this width and height.
    pub fn new(image: (u32, u32), output: &Output) -> Result<Self, Failure> {
        let (mut left, mut top) = (0.0, 0.0);
        let (mut width, mut height) = (f64::from(image.0), f64::from(image.1));
        if let Some(crop) = output.crop {
            if crop.left + crop.width > image.0 || crop.top + crop.height > image.1 {
                return Err(Failure::Usage(format!(
                    "the crop {}x{} at {},{} is not within the image, which has {}x{} pixels",
                    crop.width, crop.height, crop.left, crop.top, image.0, image.1
                )));
            }
            (left, top) = (crop.left.into(), crop.top.into());
            (width, height) = (crop.width.into(), crop.height.into());
        }
        let scale_x = output.width.map(|pixels| f64::from(pixels) / width);
        let scale_y = output.height.map(|pixels| f64::from(pixels) / height);
        let (mut scale_x, mut scale_y) = match (scale_x, scale_y) {
            (None, None) => (1.0, 1.0),
            (Some(scale), None) | (None, Some(scale)) => (scale, scale),
            (Some(scale_x), Some(scale_y)) if output.fit == Fit::Inside => {
                (scale_x.min(scale_y), scale_x.min(scale_y))
            }
            (Some(scale_x), Some(scale_y)) => (scale_x, scale_y),
        };
        let scale = scale_x.max(scale_y);
        if scale > 1.0 && !output.enlarge {
            (scale_x, scale_y) = (scale_x / scale, scale_y / scale);
        }
        let size = (rounded(width * scale_x), rounded(height * scale_y));
        if u64::from(size.0) * u64::from(size.1) > PIXELS_MAX {
            return Err(Failure::Usage(format!(
                "an output of {}x{} pixels is too large; the limit is {PIXELS_MAX}",
                size.0, size.1
            )));
        }
        // For `fit=cover`, crop the excess equally at both ends.
        let scale = scale_x.max(scale_y);
        let shown = (width * scale_x / scale, height * scale_y / scale);
        left += (width - shown.0) / 2.0;
        top += (height - shown.1) / 2.0;
        Ok(Self { image, left, top, width: shown.0, height: shown.1, size })
    }

    /// Returns the scale factor from the image to the output.
    pub fn scale(&self) -> f64 {
        (f64::from(self.size.0) / self.width).max(f64::from(self.size.1) / self.height)
    }

    /// Returns the output's pixels. The decoder may already have downscaled `pixels`.
    pub fn resize<'a>(&self, pixels: &'a DynamicImage) -> Result<Cow<'a, DynamicImage>, Failure> {
        let size = (pixels.width(), pixels.height());
        if size == self.size && (self.width, self.height) == (size.0.into(), size.1.into()) {
            return Ok(Cow::Borrowed(pixels));
        }
        let scale_x = f64::from(size.0) / f64::from(self.image.0);
        let scale_y = f64::from(size.1) / f64::from(self.image.1);
        let (left, width) = clamped(self.left * scale_x, self.width * scale_x, size.0);
        let (top, height) = clamped(self.top * scale_y, self.height * scale_y, size.1);
        let options = ResizeOptions::new().crop(left, top, width, height);
        let resized = match pixels {
            DynamicImage::ImageLuma8(from) => resized::<_, U8>(from, self.size, &options),
            DynamicImage::ImageLumaA8(from) => resized::<_, U8x2>(from, self.size, &options),
            DynamicImage::ImageRgb8(from) => resized::<_, U8x3>(from, self.size, &options),
            DynamicImage::ImageRgba8(from) => resized::<_, U8x4>(from, self.size, &options),
            DynamicImage::ImageLuma16(from) => resized::<_, U16>(from, self.size, &options),
            DynamicImage::ImageLumaA16(from) => resized::<_, U16x2>(from, self.size, &options),
            DynamicImage::ImageRgb16(from) => resized::<_, U16x3>(from, self.size, &options),
            DynamicImage::ImageRgba16(from) => resized::<_, U16x4>(from, self.size, &options),
            _ => None,
        };
        resized.map(Cow::Owned).ok_or_else(|| {
            let (width, height) = self.size;
            Failure::Input(format!("cannot resize the image to {width}x{height}"))
        })
    }
}

/// Clamps a start and a length to a dimension. The resizer rejects a rectangle that exceeds the
/// image, even by a rounding error.
fn clamped(start: f64, length: f64, pixels: u32) -> (f64, f64) {
    let pixels = f64::from(pixels);
    if start + length <= pixels {
        return (start, length);
    }
    (start, pixels - start - if start > 0.0 { ROUNDING } else { 0.0 })
}

fn rounded(pixels: f64) -> u32 {
    pixels.round().max(1.0) as u32
}

/// Resamples with Lanczos3, weighting colors by their alpha.
fn resized<C, P>(
    pixels: &ImageBuffer<C, Vec<C::Subpixel>>,
    (width, height): (u32, u32),
    options: &ResizeOptions,
) -> Option<DynamicImage>
where
    C: Pixel,
    P: PixelTrait,
    DynamicImage: From<ImageBuffer<C, Vec<C::Subpixel>>>,
{
    let mut resized = ImageBuffer::new(width, height);
    // SAFETY: samples are integers, which have no padding and no invalid values.
    let (bytes, new_bytes) = unsafe { (pixels.align_to().1, resized.align_to_mut().1) };
    let source = TypedImageRef::<P>::from_buffer(pixels.width(), pixels.height(), bytes).ok()?;
    let mut target = TypedImage::<P>::from_buffer(width, height, new_bytes).ok()?;
    Resizer::new().resize_typed(&source, &mut target, options).ok()?;
    Some(resized.into())
}
