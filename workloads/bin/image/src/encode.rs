//! Writes a picture in the format of its output.

use crate::avif;
use crate::failure::Failure;
use crate::request::{Format, Output};
use crate::webp;
use image::{DynamicImage, Rgb, RgbImage};
use jpeg_encoder::{ChromaSubsamplingMethod, ColorType, Encoder, PixelDensity, PixelDensityUnit};
use pictures::Resolution;
use std::borrow::Cow;

/// Larger JPEGs have the standard's Huffman tables. Their own would make them some 4 % smaller, but
/// need all coefficients in memory, which then exceeds the node's default limit.
const OPTIMIZED_PIXELS_MAX: u32 = 1 << 24;

/// Fast compression makes drawings and screenshots at least this many times smaller, and
/// photographs less.
const DRAWING: usize = 4;

/// The longest side that a format can have, in pixels.
fn side_max(format: Format) -> u32 {
    match format {
        Format::Jpeg | Format::Avif => 65_535,
        Format::Webp => 16_383,
        Format::Png => i32::MAX as u32,
    }
}

/// What a new picture says of itself.
pub struct Description<'a> {
    pub exif: Option<&'a [u8]>,
    /// EXIF data have it too; without them, only JPEG and PNG can.
    pub resolution: Option<Resolution>,
}

pub fn encode(
    pixels: Cow<'_, DynamicImage>,
    description: &Description,
    output: &Output,
) -> Result<Vec<u8>, Failure> {
    let (width, height) = (pixels.width(), pixels.height());
    let (name, most) = (&output.name, side_max(output.format));
    if width.max(height) > most {
        return Err(Failure::Request(format!(
            "{name} would have {width}x{height} pixels, and a side of that format has at most \
             {most}; write a smaller size"
        )));
    }
    let mut exif = description.exif.map(<[u8]>::to_vec);
    if let Some(exif) = &mut exif {
        pictures::exif::describe(exif, width, height);
    }
    let exif = exif.as_deref();
    let pixels = if output.has_8_bits { eight_bits(pixels) } else { pixels };
    let written = match output.format {
        Format::Jpeg => jpeg(&pixels, exif, description.resolution, output),
        Format::Png => {
            png(&pixels, exif, description.resolution).map_err(|error| error.to_string())
        }
        Format::Webp => webp::encode(&pixels, exif, output),
        Format::Avif => avif::encode(&pixels, exif, output),
    };
    written.map_err(|reason| Failure::Picture(format!("{name} cannot be written: {reason}")))
}

/// Reduces channels of 16 bits.
fn eight_bits(pixels: Cow<'_, DynamicImage>) -> Cow<'_, DynamicImage> {
    Cow::Owned(match &*pixels {
        DynamicImage::ImageLuma16(_) => pixels.to_luma8().into(),
        DynamicImage::ImageLumaA16(_) => pixels.to_luma_alpha8().into(),
        DynamicImage::ImageRgb16(_) => pixels.to_rgb8().into(),
        DynamicImage::ImageRgba16(_) => pixels.to_rgba8().into(),
        _ => return pixels,
    })
}

fn jpeg(
    pixels: &DynamicImage,
    exif: Option<&[u8]>,
    resolution: Option<Resolution>,
    output: &Output,
) -> Result<Vec<u8>, String> {
    let (width, height) = (pixels.width() as u16, pixels.height() as u16);
    let mut file = vec![];
    let mut encoder = Encoder::new(&mut file, output.quality.max(1));
    encoder.set_chroma_subsampling_method(ChromaSubsamplingMethod::Average);
    encoder.set_optimized_huffman_tables(pixels.width() * pixels.height() <= OPTIMIZED_PIXELS_MAX);
    if let Some(Resolution { across, down }) = resolution {
        let density = (across.round() as u16, down.round() as u16);
        encoder.set_density(PixelDensity { density, unit: PixelDensityUnit::Inches });
    }
    if let Some(exif) = exif {
        encoder.add_exif_metadata(exif).map_err(|error| error.to_string())?;
    }
    let written = match pixels {
        DynamicImage::ImageLuma8(grey) => encoder.encode(grey, width, height, ColorType::Luma),
        DynamicImage::ImageRgb8(colours) => encoder.encode(colours, width, height, ColorType::Rgb),
        _ => {
            let colours = flattened(pixels, output.background);
            encoder.encode(&colours, width, height, ColorType::Rgb)
        }
    };
    written.map(|()| file).map_err(|error| error.to_string())
}

/// Puts a background behind transparent pixels.
fn flattened(pixels: &DynamicImage, background: [u8; 3]) -> RgbImage {
    let pixels = pixels.to_rgba8();
    let mut opaque = RgbImage::new(pixels.width(), pixels.height());
    for (pixel, flat) in pixels.pixels().zip(opaque.pixels_mut()) {
        let alpha = u32::from(pixel[3]);
        *flat = Rgb(std::array::from_fn(|channel| {
            let [front, back] = [pixel[channel], background[channel]].map(u32::from);
            ((front * alpha + back * (255 - alpha) + 127) / 255) as u8
        }));
    }
    opaque
}

/// A photograph gains a tenth of its size from the slow compression, and a drawing two thirds.
fn png(
    pixels: &DynamicImage,
    exif: Option<&[u8]>,
    resolution: Option<Resolution>,
) -> Result<Vec<u8>, png::EncodingError> {
    let mut info = png::Info::with_size(pixels.width(), pixels.height());
    let color = pixels.color();
    info.color_type = match (color.has_color(), color.has_alpha()) {
        (false, false) => png::ColorType::Grayscale,
        (false, true) => png::ColorType::GrayscaleAlpha,
        (true, false) => png::ColorType::Rgb,
        (true, true) => png::ColorType::Rgba,
    };
    info.exif_metadata = exif.map(Cow::Borrowed);
    info.pixel_dims = resolution.map(|resolution| {
        let (xppu, yppu) = resolution.on_metre();
        png::PixelDimensions { xppu, yppu, unit: png::Unit::Meter }
    });
    let mut samples = Cow::Borrowed(pixels.as_bytes());
    if let Some(wide) = pixels.as_flat_samples_u16() {
        info.bit_depth = png::BitDepth::Sixteen;
        samples = wide.as_slice().iter().flat_map(|sample| sample.to_be_bytes()).collect();
    }
    let fast = png_by(png::Compression::Fast, info.clone(), &samples)?;
    if fast.len() > samples.len() / DRAWING {
        return Ok(fast);
    }
    png_by(png::Compression::Balanced, info, &samples)
}

fn png_by(
    compression: png::Compression,
    info: png::Info,
    samples: &[u8],
) -> Result<Vec<u8>, png::EncodingError> {
    let mut file = vec![];
    let mut encoder = png::Encoder::with_info(&mut file, info)?;
    encoder.set_compression(compression);
    let mut writer = encoder.write_header()?;
    writer.write_image_data(samples)?;
    writer.finish()?;
    Ok(file)
}
