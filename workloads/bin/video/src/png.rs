//! Encodes one picture as PNG, which the workload `image` then converts.

use crate::picture::{Picture, plane_size, resized};
use container::segment::ColorInfo;
use runtime::Failure;

pub fn encode(picture: &Picture, color: ColorInfo) -> Result<Vec<u8>, Failure> {
    let mut file = vec![];
    let mut encoder = png::Encoder::new(&mut file, picture.width, picture.height);
    encoder.set_color(png::ColorType::Rgb);
    encoder.set_source_srgb(png::SrgbRenderingIntent::Perceptual);
    encoder.set_compression(png::Compression::Fast);
    let written = encoder.write_header().and_then(|mut writer| {
        writer.write_image_data(&rgb(picture, color))?;
        writer.finish()
    });
    written.map_err(|error| Failure::input(format!("cannot encode PNG: {error}")))?;
    Ok(file)
}

/// Converts YCbCr to interleaved RGB (ITU-T H.273, 8.3).
pub fn rgb(picture: &Picture, color: ColorInfo) -> Vec<u8> {
    // The luma coefficients of red and blue.
    let (kr, kb) = match color.matrix {
        1 => (0.2126, 0.0722),
        7 => (0.212, 0.087),
        9 | 10 => (0.2627, 0.0593),
        _ => (0.299, 0.114),
    };
    let (black, luma_range, chroma_range) = match color.is_full_range {
        Some(true) => (0.0, 255.0, 255.0),
        _ => (16.0, 219.0, 224.0),
    };
    let size = (picture.width, picture.height);
    let [cb, cr] =
        [1, 2].map(|plane| resized(&picture.planes[plane], plane_size(size, plane), size));
    let samples = picture.planes[0].iter().zip(cb.iter().zip(&cr));
    let pixels = samples.flat_map(|(luma, (cb, cr))| {
        let luma = (f32::from(*luma) - black) / luma_range;
        let [cb, cr] = [cb, cr].map(|chroma| (f32::from(*chroma) - 128.0) / chroma_range);
        let r = luma + 2.0 * (1.0 - kr) * cr;
        let b = luma + 2.0 * (1.0 - kb) * cb;
        let g = (luma - kr * r - kb * b) / (1.0 - kr - kb);
        [r, g, b].map(|level| (level * 255.0).round().clamp(0.0, 255.0) as u8)
    });
    pixels.collect()
}
