//! Writes the samples in the format of their output.

use crate::adts;
use crate::decode::{Depth, rounded};
use crate::failure::Failure;
use crate::loudness::Level;
use crate::names::Names;
use crate::opus;
use crate::recording::Recording;
use crate::request::{Format, Output};
use crate::samples::{Samples, frames};
use crate::wav;
use flac_codec::encode::{FlacSampleWriter, Options};
use std::io::Cursor;

/// Bits of a FLAC file whose samples were floats, as other programs choose them.
const FLAC_FLOAT_BITS: u32 = 24;

pub fn encode(
    recording: &Recording,
    output: &Output,
    level: Option<Level>,
) -> Result<Vec<u8>, Failure> {
    let samples = Samples::open(recording, output, level)?;
    let names = samples.names.kept(output);
    let depth = output.bits.map_or(samples.depth, Depth::Integer);
    match output.format {
        Format::Wav => wav::encode(samples, depth, &names),
        Format::Flac => flac(samples, depth, &names),
        Format::Opus => opus::encode(samples, output.bitrate, &names),
        Format::Aac => adts::encode(samples, output.bitrate),
    }
}

fn flac(mut samples: Samples, depth: Depth, names: &Names) -> Result<Vec<u8>, Failure> {
    let failure = |error: flac_codec::Error| {
        Failure::Sound(format!("the FLAC file cannot be written: {error}"))
    };
    let bits = match depth {
        Depth::Integer(bits) => bits,
        Depth::Float => FLAC_FLOAT_BITS,
    };
    let mut file = Cursor::new(vec![]);
    let (rate, channels) = (samples.rate, samples.channels() as u8);
    let options = names.iter().fold(Options::best(), |all, (field, value)| all.tag(field, value));
    let mut writer =
        FlacSampleWriter::new(&mut file, options, rate, bits, channels, None).map_err(failure)?;
    while let Some(block) = samples.next()? {
        let mut integers = Vec::with_capacity(frames(&block) * block.len());
        for index in 0..frames(&block) {
            integers.extend(block.iter().map(|channel| rounded(channel[index], bits)));
        }
        writer.write(&integers).map_err(failure)?;
    }
    writer.finalize().map_err(failure)?;
    Ok(file.into_inner())
}
