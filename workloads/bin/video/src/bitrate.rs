//! Meets a bitrate by encoding a segment again. A segment of a few seconds is too short for the
//! rate control of an encoder to settle.

use container::segment::SegmentHeader;
use request::video::{Output, RateControl};
use runtime::Failure;
use std::ops::RangeInclusive;

/// Accepted sizes, as shares of the size at the requested bitrate. `mux` relies on the upper bound.
const ACCEPTED: RangeInclusive<f64> = 0.9..=request::video::BITRATE_EXCESS_MAX;

/// The share that a further pass aims at.
const AIM: f64 = 0.98;

/// Most passes after the first. One or two are mostly enough.
const PASSES_MAX: usize = 5;

/// A pass that changes the size by a smaller share has reached the best or the worst quantizer.
const CHANGE_MIN: f64 = 0.01;

/// The result of encoding a segment once.
#[derive(Clone, Copy)]
struct Pass {
    /// The bitrate that the encoder was given.
    setting: f64,
    /// The size as a share of the size at the requested bitrate.
    share: f64,
}

/// Returns the segment that is closest to the bitrate of `output`, and a warning if it is too
/// large. `first` is the result of the first pass, and `encode` runs another.
pub fn fit(
    output: &Output,
    first: Vec<u8>,
    mut encode: impl FnMut(&Output) -> Result<Vec<u8>, Failure>,
) -> Result<(Vec<u8>, Option<String>), Failure> {
    let RateControl::Bitrate(bitrate) = output.rate_control else { return Ok((first, None)) };
    let Some(header) = SegmentHeader::read(&mut &first[..])? else { return Ok((first, None)) };
    let ticks = header.end.saturating_sub(header.frames.first().map_or(0, |frame| frame.time));
    let bytes = ticks.max(1) as f64 / f64::from(header.timescale) * f64::from(bitrate) / 8.0;
    let mut pass = Pass { setting: bitrate.into(), share: first.len() as f64 / bytes };
    let (mut best, mut segment, mut passes) = (pass, first, vec![pass]);
    while !ACCEPTED.contains(&best.share) && passes.len() <= PASSES_MAX {
        let (setting, last) = (next_setting(&passes), pass);
        let rate_control = RateControl::Bitrate(setting as u32);
        let encoded = encode(&Output { rate_control, ..output.clone() })?;
        pass = Pass { setting, share: encoded.len() as f64 / bytes };
        passes.push(pass);
        if pass.miss() < best.miss() {
            (best, segment) = (pass, encoded);
        }
        if (pass.share / last.share - 1.0).abs() < CHANGE_MIN {
            break;
        }
    }
    let warning = "parts of the video exceed the bitrate; write a smaller size or a lower `fps`";
    Ok((segment, best.is_too_large().then(|| warning.to_string())))
}

/// Interpolates logarithmically between the latest passes on both sides of the aim. Until there
/// are both, each step is bolder than the last.
fn next_setting(passes: &[Pass]) -> f64 {
    let latest = |is_above| passes.iter().rev().find(|pass| (pass.share > AIM) == is_above);
    if let (Some(below), Some(above)) = (latest(false), latest(true)) {
        let position = (AIM / below.share).ln() / (above.share / below.share).ln();
        return below.setting * (above.setting / below.setting).powf(position);
    }
    let last = passes[passes.len() - 1];
    last.setting * (AIM / last.share).powf((passes.len() as f64).sqrt())
}

impl Pass {
    fn is_too_large(self) -> bool {
        self.share > *ACCEPTED.end()
    }

    /// Orders passes: any that is small enough beats any that is too large.
    fn miss(self) -> (bool, f64) {
        (self.is_too_large(), (self.share - AIM).abs())
    }
}
