//! Encodes an image in the format of its output.

use crate::avif;
use crate::request::{Format, Output};
use crate::webp;
use image::{DynamicImage, Rgb, RgbImage};
use image_decode::Resolution;
use jpeg_encoder::{ChromaSubsamplingMethod, ColorType, Encoder, PixelDensity, PixelDensityUnit};
use runtime::Failure;
use std::borrow::Cow;

/// Larger JPEGs use the standard Huffman tables. Optimized tables would save about 4 %, but need
/// all coefficients in memory, which would exceed the node's default limit.
const OPTIMIZED_PIXELS_MAX: u32 = 1 << 24;

/// Fast PNG compression shrinks graphics and screenshots by at least this factor, and photos by
/// less.
const GRAPHICS_RATIO: usize = 4;

/// Returns the maximum width and height of a format, in pixels.
fn dimension_max(format: Format) -> u32 {
    match format {
        Format::Jpeg | Format::Avif => 65_535,
        Format::Webp => 16_383,
        Format::Png => i32::MAX as u32,
    }
}

/// The metadata of an output.
pub struct Metadata<'a> {
    pub exif: Option<&'a [u8]>,
    /// Only JPEG and PNG can store a resolution outside the EXIF data.
    pub resolution: Option<Resolution>,
}

pub fn encode(
    pixels: Cow<'_, DynamicImage>,
    metadata: &Metadata,
    output: &Output,
) -> Result<Vec<u8>, Failure> {
    let (width, height) = (pixels.width(), pixels.height());
    let (name, max) = (&output.name, dimension_max(output.format));
    if width.max(height) > max {
        return Err(Failure::Usage(format!(
            "{name} would have {width}x{height} pixels, but its format allows at most {max} per \
             dimension; request a smaller size"
        )));
    }
    let mut exif = metadata.exif.map(<[u8]>::to_vec);
    if let Some(exif) = &mut exif {
        image_decode::exif::set_geometry(exif, width, height);
    }
    let exif = exif.as_deref();
    let pixels = if output.is_8_bit { to_8_bit(pixels) } else { pixels };
    let written = match output.format {
        Format::Jpeg => jpeg(&pixels, exif, metadata.resolution, output),
        Format::Png => png(&pixels, exif, metadata.resolution).map_err(|error| error.to_string()),
        Format::Webp => webp::encode(&pixels, exif, output),
        Format::Avif => avif::encode(&pixels, exif, output),
    };
    written.map_err(|reason| Failure::Input(format!("cannot encode {name}: {reason}")))
}

/// Reduces 16-bit channels to 8 bits.
fn to_8_bit(pixels: Cow<'_, DynamicImage>) -> Cow<'_, DynamicImage> {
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
    if let Some(Resolution { x, y }) = resolution {
        let density = (x.round() as u16, y.round() as u16);
        encoder.set_density(PixelDensity { density, unit: PixelDensityUnit::Inches });
    }
    if let Some(exif) = exif {
        encoder.add_exif_metadata(exif).map_err(|error| error.to_string())?;
    }
    let written = match pixels {
        DynamicImage::ImageLuma8(gray) => encoder.encode(gray, width, height, ColorType::Luma),
        DynamicImage::ImageRgb8(colors) => encoder.encode(colors, width, height, ColorType::Rgb),
        _ => {
            let colors = flattened(pixels, output.background);
            encoder.encode(&colors, width, height, ColorType::Rgb)
        }
    };
    written.map(|()| file).map_err(|error| error.to_string())
}

/// Composites the pixels over a background color.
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

/// Uses slow compression only for graphics: it saves two thirds of their size, but a tenth of a
/// photo's.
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
        let (xppu, yppu) = resolution.pixels_per_meter();
        png::PixelDimensions { xppu, yppu, unit: png::Unit::Meter }
    });
    let mut samples = Cow::Borrowed(pixels.as_bytes());
    if let Some(wide) = pixels.as_flat_samples_u16() {
        info.bit_depth = png::BitDepth::Sixteen;
        samples = wide.as_slice().iter().flat_map(|sample| sample.to_be_bytes()).collect();
    }
    let fast = compress_png(png::Compression::Fast, info.clone(), &samples)?;
    if fast.len() > samples.len() / GRAPHICS_RATIO {
        return Ok(fast);
    }
    compress_png(png::Compression::Balanced, info, &samples)
}

fn compress_png(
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
