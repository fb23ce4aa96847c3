//! Cropping, scaling and auto-orientation of pictures.

use crate::picture::{Picture, mirrored_axes, oriented_size, plane_size};
use container::segment::CodecParams;
use request::video::{Crop, Output};
use runtime::Failure;
use std::borrow::Cow;

/// Crops, scales and orients decoded pictures. A video may change its resolution, but its output
/// does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transform {
    /// The part that is kept, before orientation, and the size of the picture that it refers to.
    crop: Option<(Crop, (u32, u32))>,
    /// Size before orientation, which comes last so that it moves fewer samples.
    size: (u32, u32),
    orientation: u8,
}

impl Transform {
    pub fn new(whole: (u32, u32), params: &CodecParams, output: &Output) -> Result<Self, Failure> {
        let orientation = params.orientation;
        let crop = output.crop.map(|crop| stored(crop, whole, orientation)).transpose()?;
        let (width, height) = crop.map_or(whole, |crop| (crop.width, crop.height));
        let aspect = f64::from(params.pixel_aspect[0]) / f64::from(params.pixel_aspect[1]);
        // Non-square pixels are stretched, never squeezed, so that no detail is lost.
        let display = (f64::from(width) * aspect.max(1.0), f64::from(height) / aspect.min(1.0));
        let is_sideways = oriented_size((0, 1), orientation) != (0, 1);
        let oriented = if is_sideways { (display.1, display.0) } else { display };
        let scale = output.size.scale(oriented).min(1.0);
        let size = match scale == 1.0 && aspect == 1.0 {
            // Cropping an odd row or column is sharper than resampling.
            true => (width.max(2) & !1, height.max(2) & !1),
            false => (even(display.0 * scale), even(display.1 * scale)),
        };
        Ok(Self { crop: crop.map(|crop| (crop, whole)), size, orientation })
    }

    /// Returns the size after orientation.
    pub fn output_size(&self) -> (u32, u32) {
        oriented_size(self.size, self.orientation)
    }

    pub fn apply<'a>(&self, picture: &'a Picture) -> Cow<'a, Picture> {
        let picture = match self.crop {
            None => Cow::Borrowed(picture),
            Some((crop, whole)) if whole == (picture.width, picture.height) => {
                Cow::Owned(part(picture, crop))
            }
            Some((crop, whole)) => Cow::Owned(part(&picture.resized(whole), crop)),
        };
        let size = (picture.width, picture.height);
        let (width, height) = self.size;
        let is_cropped = (size.0 & !1, size.1 & !1) == self.size;
        let picture = match () {
            () if size == self.size => picture,
            () if is_cropped => Cow::Owned(part(&picture, Crop { left: 0, top: 0, width, height })),
            () => Cow::Owned(picture.resized(self.size)),
        };
        match self.orientation {
            0 | 1 => picture,
            orientation => Cow::Owned(picture.into_owned().oriented(orientation)),
        }
    }
}

/// Maps a rectangle of the auto-oriented picture to the stored one, whose size is `whole`.
fn stored(crop: Crop, whole: (u32, u32), orientation: u8) -> Result<Crop, Failure> {
    let shown = oriented_size(whole, orientation);
    if crop.left + crop.width > shown.0 || crop.top + crop.height > shown.1 {
        return Err(Failure::Usage(format!(
            "the crop reaches outside the video, which has {}x{} pixels; write a smaller one",
            shown.0, shown.1
        )));
    }
    let (left, top) = oriented_size((crop.left, crop.top), orientation);
    let (width, height) = oriented_size((crop.width, crop.height), orientation);
    let (is_from_right, is_from_bottom) = mirrored_axes(orientation);
    let left = if is_from_right { whole.0 - left - width } else { left };
    let top = if is_from_bottom { whole.1 - top - height } else { top };
    Ok(Crop { left, top, width, height })
}

/// Copies a rectangle of a picture.
pub fn part(picture: &Picture, crop: Crop) -> Picture {
    let size = (crop.width, crop.height);
    Picture::from_rows(size, plane_size(size, 1), |plane, width, row| {
        let stride = plane_size((picture.width, picture.height), plane).0 as usize;
        let shift = u32::from(plane > 0);
        let start = ((crop.top >> shift) + row) as usize * stride + (crop.left >> shift) as usize;
        &picture.planes[plane][start..][..width as usize]
    })
}

/// Rounds to the nearest even number, as 4:2:0 chroma subsampling requires.
pub fn even(side: f64) -> u32 {
    ((side / 2.0).round() as u32).max(1) * 2
}
