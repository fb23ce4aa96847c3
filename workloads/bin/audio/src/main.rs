//! The workload `audio`: converts the audio file on standard input. Each argument describes one
//! output, such as `opus mono 24k` or `short.wav rate=16000 length=10`.
//!
//! A single output goes to standard output; several become files in `/out`.

// Metadata.
mod tags;
// Signal processing.
mod gain;
mod samples;
mod loudness;
// Encoders.
mod wav;
mod flac;
mod opus;
mod aac;
#[cfg(test)]
mod tests;

use audio_decode::{BitDepth, Input};
use request::audio::{Format, Output};
use runtime::{Allocator, Failure, outputs, process};
use samples::Samples;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: Allocator =
    Allocator::new("not enough memory for this audio file; raise the limit, such as --memory 2GiB");

fn main() -> ExitCode {
    process::exit_on_panic("the audio file is corrupt");
    process::report(run()).into()
}

fn run() -> Result<(), Failure> {
    let all = request::audio::parse(&process::arguments())?;
    let write = |output: &Output, bytes: &[u8]| outputs::write(&output.name, bytes, all.len());
    let warnings = convert(process::read_slice()?, &all, write)?;
    warnings.iter().for_each(|warning| eprintln!("{warning}"));
    Ok(())
}

/// Passes each output's bytes to `write`, and returns warnings. Each output decodes the input
/// again, which is cheap compared with encoding and keeps only one output in memory.
fn convert(
    file: Vec<u8>,
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let input = Input::scan(file)?;
    for output in outputs {
        write(output, &encode(&input, output)?)?;
    }
    Ok(input.warnings())
}

fn encode(input: &Input, output: &Output) -> Result<Vec<u8>, Failure> {
    let gain = output.loudness.map(|target| loudness::normalize(input, output, target));
    let samples = Samples::open(input, output, gain.transpose()?)?.without_clipping();
    let tags = tags::kept(samples.decoder.tags.clone(), output);
    let depth = output.bits.map_or(samples.decoder.depth, BitDepth::Integer);
    match output.format {
        Format::Wav => wav::encode(samples, depth, &tags),
        Format::Flac => flac::encode(samples, depth, &tags),
        Format::Opus => opus::encode(samples, output.bitrate, &tags),
        Format::Aac => aac::encode(samples, output.bitrate),
    }
}
