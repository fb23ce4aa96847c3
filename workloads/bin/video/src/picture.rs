//! Decoded pictures in planar YCbCr with 8 bits per sample.

use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::U8;
use fast_image_resize::{FilterType, ResizeAlg, ResizeOptions, Resizer};

/// A picture with 4:2:0 chroma subsampling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Picture {
    pub width: u32,
    pub height: u32,
    /// Y, Cb and Cr, without row padding.
    pub planes: [Vec<u8>; 3],
}

/// Returns the width and the height of a plane.
pub fn plane_size((width, height): (u32, u32), plane: usize) -> (u32, u32) {
    match plane {
        0 => (width, height),
        _ => (width.div_ceil(2), height.div_ceil(2)),
    }
}

impl Picture {
    /// Copies a decoder's picture, resampling chroma planes of size `chroma` to 4:2:0. `row` takes
    /// the plane, its width and the index of a row.
    pub fn from_rows<'a>(
        (width, height): (u32, u32),
        chroma: (u32, u32),
        row: impl Fn(usize, u32, u32) -> &'a [u8],
    ) -> Self {
        let planes = std::array::from_fn(|plane| {
            let size = if plane == 0 { (width, height) } else { chroma };
            let mut samples = Vec::with_capacity(size.0 as usize * size.1 as usize);
            (0..size.1).for_each(|number| samples.extend_from_slice(row(plane, size.0, number)));
            let wanted = plane_size((width, height), plane);
            if size == wanted { samples } else { resized(&samples, size, wanted) }
        });
        Self { width, height, planes }
    }

    /// Returns whether each plane has the length that the size requires.
    pub fn is_complete(&self) -> bool {
        self.planes.iter().enumerate().all(|(plane, samples)| {
            let (width, height) = plane_size((self.width, self.height), plane);
            samples.len() == width as usize * height as usize
        })
    }

    pub fn resized(&self, (width, height): (u32, u32)) -> Self {
        let from = (self.width, self.height);
        let planes = std::array::from_fn(|plane| {
            let samples = &self.planes[plane];
            resized(samples, plane_size(from, plane), plane_size((width, height), plane))
        });
        Self { width, height, planes }
    }

    /// Applies an EXIF orientation.
    pub fn oriented(self, orientation: u8) -> Self {
        if !(2..=8).contains(&orientation) {
            return self;
        }
        let from = (self.width, self.height);
        let (width, height) = oriented_size(from, orientation);
        let planes = std::array::from_fn(|plane| {
            oriented(&self.planes[plane], plane_size(from, plane), orientation)
        });
        Self { width, height, planes }
    }
}

pub fn oriented_size((width, height): (u32, u32), orientation: u8) -> (u32, u32) {
    if orientation >= 5 { (height, width) } else { (width, height) }
}

/// Returns whether an orientation displays the stored columns from the right, and the rows from the
/// bottom: Exif 2.32, tag 274.
pub fn mirrored_axes(orientation: u8) -> (bool, bool) {
    (matches!(orientation, 2 | 3 | 7 | 8), matches!(orientation, 3 | 4 | 6 | 7))
}

fn oriented(samples: &[u8], size: (u32, u32), orientation: u8) -> Vec<u8> {
    let (stride, rows) = (size.0 as usize, size.1 as usize);
    let (is_from_right, is_from_bottom) = mirrored_axes(orientation);
    let column = |column: usize| if is_from_right { stride - 1 - column } else { column };
    let row = |row: usize| if is_from_bottom { rows - 1 - row } else { row };
    let mut oriented = Vec::with_capacity(samples.len());
    let (width, height) = oriented_size(size, orientation);
    for y in 0..height as usize {
        if orientation >= 5 {
            let column = column(y);
            oriented.extend((0..width as usize).map(|x| samples[row(x) * stride + column]));
        } else {
            let line = &samples[row(y) * stride..][..stride];
            match is_from_right {
                true => oriented.extend(line.iter().rev()),
                false => oriented.extend_from_slice(line),
            }
        }
    }
    oriented
}

/// Resamples a plane with a bicubic filter.
pub fn resized(samples: &[u8], from: (u32, u32), to: (u32, u32)) -> Vec<u8> {
    let options = ResizeOptions::new().resize_alg(ResizeAlg::Convolution(FilterType::CatmullRom));
    let mut resized = vec![0; to.0 as usize * to.1 as usize];
    let source = TypedImageRef::<U8>::from_buffer(from.0, from.1, samples);
    let target = TypedImage::<U8>::from_buffer(to.0, to.1, &mut resized);
    let (Ok(source), Ok(mut target)) = (source, target) else {
        unreachable!("a plane has a sample for each pixel");
    };
    let done = Resizer::new().resize_typed(&source, &mut target, &options);
    done.expect("there is no crop box");
    resized
}
