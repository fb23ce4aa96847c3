//! Voice activity detection by the energy in mel bands. Whisper invents words for silence and
//! steady noise, and starts a segment at the start of its chunk, however late the speech begins.
//!
//! Speech varies in loudness from one syllable to the next. So does the total energy of rumble,
//! which has few frequencies. Each band is therefore compared with its own noise floor: the mean of
//! these ratios is the same for noise of any color and level. The detector errs toward activity:
//! music and clatter are left to the model.

use std::ops::Range;

use crate::math::add;

use super::log_mel::{LogMel, N_FFT, SAMPLE_RATE};

/// Frames of 100 ms, in which the energy of steady noise varies little. Their windows overlap by
/// half.
const FRAME_SAMPLES: usize = SAMPLE_RATE / 10;
const FRAME_WINDOWS: usize = 2 * FRAME_SAMPLES / N_FFT - 1;

/// The bands are the mel bins up to 5 kHz. Codecs switch higher frequencies on and off.
const MEL_BINS: usize = 24;
const BANDS: usize = 20;

/// The energy of a band that is silent in any case: that of white noise at -80 dBFS.
const SILENT_ENERGY: f32 = 3.75e-8;

/// The noise floor is measured in the second before a frame, and in the second after it.
const FLOOR_FRAMES: usize = 11;

/// The mean ratio to the noise floor in an active frame. Steady noise has 1.3, and rarely 1.9.
const RATIO_MIN: f32 = 2.25;

/// Breath and clicks are no speech, so a faint frame and one of its neighbors need 9 dB.
const FAINT_RATIO_MIN: f32 = 8.0;

/// A frame is faint if a second of the frames within 30 seconds of it has 20 dB more.
const LOUDER_RATIO_MIN: f32 = 100.0;
const LOUDER_FRAMES_MIN: usize = 10;
const SURROUNDING_FRAMES: usize = 300;

/// The energy in each band.
type Frame = [f32; BANDS];

/// Whether each frame is active.
pub struct Activity(Vec<bool>);

impl Activity {
    pub fn detect(samples: &[f32]) -> Self {
        let frames = frames(samples);
        let totals: Vec<f32> = frames.iter().map(|frame| frame.iter().sum()).collect();
        let ratios: Vec<f32> = (0..frames.len()).map(|at| ratio_to_floor(&frames, at)).collect();
        let is_faint = |at: usize| {
            let is_louder = |other: &&f32| **other > LOUDER_RATIO_MIN * totals[at];
            around(&totals, at, SURROUNDING_FRAMES).filter(is_louder).count() >= LOUDER_FRAMES_MIN
        };
        let is_distinct = |at: usize| {
            let is_high = |ratio: &&f32| **ratio > FAINT_RATIO_MIN;
            is_high(&&ratios[at]) && around(&ratios, at, 1).filter(is_high).count() > 1
        };
        let is_active = |at: usize| ratios[at] > RATIO_MIN && (is_distinct(at) || !is_faint(at));
        Self((0..frames.len()).map(is_active).collect())
    }

    /// Shrinks a range of samples to its first and its last active frame.
    pub fn within(&self, samples: Range<usize>) -> Option<Range<usize>> {
        let frames = samples.start / FRAME_SAMPLES..samples.end.div_ceil(FRAME_SAMPLES);
        let mut active =
            frames.filter(|frame| !samples.is_empty() && self.0.get(*frame) == Some(&true));
        let first = active.next()?;
        let last = active.next_back().unwrap_or(first);
        Some(samples.start.max(first * FRAME_SAMPLES)..samples.end.min((last + 1) * FRAME_SAMPLES))
    }
}

fn frames(samples: &[f32]) -> Vec<Frame> {
    let frames = samples.chunks_exact(FRAME_SAMPLES);
    let windows = frames.flat_map(|frame| frame.windows(N_FFT).step_by(N_FFT / 2));
    let mean = |windows: &[f32]| {
        let mut sums = [0.0; BANDS];
        windows.chunks_exact(MEL_BINS).for_each(|bins| add(&mut sums, &bins[..BANDS]));
        sums.map(|sum| SILENT_ENERGY + sum / FRAME_WINDOWS as f32)
    };
    let energies = LogMel::new(MEL_BINS).energies(windows);
    energies.chunks_exact(FRAME_WINDOWS * MEL_BINS).map(mean).collect()
}

/// Returns the mean ratio of a frame's bands to their noise floors. The higher of the two floors
/// counts, so that noise may begin, end or change its level.
fn ratio_to_floor(frames: &[Frame], at: usize) -> f32 {
    let floor = |first: usize, band: usize| {
        let first = first.min(frames.len().saturating_sub(FLOOR_FRAMES));
        frames[first..].iter().take(FLOOR_FRAMES).map(|frame| frame[band]).fold(f32::MAX, f32::min)
    };
    let before = at.saturating_sub(FLOOR_FRAMES - 1);
    let ratio = |band: usize| frames[at][band] / floor(before, band).max(floor(at, band));
    (0..BANDS).map(ratio).sum::<f32>() / BANDS as f32
}

fn around(values: &[f32], at: usize, distance: usize) -> impl Iterator<Item = &f32> {
    values[at.saturating_sub(distance)..values.len().min(at + distance + 1)].iter()
}
