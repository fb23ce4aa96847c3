//! The workload `video`: transcodes the video segment on standard input. Each argument describes
//! one output, such as `webm 720`, `small.webm 640x360 quality=60` or `png`.
//!
//! A single output goes to standard output; several become files in `/out`.

// The arguments.
mod request;
// Decoded pictures and their processing.
mod picture;
mod color;
mod tone_map;
mod geometry;
mod reorder;
// Codecs.
mod vpx;
mod openh264;
mod webp;
mod png;
mod decode;
mod encode;
#[cfg(test)]
mod tests;

use codecs_sys as _;
use container::segment::SegmentReader;
use decode::Decode;
use encode::OutputEncoder;
use reorder::{ReorderBuffer, TimedPicture};
use request::Output;
use runtime::{Allocator, Failure, outputs, process};
use std::io::{BufReader, Read};
use std::process::ExitCode;
use tone_map::ToneMap;

#[global_allocator]
static ALLOCATOR: Allocator =
    Allocator::new("not enough memory for this video; raise the limit, such as --memory 2GiB");

fn main() -> ExitCode {
    process::exit_on_panic("the video is corrupt");
    process::report(run()).into()
}

fn run() -> Result<(), Failure> {
    let all = request::parse(&process::arguments())?;
    let write = |output: &Output, bytes: &[u8]| outputs::write(&output.name, bytes, all.len());
    let warnings = convert(BufReader::new(std::io::stdin()), &all, write)?;
    warnings.iter().for_each(|warning| eprintln!("{warning}"));
    Ok(())
}

/// Decodes the segment once, encodes it for each output, and passes each output's bytes to `write`.
/// Returns warnings.
fn convert(
    segment: impl Read,
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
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
    for (output, encoder) in outputs.iter().zip(encoders) {
        write(output, &encoder.finish()?)?;
    }
    Ok(warnings)
}
