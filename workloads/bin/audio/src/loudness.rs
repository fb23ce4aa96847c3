//! Brings a sound to a loudness by EBU R 128: one gain for the whole sound, and a limiter for the
//! peaks that would then be too high.

use crate::failure::Failure;
use crate::mix::{
    BACK_CENTER, BACK_LEFT, BACK_RIGHT, FRONT_LEFT, FRONT_RIGHT, LEFT_OF_CENTER, LOW_FREQUENCY,
    RIGHT_OF_CENTER, SIDE_LEFT, SIDE_RIGHT, bits,
};
use crate::recording::Recording;
use crate::request::Output;
use crate::samples::{Block, Samples, frames};
use ebur128::{Channel, EbuR128, Mode};
use std::collections::VecDeque;

/// The highest true peak of a levelled sound, also between its samples: -1 dB, as EBU R 128 wants
/// it. Opus puts some peaks higher.
const PEAK_MAX: f64 = 0.891;

/// Seconds that the limiter looks ahead, in which it turns down, and in which it comes back.
const AHEAD: f64 = 0.005;
const RETURN: f64 = 0.1;

/// Measurements with the limiter, which makes the sound less loud. Each corrects the gain, by more
/// than half of what is missing.
const CORRECTIONS: usize = 4;

/// The largest error that needs no correction, in LU.
const EXACT: f64 = 0.1;

/// What happens to the samples of a levelled sound.
#[derive(Clone)]
pub struct Level {
    gain: f64,
    limiter: Option<Limiter>,
}

/// Finds the gain with which the output has the loudness `target`. Silence and sounds of less than
/// 0.4 seconds have no loudness, and stay as they are.
pub fn level(recording: &Recording, output: &Output, target: f64) -> Result<Level, Failure> {
    let plain = Measured::of(Samples::open(recording, output, None)?)?;
    if !plain.loudness.is_finite() {
        return Ok(Level { gain: 1.0, limiter: None });
    }
    let mut gain = factor(target - plain.loudness);
    if plain.peak * gain <= PEAK_MAX {
        return Ok(Level { gain, limiter: None });
    }
    let mut limiter = Limiter::new(plain.rate);
    for _ in 0..CORRECTIONS {
        let level = Level { gain, limiter: Some(limiter.clone()) };
        let limited = Measured::of(Samples::open(recording, output, Some(level))?)?;
        let missing = target - limited.loudness;
        if missing.abs() < EXACT && limited.peak <= PEAK_MAX {
            break;
        }
        gain *= factor(missing);
        // Peaks between samples are higher than these, so these have to be lower.
        limiter.highest *= (PEAK_MAX / limited.peak).min(1.0);
    }
    Ok(Level { gain, limiter: Some(limiter) })
}

fn factor(decibels: f64) -> f64 {
    10_f64.powf(decibels / 20.0)
}

struct Measured {
    loudness: f64,
    peak: f64,
    rate: u32,
}

impl Measured {
    fn of(mut samples: Samples) -> Result<Self, Failure> {
        let failure = |error: ebur128::Error| {
            Failure::Sound(format!("the loudness cannot be measured: {error}"))
        };
        let rate = samples.rate;
        let (channels, mode) = (samples.channels() as u32, Mode::I | Mode::TRUE_PEAK);
        let mut meter = EbuR128::new(channels, rate, mode).map_err(failure)?;
        meter.set_channel_map(&places(samples.speakers)).map_err(failure)?;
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

/// Returns the place of each channel, which decides how much it counts: at the sides more than in
/// front, and the one for low frequencies not at all (ITU-R BS.1770).
fn places(speakers: u32) -> Vec<Channel> {
    let place = |speaker| match speaker {
        FRONT_LEFT => Channel::Left,
        FRONT_RIGHT => Channel::Right,
        LOW_FREQUENCY => Channel::Unused,
        LEFT_OF_CENTER => Channel::MpSC,
        RIGHT_OF_CENTER => Channel::MmSC,
        SIDE_LEFT => Channel::Mp090,
        SIDE_RIGHT => Channel::Mm090,
        // With speakers at the sides, those behind are further back.
        BACK_LEFT if speakers & SIDE_LEFT != 0 => Channel::Mp135,
        BACK_RIGHT if speakers & SIDE_RIGHT != 0 => Channel::Mm135,
        BACK_LEFT => Channel::LeftSurround,
        BACK_RIGHT => Channel::RightSurround,
        BACK_CENTER => Channel::Mp180,
        _ => Channel::Center,
    };
    bits(speakers).map(place).collect()
}

impl Level {
    pub fn apply(&mut self, mut block: Block, is_end: bool) -> Block {
        block.iter_mut().flatten().for_each(|sample| *sample *= self.gain);
        match &mut self.limiter {
            Some(limiter) => limiter.apply(&block, is_end),
            None => block,
        }
    }
}

/// Turns the sound down before each peak, so that no sample is above the highest that is allowed.
///
/// The gain of a sample is the mean of what the samples of the next [`AHEAD`] seconds allow. At a
/// peak, the peak itself was the least of them all the time, so the mean is low enough.
#[derive(Clone)]
struct Limiter {
    /// The highest sample.
    highest: f64,
    /// Samples to look ahead.
    ahead: usize,
    /// Part of the way back to no reduction, in one sample.
    step_back: f64,
    delayed: Vec<VecDeque<f64>>,
    /// Positions and gains of the peaks ahead, from the least gain on.
    peaks: VecDeque<(u64, f64)>,
    position: u64,
    gain: f64,
    /// The last gains, and their sum.
    gains: VecDeque<f64>,
    sum: f64,
}

impl Limiter {
    fn new(rate: u32) -> Self {
        let ahead = (f64::from(rate) * AHEAD).ceil() as usize;
        Self {
            highest: PEAK_MAX,
            ahead,
            step_back: 1.0 / (f64::from(rate) * RETURN),
            delayed: vec![],
            peaks: VecDeque::new(),
            position: 0,
            gain: 1.0,
            gains: vec![1.0; ahead].into(),
            sum: ahead as f64,
        }
    }

    fn apply(&mut self, block: &Block, is_end: bool) -> Block {
        self.delayed.resize(block.len(), VecDeque::new());
        let mut limited = vec![vec![]; block.len()];
        for index in 0..frames(block) {
            let samples = block.iter().map(|channel| channel[index]);
            self.push(samples, &mut limited);
        }
        if is_end {
            for _ in 0..self.delayed.first().map_or(0, VecDeque::len) {
                self.push(std::iter::repeat_n(0.0, block.len()), &mut limited);
            }
        }
        limited
    }

    /// Takes a sample of each channel, and adds those from [`AHEAD`] seconds ago to `limited`.
    fn push(&mut self, samples: impl Iterator<Item = f64> + Clone, limited: &mut Block) {
        let peak = samples.clone().fold(0.0, |peak: f64, sample| peak.max(sample.abs()));
        let allowed = if peak > self.highest { self.highest / peak } else { 1.0 };
        while self.peaks.back().is_some_and(|(_, gain)| *gain >= allowed) {
            self.peaks.pop_back();
        }
        self.peaks.push_back((self.position, allowed));
        while self.peaks[0].0 + (self.ahead as u64) < self.position {
            self.peaks.pop_front();
        }
        self.position += 1;
        self.gain = (self.gain + (1.0 - self.gain) * self.step_back).min(self.peaks[0].1);
        self.sum += self.gain - self.gains.pop_front().unwrap_or(1.0);
        self.gains.push_back(self.gain);
        let mean = self.sum / self.ahead as f64;
        for ((delayed, limited), sample) in self.delayed.iter_mut().zip(limited).zip(samples) {
            delayed.push_back(sample);
            if delayed.len() > self.ahead {
                limited.extend(delayed.pop_front().map(|sample| sample * mean));
            }
        }
    }
}
