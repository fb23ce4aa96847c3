//! A constant gain, and a look-ahead peak limiter.

use audio_decode::block::{Block, frames};
use std::collections::VecDeque;

/// The true-peak limit of EBU R 128: -1 dBTP. Lossy encoding may exceed it.
pub const PEAK_MAX: f64 = 0.891;

/// Look-ahead (and attack) time and release time of the limiter.
const LOOKAHEAD_SECONDS: f64 = 0.005;
const RELEASE_SECONDS: f64 = 0.1;

#[derive(Clone)]
pub struct Gain {
    pub factor: f64,
    pub limiter: Option<Limiter>,
}

impl Gain {
    pub fn apply(&mut self, mut block: Block, is_end: bool) -> Block {
        block.iter_mut().flatten().for_each(|sample| *sample *= self.factor);
        match &mut self.limiter {
            Some(limiter) => limiter.apply(&block, is_end),
            None => block,
        }
    }
}

/// A limiter that keeps all samples at or below a ceiling.
///
/// The gain is a moving average of the minimum allowed gain in the look-ahead window. When a peak
/// leaves the delay line, it has bounded every term of that average.
#[derive(Clone)]
pub struct Limiter {
    pub ceiling: f64,
    /// Length of the look-ahead window, in frames.
    lookahead: usize,
    /// Fraction of the gain reduction that is released per frame.
    release: f64,
    delayed: Vec<VecDeque<f64>>,
    /// Monotonic queue of positions and allowed gains in the window, with the minimum in front.
    peaks: VecDeque<(u64, f64)>,
    position: u64,
    gain: f64,
    /// The terms of the moving average, and their sum.
    gains: VecDeque<f64>,
    sum: f64,
}

impl Limiter {
    pub fn new(rate: u32) -> Self {
        let lookahead = (f64::from(rate) * LOOKAHEAD_SECONDS).ceil() as usize;
        Self {
            ceiling: PEAK_MAX,
            lookahead,
            release: 1.0 / (f64::from(rate) * RELEASE_SECONDS),
            delayed: vec![],
            peaks: VecDeque::new(),
            position: 0,
            gain: 1.0,
            gains: vec![1.0; lookahead].into(),
            sum: lookahead as f64,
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
            for _ in 0..self.lookahead {
                self.push(std::iter::repeat_n(0.0, block.len()), &mut limited);
            }
        }
        limited
    }

    /// Takes one frame, and appends the frame that leaves the delay line to `limited`.
    fn push(&mut self, samples: impl Iterator<Item = f64> + Clone, limited: &mut Block) {
        let peak = samples.clone().fold(0.0, |peak: f64, sample| peak.max(sample.abs()));
        let allowed = if peak > self.ceiling { self.ceiling / peak } else { 1.0 };
        while self.peaks.back().is_some_and(|(_, gain)| *gain >= allowed) {
            self.peaks.pop_back();
        }
        self.peaks.push_back((self.position, allowed));
        while self.peaks[0].0 + (self.lookahead as u64) < self.position {
            self.peaks.pop_front();
        }
        self.position += 1;
        self.gain = (self.gain + (1.0 - self.gain) * self.release).min(self.peaks[0].1);
        self.sum += self.gain - self.gains.pop_front().unwrap_or(1.0);
        self.gains.push_back(self.gain);
        let mean = self.sum / self.lookahead as f64;
        for ((delayed, limited), sample) in self.delayed.iter_mut().zip(limited).zip(samples) {
            delayed.push_back(sample);
            if delayed.len() > self.lookahead {
                limited.extend(delayed.pop_front().map(|sample| sample * mean));
            }
        }
    }
}
