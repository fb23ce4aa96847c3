//! Scaling and auto-orientation of pictures.

use crate::picture::{Picture, oriented_size};
use crate::request::Size;
use container::segment::CodecParams;
use std::borrow::Cow;

/// Scales and orients decoded pictures. A video may change its resolution, but its output does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transform {
    /// Size before orientation, which comes last so that it moves fewer samples.
    size: (u32, u32),
    orientation: u8,
}

impl Transform {
    pub fn new((width, height): (u32, u32), params: &CodecParams, size: Size) -> Self {
        let orientation = params.orientation;
        let aspect = f64::from(params.pixel_aspect[0]) / f64::from(params.pixel_aspect[1]);
        // Non-square pixels are stretched, never squeezed, so that no detail is lost.
        let display = (f64::from(width) * aspect.max(1.0), f64::from(height) / aspect.min(1.0));
        let is_sideways = oriented_size((0, 1), orientation) != (0, 1);
        let oriented = if is_sideways { (display.1, display.0) } else { display };
        let scale = size.scale(oriented).min(1.0);
        let size = match scale == 1.0 && aspect == 1.0 {
            // Cropping an odd row or column is sharper than resampling.
            true => (width.max(2) & !1, height.max(2) & !1),
            false => (even(display.0 * scale), even(display.1 * scale)),
        };
        Self { size, orientation }
    }

    /// Returns the size after orientation.
    pub fn output_size(&self) -> (u32, u32) {
        oriented_size(self.size, self.orientation)
    }

    pub fn apply<'a>(&self, picture: &'a Picture) -> Cow<'a, Picture> {
        let size = (picture.width, picture.height);
        let is_cropped = (size.0 & !1, size.1 & !1) == self.size;
        let picture = match () {
            () if size == self.size => Cow::Borrowed(picture),
            () if is_cropped => Cow::Owned(picture.cropped(self.size)),
            () => Cow::Owned(picture.resized(self.size)),
        };
        match self.orientation {
            0 | 1 => picture,
            orientation => Cow::Owned(picture.into_owned().oriented(orientation)),
        }
    }
}

/// Rounds to the nearest even number, as 4:2:0 chroma subsampling requires.
fn even(side: f64) -> u32 {
    ((side / 2.0).round() as u32).max(1) * 2
}
