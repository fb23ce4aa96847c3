//! Loudness normalization (EBU R 128): one gain for the whole output, and a limiter if the peaks
//! would then be too high.

use crate::gain::{Gain, Limiter, PEAK_MAX};
use crate::samples::Samples;
use audio_decode::Input;
use audio_decode::channels::{
    BACK_CENTER, BACK_LEFT, BACK_RIGHT, FRONT_LEFT, FRONT_RIGHT, LEFT_OF_CENTER, LOW_FREQUENCY,
    RIGHT_OF_CENTER, SIDE_LEFT, SIDE_RIGHT, speakers,
};
use ebur128::{Channel, EbuR128, Mode};
use request::audio::Output;
use runtime::Failure;

/// Maximum passes that correct for the loudness that the limiter removes. Each more than halves the
/// error.
const CORRECTIONS: usize = 4;

/// A smaller error needs no correction.
const TOLERANCE_LU: f64 = 0.1;

/// Finds the gain that brings an output to `target` LUFS. Silence and audio shorter than 0.4
/// seconds have no integrated loudness, and are left unchanged.
pub fn normalize(input: &Input, output: &Output, target: f64) -> Result<Gain, Failure> {
    let original = Measurement::of(Samples::open(input, output, None)?)?;
    if !original.loudness.is_finite() {
        return Ok(Gain { factor: 1.0, limiter: None });
    }
    let mut gain = factor(target - original.loudness);
    if original.peak * gain <= PEAK_MAX {
        return Ok(Gain { factor: gain, limiter: None });
    }
    let mut limiter = Limiter::new(original.rate);
    for _ in 0..CORRECTIONS {
        let candidate = Gain { factor: gain, limiter: Some(limiter.clone()) };
        let limited = Measurement::of(Samples::open(input, output, Some(candidate))?)?;
        let error = target - limited.loudness;
        if error.abs() < TOLERANCE_LU && limited.peak <= PEAK_MAX {
            break;
        }
        gain *= factor(error);
        // The limiter sees only sample peaks, so its ceiling must allow for inter-sample peaks.
        limiter.ceiling *= (PEAK_MAX / limited.peak).min(1.0);
    }
    Ok(Gain { factor: gain, limiter: Some(limiter) })
}

fn factor(decibels: f64) -> f64 {
    10_f64.powf(decibels / 20.0)
}

struct Measurement {
    loudness: f64,
    peak: f64,
    rate: u32,
}

impl Measurement {
    fn of(mut samples: Samples) -> Result<Self, Failure> {
        let failure =
            |error: ebur128::Error| Failure::Input(format!("cannot measure the loudness: {error}"));
        let rate = samples.spec.rate;
        let (channels, mode) = (samples.spec.channels() as u32, Mode::I | Mode::TRUE_PEAK);
        let mut meter = EbuR128::new(channels, rate, mode).map_err(failure)?;
        meter.set_channel_map(&channel_map(samples.spec.layout)).map_err(failure)?;
        while let Some(block) = samples.next()? {
            let channels: Vec<&[f64]> = block.iter().map(Vec::as_slice).collect();
            meter.add_frames_planar_f64(&channels).map_err(failure)?;
        }
        let mut peak = 0.0_f64;
        for channel in 0..channels {
            peak = peak.max(meter.true_peak(channel).map_err(failure)?);
        }
        Ok(Self { loudness: meter.loudness_global().map_err(failure)?, peak, rate })
    }
}

/// Returns the position of each channel, which sets its weight in ITU-R BS.1770: surround channels
/// count more than front channels, and LFE does not count.
fn channel_map(layout: u32) -> Vec<Channel> {
    let channel = |speaker| match speaker {
        FRONT_LEFT => Channel::Left,
        FRONT_RIGHT => Channel::Right,
        LOW_FREQUENCY => Channel::Unused,
        LEFT_OF_CENTER => Channel::MpSC,
        RIGHT_OF_CENTER => Channel::MmSC,
        SIDE_LEFT => Channel::Mp090,
        SIDE_RIGHT => Channel::Mm090,
        // If there are side speakers, the back speakers are further behind.
        BACK_LEFT if layout & SIDE_LEFT != 0 => Channel::Mp135,
        BACK_RIGHT if layout & SIDE_RIGHT != 0 => Channel::Mm135,
        BACK_LEFT => Channel::LeftSurround,
        BACK_RIGHT => Channel::RightSurround,
        BACK_CENTER => Channel::Mp180,
        _ => Channel::Center,
    };
    speakers(layout).map(channel).collect()
}
