//! Tests of the whole conversion, on small pictures that they make.

mod arguments;
mod avif;
mod damage;
mod exif;
mod forms;
mod pictures;

use crate::failure::Failure;
use image::{DynamicImage, ImageFormat, RgbImage};
use std::io::Cursor;

/// Converts as the program does, and returns the outputs' names and bytes.
fn converted(input: &[u8], arguments: &[&str]) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    crate::convert(input, &crate::request::parse(&arguments)?, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok(files)
}

/// Converts, and returns the output's pixels. They are read by way of PNG, which keeps them.
fn pixels_of(input: &[u8], argument: &str) -> DynamicImage {
    let file = &converted(input, &[argument]).unwrap()[0].1;
    image::load_from_memory(&converted(file, &["png"]).unwrap()[0].1).unwrap()
}

/// A smooth picture whose corners differ, so that no turn or swap of channels is unnoticed.
fn scene(width: u32, height: u32) -> RgbImage {
    RgbImage::from_fn(width, height, |x, y| {
        let (across, down) = (x * 255 / width, y * 255 / height);
        image::Rgb([across as u8, down as u8, ((across + down) / 4) as u8])
    })
}

fn written(picture: &DynamicImage, format: ImageFormat) -> Vec<u8> {
    let mut file = Cursor::new(vec![]);
    picture.write_to(&mut file, format).unwrap();
    file.into_inner()
}

/// Largest difference of two pictures of one size, in any channel.
fn difference(one: &DynamicImage, other: &DynamicImage) -> u8 {
    let (one, other) = (one.to_rgba8(), other.to_rgba8());
    assert_eq!(one.dimensions(), other.dimensions());
    one.iter().zip(other.iter()).map(|(one, other)| one.abs_diff(*other)).max().unwrap()
}
