//! FLAC encoder, a wrapper of `flac-codec`.

use crate::samples::{Samples, quantize};
use audio_decode::block::interleaved;
use audio_decode::{BitDepth, Tags};
use flac_codec::encode::{FlacSampleWriter, Options};
use runtime::Failure;
use std::io::Cursor;

/// Bit depth for float input, which FLAC cannot store. ffmpeg chooses the same.
const FLAC_FLOAT_BITS: u32 = 24;

pub fn encode(mut samples: Samples, depth: BitDepth, tags: &Tags) -> Result<Vec<u8>, Failure> {
    let failure = |error: flac_codec::Error| Failure::Input(format!("cannot encode FLAC: {error}"));
    let bits = match depth {
        BitDepth::Integer(bits) => bits,
        BitDepth::Float => FLAC_FLOAT_BITS,
    };
    let mut file = Cursor::new(vec![]);
    let (rate, channels) = (samples.spec.rate, samples.spec.channels() as u8);
    let options = tags.iter().fold(Options::best(), |all, (field, value)| all.tag(field, value));
    let mut writer =
        FlacSampleWriter::new(&mut file, options, rate, bits, channels, None).map_err(failure)?;
    while let Some(block) = samples.next()? {
        let integers: Vec<i32> = interleaved(&block).map(|sample| quantize(sample, bits)).collect();
        writer.write(&integers).map_err(failure)?;
    }
    writer.finalize().map_err(failure)?;
    Ok(file.into_inner())
}
