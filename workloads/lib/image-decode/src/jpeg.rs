//! Reads JPEG, at a half, a quarter or an eighth of its size if the outputs are that small.
//!
//! That saves most of the work: a block of 64 pixels becomes 16, 4 or 1, and all later steps have
//! fewer pixels.

mod cut_short;
pub mod segments;

use crate::colour;
use crate::resolution::Resolution;
use crate::unreadable::Unreadable;
use image::{DynamicImage, GrayImage, ImageBuffer, Luma, RgbImage};
use jpeg_decoder::{Decoder, Error, ImageInfo, PixelFormat};
use moxcms::ColorProfile;
use std::io::ErrorKind;

pub const MAGIC: &[u8] = &[0xff, 0xd8, 0xff];

/// The reduced picture has at least this many pixels a side for each one of the output. A reduced
/// block has no detail of its neighbours, so the last step needs some pixels more than it writes.
const SPARE: f64 = 1.2;

/// Narrower pictures are read at full size: little is gained, and an eighth has rounding errors.
const SIDE_MIN: u16 = 64;

const APPLICATION_0: u8 = 0xe0;
const TABLES_OF_CODES: u8 = 0xc4;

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
    /// Reads up to the header of the frame. EXIF data and profile stand before it.
    pub fn open(input: &'a [u8]) -> Result<Self, Unreadable> {
        let mut decoder = Decoder::new(input);
        decoder.read_info().map_err(explained)?;
        let info = decoder.info().ok_or_else(|| damaged("it has no frame"))?;
        Ok(Self { input, decoder, info })
    }

    pub fn size(&self) -> (u32, u32) {
        (self.info.width.into(), self.info.height.into())
    }

    pub fn exif(&self) -> Option<Vec<u8>> {
        self.decoder.exif_data().map(<[u8]>::to_vec)
    }

    pub fn profile(&self) -> Option<ColorProfile> {
        colour::profile(self.decoder.icc_profile())
    }

    /// Returns the resolution in the segment of JFIF.
    pub fn resolution(&self) -> Option<Resolution> {
        // It is one of the first. A segment with pixels would have to be searched for its end.
        let mut first = segments::segments(self.input).take(3);
        let first = first.find(|segment| segment.marker == APPLICATION_0);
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

    /// Reads the pixels with at least `scale` of each side. Takes the profile if it is for inks,
    /// because the result has none. A file without its end is read as far as that makes sense, and
    /// then there is a note.
    pub fn decode(
        self,
        scale: f64,
        profile: &mut Option<ColorProfile>,
        notes: &mut Vec<String>,
    ) -> Result<DynamicImage, Unreadable> {
        let again = |jpeg: &[u8]| read(Decoder::new(jpeg), scale);
        let with_tables = with_usual_tables(self.input);
        let first = match &with_tables {
            Some(jpeg) => again(jpeg),
            None => read(self.decoder, scale),
        };
        let samples = match first {
            Ok(samples) => samples,
            Err(error) => {
                let jpeg = with_tables.as_deref().unwrap_or(self.input);
                let (samples, note) = cut_short::read(jpeg, &self.info, again)
                    .unwrap_or_else(|| Err(explained(error)))?;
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
                let colours = colour::from_inks(&bytes, profile.take().as_ref());
                RgbImage::from_raw(width, height, colours).map(DynamicImage::from)
            }
        };
        pixels.ok_or_else(|| damaged("it has too few pixels"))
    }
}

/// Network cameras may leave out the tables of codes, as films of JPEGs do. With the mark of such a
/// film, the decoder takes the usual ones.
fn with_usual_tables(jpeg: &[u8]) -> Option<Vec<u8>> {
    const MARK: &[u8] = b"\xff\xe0\x00\x10AVI1\0\0\0\0\0\0\0\0\0\0";
    let has_tables = segments::segments(jpeg).any(|segment| segment.marker == TABLES_OF_CODES);
    (!has_tables).then(|| [&jpeg[..2], MARK, &jpeg[2..]].concat())
}

fn read(mut decoder: Decoder<&[u8]>, scale: f64) -> Result<Samples, Error> {
    decoder.read_info()?;
    if let Some(ImageInfo { width, height, .. }) = decoder.info() {
        let part = [8, 4, 2].into_iter().find(|part| scale * f64::from(*part) * SPARE <= 1.0);
        if let Some(part) = part.filter(|_| width.min(height) >= SIDE_MIN) {
            decoder.scale(width.div_ceil(part), height.div_ceil(part))?;
        }
    }
    let bytes = decoder.decode()?;
    let info = decoder.info().ok_or_else(|| Error::Format("it has no frame".into()))?;
    Ok(Samples { bytes, info })
}

fn damaged(reason: &str) -> Unreadable {
    Unreadable(format!("the JPEG picture is damaged: {reason}"))
}

pub fn explained(error: Error) -> Unreadable {
    match error {
        Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof => {
            Unreadable("the JPEG picture ends too early; send the whole file".into())
        }
        Error::Unsupported(feature) => Unreadable(format!(
            "the JPEG picture has a form that cannot be read: {feature:?}; save it again as PNG"
        )),
        Error::Format(reason) => damaged(&reason),
        error => damaged(&error.to_string()),
    }
}
