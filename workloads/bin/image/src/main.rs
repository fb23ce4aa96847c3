//! Converts the image on standard input. Each argument describes one output, such as `webp 800` or
//! `small.jpg 300x200 fit=cover`; docs/images.md lists the options.

// Arguments.
mod request;
// Cropping and resizing.
mod geometry;
// The AVIF encoder.
mod avif;
// The WebP encoder.
mod webp;
// All output formats.
mod encode;
// The pipeline from input to outputs.
mod convert;
#[cfg(test)]
mod tests;

use runtime::{Allocator, Failure, outputs, process};
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator::new(image_decode::OUT_OF_MEMORY);

fn main() -> ExitCode {
    process::exit_on_panic("the image is corrupt");
    process::report(run()).into()
}

fn run() -> Result<(), Failure> {
    let requested = request::parse(&process::arguments())?;
    let input = image_decode::decode_text(process::read_slice()?);
    convert::convert(&input, &requested, |output, bytes| {
        outputs::write(&output.name, bytes, requested.len())
    })
}
