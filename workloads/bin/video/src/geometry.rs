//! Geometry: the size of the new picture.

use crate::picture::{Picture, turned_size};
use crate::request::Size;
use film::part::Coding;
use std::borrow::Cow;

/// Steps from a decoded picture to an upright one with the new size. Pictures of one film can have
/// several sizes, and all get this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Size before the picture is turned, which is done last because then it has fewer samples.
    size: (u32, u32),
    orientation: u8,
}

impl Plan {
    pub fn new((width, height): (u32, u32), coding: &Coding, size: Size) -> Self {
        let orientation = coding.orientation;
        let aspect = f64::from(coding.pixel_aspect[0]) / f64::from(coding.pixel_aspect[1]);
        // A pixel becomes square by more samples, so that none is lost.
        let shown = (f64::from(width) * aspect.max(1.0), f64::from(height) / aspect.min(1.0));
        let is_sideways = turned_size((0, 1), orientation) != (0, 1);
        let upright = if is_sideways { (shown.1, shown.0) } else { shown };
        let scale = size.scale(upright).min(1.0);
        let size = match scale == 1.0 && aspect == 1.0 {
            // A column or row less is sharper than all of them resampled.
            true => (width.max(2) & !1, height.max(2) & !1),
            false => (even(shown.0 * scale), even(shown.1 * scale)),
        };
        Self { size, orientation }
    }

    /// Returns the size of the upright picture.
    pub fn upright_size(&self) -> (u32, u32) {
        turned_size(self.size, self.orientation)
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
            orientation => Cow::Owned(picture.into_owned().turned(orientation)),
        }
    }
}

/// Returns the nearest even number: the planes of colours have half the size.
fn even(side: f64) -> u32 {
    ((side / 2.0).round() as u32).max(1) * 2
}
