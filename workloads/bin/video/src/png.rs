//! Encodes one picture as PNG, which the workload `image` then converts.

use crate::color::Matrix;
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

/// Converts YCbCr to interleaved RGB.
pub fn rgb(picture: &Picture, color: ColorInfo) -> Vec<u8> {
    let matrix = Matrix::of(color);
    let size = (picture.width, picture.height);
    let [cb, cr] =
        [1, 2].map(|plane| resized(&picture.planes[plane], plane_size(size, plane), size));
    let samples = picture.planes[0].iter().zip(cb.iter().zip(&cr));
    let pixels = samples.flat_map(|(luma, (cb, cr))| {
        let rgb = matrix.decode([*luma, *cb, *cr]);
        rgb.map(|level| (level * 255.0).round().clamp(0.0, 255.0) as u8)
    });
    pixels.collect()
}
