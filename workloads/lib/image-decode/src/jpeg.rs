//! Decodes JPEG, at 1/2, 1/4 or 1/8 scale if the outputs are that small.
//!
//! DCT scaling saves most of the work: a block of 64 pixels becomes 16, 4 or 1, and all later steps
//! have fewer pixels.

pub mod segments;
mod truncated;

use crate::resolution::Resolution;
use crate::{color, error};
use image::{DynamicImage, GrayImage, ImageBuffer, Luma, RgbImage};
use jpeg_decoder::{Decoder, Error, ImageInfo, PixelFormat};
use moxcms::ColorProfile;
use runtime::Failure;
use std::io::ErrorKind;

pub const MAGIC: &[u8] = &[0xff, 0xd8, 0xff];

/// Minimum ratio of the decoded size to the output size. DCT scaling does not filter across blocks,
/// so the resize needs some extra pixels.
const OVERSAMPLING: f64 = 1.2;

/// Smaller images are decoded at full size: scaling would gain little, and has rounding errors.
const DIMENSION_MIN: u16 = 64;

const APP0: u8 = 0xe0;
const HUFFMAN_TABLES: u8 = 0xc4;

pub struct Jpeg<'a> {
    input: &'a [u8],
    decoder: Decoder<&'a [u8]>,
    info: ImageInfo,
}

/// Samples as the decoder returns them, and their format.
struct Samples {
    bytes: Vec<u8>,
    info: ImageInfo,
}

impl<'a> Jpeg<'a> {
    /// Reads up to the frame header, which follows the EXIF data and the ICC profile.
    pub fn open(input: &'a [u8]) -> Result<Self, Failure> {
        let mut decoder = Decoder::new(input);
        decoder.read_info().map_err(failure)?;
        let info = decoder.info().ok_or_else(|| corrupt("it has no frame"))?;
        Ok(Self { input, decoder, info })
    }

    pub fn size(&self) -> (u32, u32) {
        (self.info.width.into(), self.info.height.into())
    }

    pub fn exif(&self) -> Option<Vec<u8>> {
        self.decoder.exif_data().map(<[u8]>::to_vec)
    }

    pub fn profile(&self) -> Option<ColorProfile> {
        color::profile(self.decoder.icc_profile())
    }

    /// Returns the resolution in the JFIF segment.
    pub fn resolution(&self) -> Option<Resolution> {
        // JFIF is among the first segments. Stopping early avoids searching a scan for its end.
        let mut first = segments::segments(self.input).take(3);
        let first = first.find(|segment| segment.marker == APP0);
        let [unit, x1, x2, y1, y2] = *first?.body.strip_prefix(b"JFIF\0")?.get(2..7)? else {
            return None;
        };
        let inches = match unit {
            1 => 1.0,
            2 => 1.0 / 2.54,
            _ => return None,
        };
        let dots = |high, low| f64::from(u16::from_be_bytes([high, low])) / inches;
        Resolution::new(dots(x1, x2), dots(y1, y2))
    }

    /// Decodes the pixels at no less than `scale`. Consumes the profile of a CMYK image, because
    /// the result is sRGB. A slightly truncated file is decoded with a note.
    pub fn decode(
        self,
        scale: f64,
        profile: &mut Option<ColorProfile>,
        notes: &mut Vec<String>,
    ) -> Result<DynamicImage, Failure> {
        let read_scaled = |jpeg: &[u8]| read(Decoder::new(jpeg), scale);
        let with_tables = with_default_tables(self.input);
        let first = match &with_tables {
            Some(jpeg) => read_scaled(jpeg),
            None => read(self.decoder, scale),
        };
        let samples = match first {
            Ok(samples) => samples,
            Err(error) => {
                let jpeg = with_tables.as_deref().unwrap_or(self.input);
                let (samples, note) = truncated::read(jpeg, &self.info, read_scaled)
                    .unwrap_or_else(|| Err(failure(error)))?;
                notes.push(note);
                samples
            }
        };
        let Samples { bytes, info } = samples;
        let (width, height) = (info.width.into(), info.height.into());
        let pixels = match info.pixel_format {
            PixelFormat::L8 => GrayImage::from_raw(width, height, bytes).map(DynamicImage::from),
            PixelFormat::L16 => {
                let wide = bytes.chunks_exact(2).map(|pair| u16::from_ne_bytes([pair[0], pair[1]]));
                ImageBuffer::<Luma<u16>, _>::from_raw(width, height, wide.collect())
                    .map(DynamicImage::from)
            }
            PixelFormat::RGB24 => RgbImage::from_raw(width, height, bytes).map(DynamicImage::from),
            PixelFormat::CMYK32 => {
                let colors = color::from_cmyk(&bytes, profile.take().as_ref());
                RgbImage::from_raw(width, height, colors).map(DynamicImage::from)
            }
        };
        pixels.ok_or_else(|| corrupt("it has too few pixels"))
    }
}

/// IP cameras may omit the Huffman tables, as Motion JPEG does. Given Motion JPEG's `AVI1` segment,
/// the decoder uses the default tables.
fn with_default_tables(jpeg: &[u8]) -> Option<Vec<u8>> {
    const AVI1: &[u8] = b"\xff\xe0\x00\x10AVI1\0\0\0\0\0\0\0\0\0\0";
    let has_tables = segments::segments(jpeg).any(|segment| segment.marker == HUFFMAN_TABLES);
    (!has_tables).then(|| [&jpeg[..2], AVI1, &jpeg[2..]].concat())
}

fn read(mut decoder: Decoder<&[u8]>, scale: f64) -> Result<Samples, Error> {
    decoder.read_info()?;
    if let Some(ImageInfo { width, height, .. }) = decoder.info() {
        let divisor =
            [8, 4, 2].into_iter().find(|divisor| scale * f64::from(*divisor) * OVERSAMPLING <= 1.0);
        if let Some(divisor) = divisor.filter(|_| width.min(height) >= DIMENSION_MIN) {
            decoder.scale(width.div_ceil(divisor), height.div_ceil(divisor))?;
        }
    }
    let bytes = decoder.decode()?;
    let info = decoder.info().ok_or_else(|| Error::Format("it has no frame".into()))?;
    Ok(Samples { bytes, info })
}

fn corrupt(reason: &str) -> Failure {
    error::corrupt("JPEG", reason)
}

pub fn failure(error: Error) -> Failure {
    match error {
        Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof => error::truncated("JPEG"),
        Error::Unsupported(feature) => error::unsupported("JPEG", format!("{feature:?}")),
        Error::Format(reason) => corrupt(&reason),
        error => corrupt(&error.to_string()),
    }
}
