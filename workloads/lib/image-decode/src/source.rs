//! Detects the format of an image, and reads its header and its pixels.

use crate::error::{self, OUT_OF_MEMORY, PIXELS_MAX};
use crate::ifd::Container;
use crate::resolution::Resolution;
use crate::{color, exif, heic, jpeg, non_images, tiff};
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits};
use moxcms::ColorProfile;
use runtime::Failure;
use std::io::{Cursor, ErrorKind};

/// The messages with which the GIF and QOI decoders report a truncated file. Their errors have no
/// kinds.
const TRUNCATION_MESSAGES: &[&str] = &["Unexpected End of File", "failed to fill whole buffer"];

/// A decoded, auto-oriented image.
pub struct Decoded {
    /// Gray or RGB, with optional alpha, and 8 or 16 bits per channel.
    pub pixels: DynamicImage,
    /// The color space of the pixels. `None` is sRGB.
    pub profile: Option<ColorProfile>,
    /// EXIF data, starting at the TIFF header, without thumbnails.
    pub exif: Option<Vec<u8>>,
    pub resolution: Option<Resolution>,
    /// Warnings for the user.
    pub notes: Vec<String>,
}

/// An image whose header has been read.
pub struct Source<'a> {
    input: &'a [u8],
    codec: Codec<'a>,
    /// Width and height before orientation.
    stored: (u32, u32),
    orientation: Orientation,
    profile: Option<ColorProfile>,
    exif: Option<Vec<u8>>,
    resolution: Option<Resolution>,
}

enum Codec<'a> {
    Jpeg(Box<jpeg::Jpeg<'a>>),
    Tiff(Box<tiff::Page<'a>>),
    Heic,
    Other(ImageFormat, Box<dyn ImageDecoder + 'a>),
}

/// Returns how many pages an image has. Only a TIFF can have several.
pub fn page_count(input: &[u8]) -> usize {
    let is_developed = tiff::raw::check(input).is_ok();
    let container = Container::open(input).filter(|_| is_developed);
    container.map_or(1, |container| tiff::pages(&container).len().max(1))
}

/// Reads the header of a page; the first is 1. Magic bytes determine the format.
pub fn open(input: &[u8], page: usize) -> Result<Source<'_>, Failure> {
    tiff::raw::check(input)?;
    let source = if input.starts_with(jpeg::MAGIC) {
        let jpeg = jpeg::Jpeg::open(input)?;
        let exif = jpeg.exif();
        Source {
            input,
            stored: jpeg.size(),
            orientation: exif
                .as_deref()
                .and_then(Orientation::from_exif_chunk)
                .unwrap_or(Orientation::NoTransforms),
            profile: jpeg.profile(),
            exif,
            resolution: jpeg.resolution(),
            codec: Codec::Jpeg(Box::new(jpeg)),
        }
    } else if let Some(container) = Container::open(input) {
        let pages = tiff::pages(&container);
        let page = pages.get(page.saturating_sub(1)).copied().ok_or_else(tiff::truncated)?;
        let page = tiff::Page::open(container, page)?;
        Source {
            input,
            stored: page.size(),
            orientation: page
                .orientation()
                .and_then(Orientation::from_exif)
                .unwrap_or(Orientation::NoTransforms),
            profile: page.profile(),
            exif: page.exif(),
            resolution: page.resolution(),
            codec: Codec::Tiff(Box::new(page)),
        }
    } else if heic::is_heic(input) {
        let heic = heic::open(input)?;
        Source {
            input,
            stored: heic.size,
            // The decoder applies the orientation, which the EXIF data only repeats.
            orientation: Orientation::NoTransforms,
            profile: heic.profile,
            exif: heic.exif,
            resolution: None,
            codec: Codec::Heic,
        }
    } else {
        let format = image::guess_format(input).ok().filter(ImageFormat::reading_enabled);
        open_other(input, format.ok_or_else(|| non_images::failure(input))?)?
    };
    let (width, height) = source.stored;
    if u64::from(width) * u64::from(height) > PIXELS_MAX {
        return Err(Failure::Input(format!(
            "the image has {width}x{height} pixels; the limit is {PIXELS_MAX}, \
             such as 16384x16384; downscale it first"
        )));
    }
    if width == 0 || height == 0 {
        return Err(Failure::Input(format!("the image is empty: it has {width}x{height} pixels")));
    }
    Ok(source)
}

/// Opens a format that the crate `image` decodes.
fn open_other(input: &[u8], format: ImageFormat) -> Result<Source<'_>, Failure> {
    let failure = |error| failure(input, format, error);
    let mut reader = ImageReader::with_format(Cursor::new(input), format);
    // The run's memory limit applies instead, and the allocator reports it.
    reader.limits(Limits::no_limits());
    let mut decoder = reader.into_decoder().map_err(failure)?;
    let (profile, resolution) = match format {
        ImageFormat::Png => match png::Decoder::new(Cursor::new(input)).read_info() {
            Ok(reader) => (color::png_profile(reader.info()), Resolution::from_png(reader.info())),
            Err(_) => (None, None),
        },
        ImageFormat::Bmp => (None, Resolution::from_bmp(input)),
        // Corrupt metadata is ignored.
        _ => (color::profile(decoder.icc_profile().ok().flatten()), None),
    };
    Ok(Source {
        input,
        stored: decoder.dimensions(),
        orientation: decoder.orientation().unwrap_or(Orientation::NoTransforms),
        profile,
        exif: decoder.exif_metadata().ok().flatten(),
        resolution,
        codec: Codec::Other(format, Box::new(decoder)),
    })
}

impl Source<'_> {
    /// Width and height after orientation.
    pub fn size(&self) -> (u32, u32) {
        let (width, height) = self.stored;
        if self.is_transposed() { (height, width) } else { (width, height) }
    }

    fn is_transposed(&self) -> bool {
        use Orientation::{Rotate90, Rotate90FlipH, Rotate270, Rotate270FlipH};
        matches!(self.orientation, Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH)
    }

    /// Decodes the pixels. `scale` is the largest fraction of the full size that an output needs;
    /// the decoder may downscale, but not below that.
    pub fn decode(mut self, scale: f64) -> Result<Decoded, Failure> {
        let mut notes = vec![];
        let is_transposed = self.is_transposed();
        let pixels = match self.codec {
            Codec::Jpeg(jpeg) => jpeg.decode(scale, &mut self.profile, &mut notes)?,
            Codec::Tiff(page) => page.decode(&mut self.profile)?,
            Codec::Heic => heic::decode(self.input, &mut self.profile)?,
            Codec::Other(format, decoder) => match DynamicImage::from_decoder(decoder) {
                Ok(pixels) => pixels,
                Err(error) => {
                    let pixels =
                        (format == ImageFormat::Png).then(|| decode_without_iend(self.input));
                    notes.push("the PNG image has no end chunk; all its pixels are present".into());
                    pixels.flatten().ok_or_else(|| failure(self.input, format, error))?
                }
            },
        };
        let mut pixels = without_opaque_alpha(pixels);
        pixels.apply_orientation(self.orientation);
        if let Some(exif) = &mut self.exif {
            exif::remove_thumbnails(exif);
        }
        let resolution =
            self.resolution.map(|dpi| if is_transposed { dpi.transposed() } else { dpi });
        Ok(Decoded { pixels, profile: self.profile, exif: self.exif, resolution, notes })
    }
}

/// Decodes a PNG that lacks only its `IEND` chunk or a part of it, as browsers do.
fn decode_without_iend(png: &[u8]) -> Option<DynamicImage> {
    const END: &[u8] = b"\0\0\0\0IEND\xae\x42\x60\x82";
    let mut parts = (0..END.len()).rev().filter(|part| png.ends_with(&END[..*part]));
    parts.find_map(|part| {
        let whole = [png, &END[part..]].concat();
        let mut reader = ImageReader::with_format(Cursor::new(whole), ImageFormat::Png);
        reader.limits(Limits::no_limits());
        reader.decode().ok()
    })
}

/// Removes an alpha channel that is fully opaque.
fn without_opaque_alpha(pixels: DynamicImage) -> DynamicImage {
    use DynamicImage::{ImageLumaA8, ImageLumaA16, ImageRgba8, ImageRgba16};
    match pixels {
        ImageLumaA8(gray) if gray.pixels().all(|pixel| pixel[1] == u8::MAX) => {
            ImageLumaA8(gray).into_luma8().into()
        }
        ImageLumaA16(gray) if gray.pixels().all(|pixel| pixel[1] == u16::MAX) => {
            ImageLumaA16(gray).into_luma16().into()
        }
        ImageRgba8(color) if color.pixels().all(|pixel| pixel[3] == u8::MAX) => {
            ImageRgba8(color).into_rgb8().into()
        }
        ImageRgba16(color) if color.pixels().all(|pixel| pixel[3] == u16::MAX) => {
            ImageRgba16(color).into_rgb16().into()
        }
        _ => pixels,
    }
}

fn failure(input: &[u8], format: ImageFormat, error: ImageError) -> Failure {
    let name = format!("{format:?}").to_uppercase();
    let is_truncated = match &error {
        ImageError::IoError(error) => error.kind() == ErrorKind::UnexpectedEof,
        _ if format == ImageFormat::WebP => webp_bytes(input) > input.len() as u64,
        error => {
            let reason = error.to_string();
            TRUNCATION_MESSAGES.iter().any(|message| reason.contains(message))
        }
    };
    match error {
        _ if is_truncated => error::truncated(&name),
        ImageError::Limits(_) => Failure::input(OUT_OF_MEMORY),
        ImageError::Unsupported(feature) => error::unsupported(&name, feature),
        reason => error::corrupt(&name, reason),
    }
}

/// Returns the file length that a WebP header declares. Its field excludes the first eight bytes.
fn webp_bytes(input: &[u8]) -> u64 {
    let length = input.get(4..8).and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes);
    u64::from(length.unwrap_or(0)) + 8
}
