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
use decode::Pictures;
use encode::OutputEncoder;
use request::video::Output;
use runtime::{Allocator, Failure, outputs, process};
use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::process::ExitCode;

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
    let (mut pictures, header) = Pictures::open(segment)?;
    let mut encoders: Vec<OutputEncoder> =
        outputs.iter().map(|output| OutputEncoder::new(output, &header)).collect();
    while let Some(timed) = pictures.next()? {
        encoders.iter_mut().try_for_each(|encoder| encoder.add(&timed, header.params.color))?;
    }
    let files = encoders.into_iter().map(OutputEncoder::finish).collect::<Result<_, _>>()?;
    Ok((files, pictures.warnings()))
}
