//! Reads sound of any common form, and converts it. `main.rs` is the guest that does so; the guest
//! `language` listens to a recording by [`speech`].

pub mod request;
mod recording;
mod id3;
mod mpeg;
mod riff;
mod au;
mod mp4;
mod other;
mod names;
mod decode;
mod aac;
mod gsm;
mod opus;
mod adts;
mod sequence;
mod fit;
mod mix;
mod resample;
mod loudness;
mod samples;
mod encode;
mod wav;
pub mod failure;
#[cfg(test)]
mod tests;

use failure::Failure;
use recording::Recording;
use request::{Format, Output};
use samples::Samples;

/// Passes each output's bytes to `write`, in the order of the outputs, and returns notes. Each
/// output decodes the sound again: that costs little beside encoding, and needs memory for one
/// output only.
pub fn convert(
    input: Vec<u8>,
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let recording = Recording::of(input)?;
    for output in outputs {
        let level = match output.loudness {
            Some(target) => Some(loudness::level(&recording, output, target)?),
            None => None,
        };
        write(output, &encode::encode(&recording, output, level)?)?;
    }
    Ok(recording.notes())
}

/// Returns a sound as models of speech read it: with one channel and so many samples a second, from
/// -1 to 1. Notes say what is missing.
pub fn speech(input: Vec<u8>, rate: u32) -> Result<(Vec<f32>, Vec<String>), Failure> {
    let recording = Recording::of(input)?;
    let output =
        Output { channels: Some(1), rate: Some(rate), ..Output::new(String::new(), Format::Wav) };
    let mut samples = Samples::open(&recording, &output, None)?;
    let mut speech = vec![];
    while let Some(block) = samples.next()? {
        speech.extend(block.iter().flatten().map(|sample| *sample as f32));
    }
    drop(samples);
    Ok((speech, recording.notes()))
}
