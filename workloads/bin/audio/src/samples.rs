//! The pipeline of one output: decode, trim, downmix, resample and apply a gain, block by block.

use crate::gain::{Gain, Limiter};
use audio_decode::block::{Block, frames, trim};
use audio_decode::channels::DEFAULT_LAYOUTS;
use audio_decode::{Converter, Decoder, Input, OPUS_RATE, Spec};
use request::audio::{Format, Output};
use runtime::Failure;
use std::ops::Range;

/// AAC sample rates that every player supports. Other rates are resampled to the first.
const AAC_RATES: [u32; 2] = [48_000, 44_100];

pub struct Samples<'a> {
    pub decoder: Decoder<'a>,
    /// The decoder's position and the range that is kept, in input frames.
    position: u64,
    range: Range<u64>,
    converter: Converter,
    gain: Option<Gain>,
    has_ended: bool,
    /// Sample rate and channel layout of the output.
    pub spec: Spec,
}

impl<'a> Samples<'a> {
    pub fn open(input: &'a Input, output: &Output, gain: Option<Gain>) -> Result<Self, Failure> {
        let decoder = Decoder::open(input, output.track.as_deref())?;
        let to_frames = |seconds: f64| (seconds * f64::from(decoder.spec.rate)).round() as u64;
        let start = to_frames(output.start);
        let end = output.length.map(|length| start + to_frames(length));
        // A `to` just after `start` may round to the same frame.
        let end = end.or(output.to.map(|to| to_frames(to).max(start + 1)));
        let range = start..end.unwrap_or(u64::MAX);
        let spec = output_spec(decoder.spec, output);
        let converter = Converter::new(decoder.spec, spec)?;
        Ok(Self { decoder, position: 0, range, converter, gain, has_ended: false, spec })
    }

    /// Adds a limiter if the downmix can clip. Loudness normalization limits its own peaks.
    pub fn without_clipping(mut self) -> Self {
        if self.gain.is_none() && self.converter.can_clip() {
            self.gain = Some(Gain { factor: 1.0, limiter: Some(Limiter::new(self.spec.rate)) });
        }
        self
    }

    /// Returns the next block, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Block>, Failure> {
        while !self.has_ended {
            let block = self.next_trimmed()?;
            self.has_ended = block.is_none();
            let mut block = self.converter.apply(block)?;
            if let Some(gain) = &mut self.gain {
                block = gain.apply(block, self.has_ended);
            }
            if frames(&block) > 0 {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    fn next_trimmed(&mut self) -> Result<Option<Block>, Failure> {
        while self.position < self.range.end {
            let Some(block) = self.decoder.next_block()? else { break };
            if let Some(block) = trim(block, &mut self.position, &self.range) {
                return Ok(Some(block));
            }
        }
        if self.range.start >= self.position {
            return Err(Failure::Input(format!(
                "start={} is beyond the end of the audio, which lasts {:.3} seconds",
                self.decoder.spec.seconds(self.range.start),
                self.decoder.spec.seconds(self.position)
            )));
        }
        Ok(None)
    }
}

/// Returns the sample rate and layout of an output. Opus and AAC are at most stereo.
fn output_spec(input: Spec, output: &Output) -> Spec {
    let (rate, channels) = match output.format {
        Format::Wav | Format::Flac => (output.rate.unwrap_or(input.rate), input.channels()),
        Format::Opus => (OPUS_RATE, input.channels().min(2)),
        Format::Aac if AAC_RATES.contains(&input.rate) => (input.rate, input.channels().min(2)),
        Format::Aac => (AAC_RATES[0], input.channels().min(2)),
    };
    match output.channels.unwrap_or(channels) {
        channels if channels == input.channels() => Spec { rate, ..input },
        channels => Spec { rate, layout: DEFAULT_LAYOUTS[channels - 1] },
    }
}

/// Rounds a sample to an integer of a bit depth, without dither, so silence stays silent. A sample
/// that was decoded from that bit depth is unchanged.
pub fn quantize(sample: f64, bits: u32) -> i32 {
    let full_scale = 2_f64.powi(bits as i32 - 1);
    (sample * full_scale).round_ties_even().clamp(-full_scale, full_scale - 1.0) as i32
}
