//! Reads a picture of any known form: its header first, then its pixels, upright.

pub mod colour;
mod directory;
pub mod exif;
mod frames;
mod heic;
mod jpeg;
mod levels;
mod other_files;
mod resolution;
mod tags;
mod text;
mod tiff;
mod unreadable;

pub use frames::frames;
pub use resolution::Resolution;
pub use text::without_text;
pub use unreadable::Unreadable;

use directory::Container;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits};
use moxcms::ColorProfile;
use std::io::{Cursor, ErrorKind};

/// The most pixels of a picture, read or written: 16384x16384. With four channels that is 1 GiB.
/// A few bytes can name a size that no memory holds, so the header is checked before all else.
pub const PIXELS_MAX: u64 = 1 << 28;

pub const MEMORY_IS_SHORT: &str =
    "the memory is too small for this picture; give the run more, for example --memory 2GiB";

/// How GIF and QOI say that a file ends early. Their errors have no kinds.
const EARLY_ENDS: &[&str] = &["Unexpected End of File", "failed to fill whole buffer"];

/// A picture with its pixels, upright.
pub struct Picture {
    /// Grey or RGB, with alpha or without, of 8 or 16 bits a channel.
    pub pixels: DynamicImage,
    /// The colours that the numbers mean; without a profile they are sRGB.
    pub profile: Option<ColorProfile>,
    /// EXIF data from their TIFF header on, without small pictures.
    pub exif: Option<Vec<u8>>,
    pub resolution: Option<Resolution>,
    /// What the user should know, though the picture could be read.
    pub notes: Vec<String>,
}

/// A picture whose header has been read.
pub struct Source<'a> {
    input: &'a [u8],
    codec: Codec<'a>,
    /// Width and height as stored, before the picture is turned.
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

/// Returns how many pages a picture has. Only a TIFF can have several.
pub fn pages(input: &[u8]) -> usize {
    let is_finished = tiff::raw::check(input).is_ok();
    let container = Container::open(input).filter(|_| is_finished);
    container.map_or(1, |container| tiff::pages(&container).len().max(1))
}

/// Reads the header of a page, from 1 on. The first bytes decide the form, whatever the file was
/// called.
pub fn open(input: &[u8], page: usize) -> Result<Source<'_>, Unreadable> {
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
        let page = pages.get(page.saturating_sub(1)).copied().ok_or_else(tiff::too_short)?;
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
            // The decoder turns the picture, and the EXIF data only repeat how.
            orientation: Orientation::NoTransforms,
            profile: heic.profile,
            exif: heic.exif,
            resolution: None,
            codec: Codec::Heic,
        }
    } else {
        let format = image::guess_format(input).ok().filter(ImageFormat::reading_enabled);
        other(input, format.ok_or_else(|| other_files::explained(input))?)?
    };
    let (width, height) = source.stored;
    if u64::from(width) * u64::from(height) > PIXELS_MAX {
        return Err(Unreadable(format!(
            "the picture has {width}x{height} pixels; at most {PIXELS_MAX} are read, \
             for example 16384x16384; make it smaller first"
        )));
    }
    if width == 0 || height == 0 {
        return Err(Unreadable(format!("the picture is empty: it has {width}x{height} pixels")));
    }
    Ok(source)
}

/// Opens a form that the crate `image` reads.
fn other(input: &[u8], format: ImageFormat) -> Result<Source<'_>, Unreadable> {
    let explained = |error| explained(input, format, error);
    let mut reader = ImageReader::with_format(Cursor::new(input), format);
    // The memory of the run is the limit; the allocator explains it.
    reader.limits(Limits::no_limits());
    let mut decoder = reader.into_decoder().map_err(explained)?;
    let (profile, resolution) = match format {
        ImageFormat::Png => match png::Decoder::new(Cursor::new(input)).read_info() {
            Ok(reader) => (colour::png_profile(reader.info()), Resolution::of_png(reader.info())),
            Err(_) => (None, None),
        },
        ImageFormat::Bmp => (None, Resolution::of_bmp(input)),
        // Damaged metadata are no reason to refuse the pixels.
        _ => (colour::profile(decoder.icc_profile().ok().flatten()), None),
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
    /// Width and height of the upright picture.
    pub fn size(&self) -> (u32, u32) {
        let (width, height) = self.stored;
        if self.turns() { (height, width) } else { (width, height) }
    }

    fn turns(&self) -> bool {
        use Orientation::{Rotate90, Rotate90FlipH, Rotate270, Rotate270FlipH};
        matches!(self.orientation, Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH)
    }

    /// Reads the pixels. `scale` is the largest part of the size that an output needs; a picture
    /// may be read smaller than it is, but never smaller than that.
    pub fn decode(mut self, scale: f64) -> Result<Picture, Unreadable> {
        let mut notes = vec![];
        let turns = self.turns();
        let pixels = match self.codec {
            Codec::Jpeg(jpeg) => jpeg.decode(scale, &mut self.profile, &mut notes)?,
            Codec::Tiff(page) => page.decode(&mut self.profile)?,
            Codec::Heic => heic::decode(self.input, &mut self.profile)?,
            Codec::Other(format, decoder) => match DynamicImage::from_decoder(decoder) {
                Ok(pixels) => pixels,
                Err(error) => {
                    let pixels = (format == ImageFormat::Png).then(|| with_end(self.input));
                    notes.push("the PNG picture has no end; all its pixels are there".into());
                    pixels.flatten().ok_or_else(|| explained(self.input, format, error))?
                }
            },
        };
        let mut pixels = plain(pixels);
        pixels.apply_orientation(self.orientation);
        if let Some(exif) = &mut self.exif {
            exif::remove_small_pictures(exif);
        }
        let resolution = self.resolution.map(|dots| if turns { dots.turned() } else { dots });
        Ok(Picture { pixels, profile: self.profile, exif: self.exif, resolution, notes })
    }
}

/// Reads a PNG that lacks only its last chunk or a part of it, as browsers do.
fn with_end(png: &[u8]) -> Option<DynamicImage> {
    const END: &[u8] = b"\0\0\0\0IEND\xae\x42\x60\x82";
    let mut parts = (0..END.len()).rev().filter(|part| png.ends_with(&END[..*part]));
    parts.find_map(|part| {
        let whole = [png, &END[part..]].concat();
        let mut reader = ImageReader::with_format(Cursor::new(whole), ImageFormat::Png);
        reader.limits(Limits::no_limits());
        reader.decode().ok()
    })
}

/// Leaves out an alpha channel that is opaque everywhere.
fn plain(pixels: DynamicImage) -> DynamicImage {
    use DynamicImage::{ImageLumaA8, ImageLumaA16, ImageRgba8, ImageRgba16};
    match pixels {
        ImageLumaA8(grey) if grey.pixels().all(|pixel| pixel[1] == u8::MAX) => {
            ImageLumaA8(grey).into_luma8().into()
        }
        ImageLumaA16(grey) if grey.pixels().all(|pixel| pixel[1] == u16::MAX) => {
            ImageLumaA16(grey).into_luma16().into()
        }
        ImageRgba8(colour) if colour.pixels().all(|pixel| pixel[3] == u8::MAX) => {
            ImageRgba8(colour).into_rgb8().into()
        }
        ImageRgba16(colour) if colour.pixels().all(|pixel| pixel[3] == u16::MAX) => {
            ImageRgba16(colour).into_rgb16().into()
        }
        _ => pixels,
    }
}

fn explained(input: &[u8], format: ImageFormat, error: ImageError) -> Unreadable {
    let name = format!("{format:?}").to_uppercase();
    let ends_early = match &error {
        ImageError::IoError(error) => error.kind() == ErrorKind::UnexpectedEof,
        _ if format == ImageFormat::WebP => webp_bytes(input) > input.len() as u64,
        error => {
            let reason = error.to_string();
            EARLY_ENDS.iter().any(|early| reason.contains(early))
        }
    };
    Unreadable(match error {
        _ if ends_early => format!("the {name} picture ends too early; send the whole file"),
        ImageError::Limits(_) => MEMORY_IS_SHORT.into(),
        ImageError::Unsupported(error) => {
            format!("the {name} picture has a form that cannot be read: {error}")
        }
        error => format!("the {name} picture is damaged: {error}"),
    })
}

/// Returns how long a WebP file is by its header, which counts the bytes after the first eight.
fn webp_bytes(input: &[u8]) -> u64 {
    let length = input.get(4..8).and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes);
    u64::from(length.unwrap_or(0)) + 8
}
