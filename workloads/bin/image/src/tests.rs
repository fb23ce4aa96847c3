//! End-to-end tests on small generated images.

mod arguments;
mod avif;
mod corrupt;
mod exif;
mod formats;
mod pixels;

use image::{DynamicImage, ImageFormat, RgbImage};
use runtime::Failure;
use std::io::Cursor;

/// Converts as the program does, and returns the outputs' names and bytes.
fn converted(input: &[u8], arguments: &[&str]) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    crate::convert::convert(input, &crate::request::parse(&arguments)?, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok(files)
}

/// Converts, and returns the output's pixels, decoded by a second conversion to PNG.
fn pixels_of(input: &[u8], argument: &str) -> DynamicImage {
    let file = &converted(input, &[argument]).unwrap()[0].1;
    image::load_from_memory(&converted(file, &["png"]).unwrap()[0].1).unwrap()
}

/// Returns a gradient whose corners differ, so that a rotation or swapped channels are noticed.
fn gradient(width: u32, height: u32) -> RgbImage {
    RgbImage::from_fn(width, height, |x, y| {
        let (red, green) = (x * 255 / width, y * 255 / height);
        image::Rgb([red as u8, green as u8, ((red + green) / 4) as u8])
    })
}

fn written(image: &DynamicImage, format: ImageFormat) -> Vec<u8> {
    let mut file = Cursor::new(vec![]);
    image.write_to(&mut file, format).unwrap();
    file.into_inner()
}

/// Largest difference of two images of one size, in any channel.
fn difference(one: &DynamicImage, other: &DynamicImage) -> u8 {
    let (one, other) = (one.to_rgba8(), other.to_rgba8());
    assert_eq!(one.dimensions(), other.dimensions());
    one.iter().zip(other.iter()).map(|(one, other)| one.abs_diff(*other)).max().unwrap()
}
