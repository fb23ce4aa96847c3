//! End-to-end tests of the transcoding, on generated segments.

mod corruption;
mod options;
mod transcoding;

use crate::picture::{Picture, plane_size};
use crate::timing::{FrameKind, Slot};
use crate::vpx::{Encoder, Settings};
use container::segment::{Codec, CodecParams, SegmentHeader, SegmentWriter};
use runtime::Failure;

/// A file's name and bytes.
type File = (String, Vec<u8>);

/// Converts as the program does, and returns the outputs and warnings.
fn converted(segment: &[u8], arguments: &[&str]) -> Result<(Vec<File>, Vec<String>), Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    let outputs = request::video::parse(&arguments)?;
    let warnings = crate::convert(std::io::Cursor::new(segment), &outputs, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok((files, warnings))
}

/// Converts to one file.
fn file_of(segment: &[u8], argument: &str) -> Vec<u8> {
    converted(segment, &[argument]).unwrap().0.remove(0).1
}

/// Parses a YUV4MPEG2 file.
fn pictures_of(file: &[u8]) -> Vec<Picture> {
    let length = file.iter().position(|byte| *byte == b'\n').unwrap();
    let header = std::str::from_utf8(&file[..length]).unwrap();
    let side =
        |key| header.split(' ').find_map(|field| field.strip_prefix(key)?.parse().ok()).unwrap();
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

fn params(size: (u32, u32)) -> CodecParams {
    CodecParams::new(Codec::Vp9, size)
}

/// Encodes a VP9 segment at 100 frames per second, with a timescale of 1000.
fn segment(params: CodecParams, pictures: &[Picture]) -> Vec<u8> {
    let end = 10 * pictures.len() as i64;
    let times = SegmentHeader { params: params.clone(), timescale: 1000, end, frames: vec![] };
    let mut encoder = Encoder::open(&Settings {
        width: params.width,
        height: params.height,
        timescale: 1000,
        quantizer: 4,
        kbps: 0,
        keyframe_distance_max: 128,
        speed: 8,
        color_space: 0,
        is_full_range: 0,
    });
    let encoder = encoder.as_mut().unwrap();
    let mut segment = SegmentWriter::new(params, &times);
    for (picture, time) in pictures.iter().zip((0..).step_by(10)) {
        let write = |packet: crate::vpx::Packet| {
            segment.push(packet.frame, packet.time, packet.is_keyframe)
        };
        encoder.encode(picture, Slot { time, ticks: 10 }, FrameKind::Any, write).unwrap();
    }
    encoder.finish(|packet| segment.push(packet.frame, packet.time, packet.is_keyframe)).unwrap();
    segment.finish()
}

/// Returns gradients that differ in each corner, so that any rotation or flip shows.
fn scene((width, height): (u32, u32), shift: u32) -> Picture {
    let planes = std::array::from_fn(|plane| {
        let (width, height) = plane_size((width, height), plane);
        let positions = (0..height).flat_map(|y| (0..width).map(move |x| (x, y)));
        let sample = |(x, y)| match plane {
            0 => 40 + shift + x * 100 / width + y * 50 / height,
            1 => 60 + x * 80 / width,
            _ => 60 + y * 80 / height,
        };
        positions.map(|position| sample(position) as u8).collect()
    });
    Picture { width, height, planes }
}

/// Returns the maximum absolute difference between the samples of two pictures.
fn difference(one: &Picture, other: &Picture) -> u8 {
    assert_eq!((one.width, one.height), (other.width, other.height));
    let planes = one.planes.iter().zip(&other.planes);
    let samples = planes.flat_map(|(one, other)| one.iter().zip(other));
    samples.map(|(one, other)| one.abs_diff(*other)).max().unwrap()
}
