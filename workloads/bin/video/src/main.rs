//! The workload `video`: transcodes the video segment in its slice. Each argument describes one
//! output, such as `webm 720`, `small.webm 640x360 quality=60` or `png`.
//!
//! A single output goes to standard output; several become files in `/out`.

// Decoded pictures and their processing.
mod picture;
mod color;
mod tone_map;
mod geometry;
mod reorder;
mod timing;
// Codecs.
mod vpx;
mod openh264;
mod webp;
mod png;
mod decode;
mod encode;
mod bitrate;
#[cfg(test)]
mod tests;

use codecs_sys as _;
use container::segment::SegmentReader;
use decode::Decode;
use encode::OutputEncoder;
use reorder::{ReorderBuffer, TimedPicture};
use request::video::Output;
use runtime::{Allocator, Failure, outputs, process};
use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::process::ExitCode;
use tone_map::ToneMap;

/// The slice as a file, which can be read again, unlike standard input.
const SLICE: &str = "/in/slice";

#[global_allocator]
static ALLOCATOR: Allocator =
    Allocator::new("not enough memory for this video; raise the limit, such as --memory 2GiB");

fn main() -> ExitCode {
    process::exit_on_panic("the video is corrupt");
    process::report(run()).into()
}

fn run() -> Result<(), Failure> {
    let all = request::video::parse(&process::arguments())?;
    let write = |output: &Output, bytes: &[u8]| outputs::write(&output.name, bytes, all.len());
    let segment = BufReader::new(File::open(SLICE).map_err(unreadable)?);
    let warnings = convert(segment, &all, write)?;
    warnings.iter().for_each(|warning| eprintln!("{warning}"));
    Ok(())
}

/// Passes each output's bytes to `write`, and returns warnings.
fn convert(
    mut segment: impl Read + Seek,
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let (files, mut warnings) = transcode(&mut segment, outputs)?;
    for (output, file) in outputs.iter().zip(files) {
        let (file, warning) = bitrate::fit(output, file, |output| {
            segment.rewind().map_err(unreadable)?;
            Ok(transcode(&mut segment, std::slice::from_ref(output))?.0.remove(0))
        })?;
        warnings.extend(warning);
        write(output, &file)?;
    }
    Ok(warnings)
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::input(format!("cannot read the slice: {error}"))
}

/// Decodes the segment once, and encodes it for each output. Returns their bytes, and warnings.
fn transcode(
    segment: impl Read,
    outputs: &[Output],
) -> Result<(Vec<Vec<u8>>, Vec<String>), Failure> {
    let mut segment = SegmentReader::open(segment)?;
    let header = segment.header().clone();
    let mut decoder = decode::open(&header.params)?;
    let mut reorder = ReorderBuffer::new(&header);
    let mut encoders: Vec<OutputEncoder> =
        outputs.iter().map(|output| OutputEncoder::new(output, &header)).collect();
    let (mut number, mut shown, mut first_error) = (0, 0, None);
    let mut tone_map = None;
    let mut add = |mut timed: TimedPicture, decoder: &dyn Decode| {
        shown += 1;
        let size = (timed.picture.width, timed.picture.height);
        let mut color = color::resolve(header.params.color, decoder.color(), size);
        if tone_map::is_hdr(color) {
            if !decoder.is_tone_mapped() {
                let tone_map = tone_map.get_or_insert_with(|| ToneMap::new(color));
                timed.picture = tone_map.apply(size, &timed.picture.planes, 8);
            }
            color = tone_map::SDR;
        }
        encoders.iter_mut().try_for_each(|encoder| encoder.add(&timed, color))
    };
    while let Some((_, frame)) = segment.next_frame()? {
        if let Err(message) = decoder.decode(number, &frame, &mut reorder) {
            first_error.get_or_insert(message);
        }
        number += 1;
        while let Some(picture) = reorder.next() {
            add(picture, &*decoder)?;
        }
    }
    decoder.finish(&mut reorder);
    while let Some(picture) = reorder.flush() {
        add(picture, &*decoder)?;
    }
    let mut warnings = vec![];
    if let Some(message) = first_error {
        let codec = header.params.codec.name();
        if shown == 0 {
            return Err(Failure::input(format!("cannot decode the {codec} video: {message}")));
        }
        let (lost, all) = (reorder.len() - shown, reorder.len());
        warnings.push(format!("{lost} of {all} frames are corrupt and were dropped: {message}"));
    }
    let files = encoders.into_iter().map(OutputEncoder::finish).collect::<Result<_, _>>()?;
    Ok((files, warnings))
}
