//! One picture of the film as PNG, which other converters read.

use crate::picture::{Picture, plane_size, resized};
use film::failure::Failure;
use film::part::Colours;

pub fn encode(picture: &Picture, colours: Colours) -> Result<Vec<u8>, Failure> {
    let mut file = vec![];
    let mut encoder = png::Encoder::new(&mut file, picture.width, picture.height);
    encoder.set_color(png::ColorType::Rgb);
    encoder.set_source_srgb(png::SrgbRenderingIntent::Perceptual);
    encoder.set_compression(png::Compression::Fast);
    let written = encoder.write_header().and_then(|mut writer| {
        writer.write_image_data(&rgb(picture, colours))?;
        writer.finish()
    });
    written.map_err(|error| Failure::film(format!("the picture cannot be written: {error}")))?;
    Ok(file)
}

/// Converts to red, green and blue by the matrix of the colours (ITU-T H.273, 8.3).
pub fn rgb(picture: &Picture, colours: Colours) -> Vec<u8> {
    // Shares of red and blue in the brightness.
    let (red, blue) = match colours.matrix {
        1 => (0.2126, 0.0722),
        7 => (0.212, 0.087),
        9 | 10 => (0.2627, 0.0593),
        _ => (0.299, 0.114),
    };
    let (black, luma_range, chroma_range) = match colours.is_full_range {
        Some(true) => (0.0, 255.0, 255.0),
        _ => (16.0, 219.0, 224.0),
    };
    let size = (picture.width, picture.height);
    let [blues, reds] =
        [1, 2].map(|plane| resized(&picture.planes[plane], plane_size(size, plane), size));
    let samples = picture.planes[0].iter().zip(blues.iter().zip(&reds));
    let pixels = samples.flat_map(|(luma, (cb, cr))| {
        let luma = (f32::from(*luma) - black) / luma_range;
        let [cb, cr] = [cb, cr].map(|chroma| (f32::from(*chroma) - 128.0) / chroma_range);
        let r = luma + 2.0 * (1.0 - red) * cr;
        let b = luma + 2.0 * (1.0 - blue) * cb;
        let g = (luma - red * r - blue * b) / (1.0 - red - blue);
        [r, g, b].map(|colour| (colour * 255.0).round().clamp(0.0, 255.0) as u8)
    });
    pixels.collect()
}
