//! Geometry: which part of the upright picture an output shows, and with how many pixels.

use crate::failure::Failure;
use crate::request::{Fit, Output};
use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::{U8, U8x2, U8x3, U8x4, U16, U16x2, U16x3, U16x4};
use fast_image_resize::{PixelTrait, ResizeOptions, Resizer};
use image::{DynamicImage, ImageBuffer, Pixel};
use pictures::PIXELS_MAX;
use std::borrow::Cow;

/// More than rounding errors of a position, and less than any pixel shows.
const ROUNDING: f64 = 1e-6;

/// The part of the picture that an output shows, in pixels of the upright picture, and its size.
#[derive(Debug, PartialEq)]
pub struct Plan {
    picture: (u32, u32),
    left: f64,
    top: f64,
    width: f64,
    height: f64,
    pub to: (u32, u32),
}

impl Plan {
    /// Plans an output of a picture with this width and height.
    pub fn new(picture: (u32, u32), output: &Output) -> Result<Self, Failure> {
        let (mut left, mut top) = (0.0, 0.0);
        let (mut width, mut height) = (f64::from(picture.0), f64::from(picture.1));
        if let Some(crop) = output.crop {
            if crop.left + crop.width > picture.0 || crop.top + crop.height > picture.1 {
                return Err(Failure::Request(format!(
                    "the crop {}x{} at {},{} is not within the picture, which has {}x{} pixels",
                    crop.width, crop.height, crop.left, crop.top, picture.0, picture.1
                )));
            }
            (left, top) = (crop.left.into(), crop.top.into());
            (width, height) = (crop.width.into(), crop.height.into());
        }
        let across = output.width.map(|side| f64::from(side) / width);
        let down = output.height.map(|side| f64::from(side) / height);
        let (mut across, mut down) = match (across, down) {
            (None, None) => (1.0, 1.0),
            (Some(scale), None) | (None, Some(scale)) => (scale, scale),
            (Some(across), Some(down)) if output.fit == Fit::Inside => {
                (across.min(down), across.min(down))
            }
            (Some(across), Some(down)) => (across, down),
        };
        let scale = across.max(down);
        if scale > 1.0 && !output.enlarge {
            (across, down) = (across / scale, down / scale);
        }
        let to = (rounded(width * across), rounded(height * down));
        if u64::from(to.0) * u64::from(to.1) > PIXELS_MAX {
            return Err(Failure::Request(format!(
                "an output of {}x{} pixels is too large; at most {PIXELS_MAX} are written",
                to.0, to.1
            )));
        }
        // To cover the size, the longer side loses as much at both ends.
        let scale = across.max(down);
        let shown = (width * across / scale, height * down / scale);
        left += (width - shown.0) / 2.0;
        top += (height - shown.1) / 2.0;
        Ok(Self { picture, left, top, width: shown.0, height: shown.1, to })
    }

    /// Pixels of the output for each one of the picture, along a side.
    pub fn scale(&self) -> f64 {
        (f64::from(self.to.0) / self.width).max(f64::from(self.to.1) / self.height)
    }

    /// Makes the output's pixels. `pixels` may be a reduced form of the picture.
    pub fn resize<'a>(&self, pixels: &'a DynamicImage) -> Result<Cow<'a, DynamicImage>, Failure> {
        let size = (pixels.width(), pixels.height());
        if size == self.to && (self.width, self.height) == (size.0.into(), size.1.into()) {
            return Ok(Cow::Borrowed(pixels));
        }
        let across = f64::from(size.0) / f64::from(self.picture.0);
        let down = f64::from(size.1) / f64::from(self.picture.1);
        let (left, width) = within(self.left * across, self.width * across, size.0);
        let (top, height) = within(self.top * down, self.height * down, size.1);
        let options = ResizeOptions::new().crop(left, top, width, height);
        let resized = match pixels {
            DynamicImage::ImageLuma8(from) => resized::<_, U8>(from, self.to, &options),
            DynamicImage::ImageLumaA8(from) => resized::<_, U8x2>(from, self.to, &options),
            DynamicImage::ImageRgb8(from) => resized::<_, U8x3>(from, self.to, &options),
            DynamicImage::ImageRgba8(from) => resized::<_, U8x4>(from, self.to, &options),
            DynamicImage::ImageLuma16(from) => resized::<_, U16>(from, self.to, &options),
            DynamicImage::ImageLumaA16(from) => resized::<_, U16x2>(from, self.to, &options),
            DynamicImage::ImageRgb16(from) => resized::<_, U16x3>(from, self.to, &options),
            DynamicImage::ImageRgba16(from) => resized::<_, U16x4>(from, self.to, &options),
            _ => None,
        };
        resized.map(Cow::Owned).ok_or_else(|| {
            let (width, height) = self.to;
            Failure::Picture(format!("the picture cannot be resized to {width}x{height}"))
        })
    }
}

/// Returns the begin and the length of a part of a side. Rounding errors must not take the end
/// beyond the side, because the resizer would refuse it.
fn within(begin: f64, length: f64, side: u32) -> (f64, f64) {
    let side = f64::from(side);
    if begin + length <= side {
        return (begin, length);
    }
    (begin, side - begin - if begin > 0.0 { ROUNDING } else { 0.0 })
}

fn rounded(side: f64) -> u32 {
    side.round().max(1.0) as u32
}

/// Resamples by Lanczos with three lobes. Colours count as much as they are opaque.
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
    // SAFETY: a channel is a number without padding, and any bytes are one.
    let (bytes, new_bytes) = unsafe { (pixels.align_to().1, resized.align_to_mut().1) };
    let source = TypedImageRef::<P>::from_buffer(pixels.width(), pixels.height(), bytes).ok()?;
    let mut target = TypedImage::<P>::from_buffer(width, height, new_bytes).ok()?;
    Resizer::new().resize_typed(&source, &mut target, options).ok()?;
    Some(resized.into())
}
