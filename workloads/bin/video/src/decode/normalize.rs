//! Converts all pictures of a video to 8-bit 4:2:0 SDR, in the format of the first.

use super::raw::{Planes, RawPicture};
use crate::color::{self, Matrix};
use crate::geometry::{even, part};
use crate::picture::{Picture, plane_size, resized};
use crate::tone_map::{self, ToneMap};
use container::segment::ColorInfo;
use container::source::Source;
use request::video::Crop;

/// A picture whose aspect ratio is this close to the video's is stretched instead of letterboxed.
const STRETCH_MAX: f64 = 1.03;

#[derive(Clone, Copy)]
pub struct Format {
    pub size: (u32, u32),
    pub pixel_aspect: [u32; 2],
    pub color: ColorInfo,
}

pub struct Normalizer {
    /// The container's values.
    crop: ffmpeg::Crop,
    pixel_aspect: Option<[u32; 2]>,
    color: ColorInfo,
    /// The coded size of the first picture, which decides an unspecified matrix.
    first_size: Option<(u32, u32)>,
    format: Option<Format>,
    tone_map: Option<(ColorInfo, ToneMap)>,
}

impl Normalizer {
    pub fn new(source: &Source, color: ColorInfo) -> Self {
        let Source { crop, pixel_aspect, .. } = *source;
        Self { crop, pixel_aspect, color, first_size: None, format: None, tone_map: None }
    }

    /// Returns the format of all pictures, once there is one.
    pub fn format(&self) -> Option<Format> {
        self.format
    }

    pub fn apply(&mut self, raw: RawPicture) -> Picture {
        let pixel_aspect = self.pixel_aspect.or(raw.pixel_aspect).unwrap_or([1, 1]);
        let (picture, color) = self.sdr_picture(raw);
        let mut picture = self.cropped(picture);
        let size = (picture.width, picture.height);
        let format = *self.format.get_or_insert(Format { size, pixel_aspect, color });
        let (from, to) = (Matrix::of(color), Matrix::of(format.color));
        if from != to {
            let chroma = plane_size(size, 1);
            let planes = with_chroma(picture.planes, chroma, size);
            picture = subsampled(size, size, mapped(planes, |pixel| to.encode(from.decode(pixel))));
        }
        if (size, pixel_aspect) != (format.size, format.pixel_aspect) {
            picture = letterboxed(&picture, pixel_aspect, format);
        }
        picture
    }

    fn sdr_picture(&mut self, raw: RawPicture) -> (Picture, ColorInfo) {
        let RawPicture { size, chroma, mut planes, .. } = raw;
        let mut color = color::resolve(self.color, raw.color, *self.first_size.get_or_insert(size));
        if raw.is_rgb {
            color.is_full_range = Some(false);
            let matrix = Matrix::of(color);
            let encode = |pixel: [u8; 3]| matrix.encode(pixel.map(|it| f32::from(it) / 255.0));
            planes = Planes::Narrow(mapped(planes.narrow(), encode));
        }
        if !tone_map::is_hdr(color) {
            return (subsampled(size, chroma, planes.narrow()), color);
        }
        self.tone_map.take_if(|(known, _)| *known != color);
        let (_, map) = self.tone_map.get_or_insert_with(|| (color, ToneMap::new(color)));
        let picture = match planes {
            Planes::Narrow(planes) => map.apply(size, &subsampled(size, chroma, planes).planes, 8),
            Planes::Wide([luma, cb, cr], bits) => {
                let [cb, cr] = [cb, cr].map(|samples| decimated(samples, chroma, size));
                map.apply(size, &[luma, cb, cr], bits)
            }
        };
        (picture, tone_map::SDR)
    }

    fn cropped(&self, picture: Picture) -> Picture {
        let ffmpeg::Crop { top, bottom, left, right } = self.crop;
        let width = picture.width.saturating_sub(left).saturating_sub(right);
        let height = picture.height.saturating_sub(top).saturating_sub(bottom);
        if width == 0 || height == 0 || (width, height) == (picture.width, picture.height) {
            return picture;
        }
        part(&picture, Crop { left, top, width, height })
    }
}

/// Resamples the second and third plane.
fn with_chroma(planes: [Vec<u8>; 3], from: (u32, u32), to: (u32, u32)) -> [Vec<u8>; 3] {
    let [luma, cb, cr] = planes;
    if from == to { [luma, cb, cr] } else { [luma, resized(&cb, from, to), resized(&cr, from, to)] }
}

fn subsampled(size: (u32, u32), chroma: (u32, u32), planes: [Vec<u8>; 3]) -> Picture {
    Picture {
        width: size.0,
        height: size.1,
        planes: with_chroma(planes, chroma, plane_size(size, 1)),
    }
}

/// Reduces a chroma plane of a picture of `size` to 4:2:0, by taking the nearest samples.
fn decimated(samples: Vec<u16>, chroma: (u32, u32), size: (u32, u32)) -> Vec<u16> {
    let to = plane_size(size, 1);
    if chroma == to {
        return samples;
    }
    let sample = |x, y| samples[(y * chroma.1 / to.1 * chroma.0 + x * chroma.0 / to.0) as usize];
    (0..to.1).flat_map(|y| (0..to.0).map(move |x| sample(x, y))).collect()
}

/// Maps each pixel of planes that have one size.
fn mapped(mut planes: [Vec<u8>; 3], map: impl Fn([u8; 3]) -> [u8; 3]) -> [Vec<u8>; 3] {
    let [first, second, third] = &mut planes;
    for ((first, second), third) in first.iter_mut().zip(second).zip(third) {
        [*first, *second, *third] = map([*first, *second, *third]);
    }
    planes
}

/// Scales a picture to fit the format, between black bars.
fn letterboxed(picture: &Picture, pixel_aspect: [u32; 2], format: Format) -> Picture {
    let aspect = |(width, height): (u32, u32), [wide, high]: [u32; 2]| {
        f64::from(width) * f64::from(wide) / (f64::from(height) * f64::from(high))
    };
    let (width, height) = format.size;
    let wider = aspect((picture.width, picture.height), pixel_aspect)
        / aspect(format.size, format.pixel_aspect);
    let inner = match wider {
        STRETCH_MAX.. => (width, even(f64::from(height) / wider).min(height)),
        _ if wider * STRETCH_MAX < 1.0 => (even(f64::from(width) * wider).min(width), height),
        _ => return picture.resized(format.size),
    };
    let (scaled, black) = (picture.resized(inner), Matrix::of(format.color).encode([0.0; 3]));
    let planes = std::array::from_fn(|plane| {
        let (outer, inner_size) = (plane_size(format.size, plane), plane_size(inner, plane));
        let (left, top) =
            plane_size(((width - inner.0) / 4 * 2, (height - inner.1) / 4 * 2), plane);
        let mut samples = vec![black[plane]; outer.0 as usize * outer.1 as usize];
        let rows = samples.chunks_exact_mut(outer.0 as usize).skip(top as usize);
        for (row, source) in rows.zip(scaled.planes[plane].chunks_exact(inner_size.0 as usize)) {
            row[left as usize..][..source.len()].copy_from_slice(source);
        }
        samples
    });
    Picture { width, height, planes }
}
