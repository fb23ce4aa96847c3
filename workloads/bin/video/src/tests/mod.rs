//! Tests of the whole conversion, on short films that they make.

mod arguments;
mod damage;
mod pictures;

use crate::picture::{Picture, plane_size};
use crate::request;
use crate::vpx::{Encoder, Settings};
use film::failure::Failure;
use film::part::{Codec, Coding, Colours, Head, PartWriter};

/// A file's name and bytes.
type File = (String, Vec<u8>);

/// Converts as the program does, and returns the outputs and notes.
fn converted(part: &[u8], arguments: &[&str]) -> Result<(Vec<File>, Vec<String>), Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    let notes = crate::convert(part, &request::parse(&arguments)?, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok((files, notes))
}

/// Converts to one file.
fn file_of(part: &[u8], argument: &str) -> Vec<u8> {
    converted(part, &[argument]).unwrap().0.remove(0).1
}

/// Returns the pictures of a file of YUV4MPEG2.
fn pictures_of(file: &[u8]) -> Vec<Picture> {
    let length = file.iter().position(|byte| *byte == b'\n').unwrap();
    let head = std::str::from_utf8(&file[..length]).unwrap();
    let side = |key| head.split(' ').find_map(|word| word.strip_prefix(key)?.parse().ok()).unwrap();
    let (width, height): (u32, u32) = (side('W'), side('H'));
    let (mut pictures, mut rest) = (vec![], &file[length + 1..]);
    while let Some(mut frame) = rest.strip_prefix(b"FRAME\n") {
        let planes = std::array::from_fn(|plane| {
            let (width, height) = plane_size((width, height), plane);
            let (samples, others) = frame.split_at((width * height) as usize);
            frame = others;
            samples.to_vec()
        });
        pictures.push(Picture { width, height, planes });
        rest = frame;
    }
    assert!(rest.is_empty());
    pictures
}

fn coding((width, height): (u32, u32)) -> Coding {
    Coding {
        codec: Codec::Vp9,
        parameters: vec![],
        width,
        height,
        pixel_aspect: [1, 1],
        orientation: 1,
        colours: Colours::UNSPECIFIED,
    }
}

/// Makes a part of VP9. Each picture is shown for ten of thousand units in a second.
fn part(coding: Coding, pictures: &[Picture]) -> Vec<u8> {
    let end = 10 * pictures.len() as i64;
    let times = Head { coding: coding.clone(), ticks_per_second: 1000, end, frames: vec![] };
    let mut encoder = Encoder::open(&Settings {
        width: coding.width,
        height: coding.height,
        ticks_per_second: 1000,
        quantizer: 4,
        speed: 8,
        colour_space: 0,
        is_full_range: 0,
    });
    let encoder = encoder.as_mut().unwrap();
    let mut part = PartWriter::new(coding, &times);
    for (picture, time) in pictures.iter().zip((0..).step_by(10)) {
        let write =
            |packet: crate::vpx::Packet| part.push(packet.frame, packet.time, packet.is_key);
        encoder.encode(picture, time, 10, write).unwrap();
    }
    encoder.finish(|packet| part.push(packet.frame, packet.time, packet.is_key)).unwrap();
    part.finish()
}

/// A smooth picture whose corners differ, so that no turn is unnoticed.
fn scene((width, height): (u32, u32), shift: u32) -> Picture {
    let planes = std::array::from_fn(|plane| {
        let (width, height) = plane_size((width, height), plane);
        let places = (0..height).flat_map(|y| (0..width).map(move |x| (x, y)));
        let sample = |(x, y)| match plane {
            0 => 40 + shift + x * 100 / width + y * 50 / height,
            1 => 60 + x * 80 / width,
            _ => 60 + y * 80 / height,
        };
        places.map(|place| sample(place) as u8).collect()
    });
    Picture { width, height, planes }
}

/// Returns the largest difference of two pictures of one size, in any sample.
fn difference(one: &Picture, other: &Picture) -> u8 {
    assert_eq!((one.width, one.height), (other.width, other.height));
    let planes = one.planes.iter().zip(&other.planes);
    let samples = planes.flat_map(|(one, other)| one.iter().zip(other));
    samples.map(|(one, other)| one.abs_diff(*other)).max().unwrap()
}
