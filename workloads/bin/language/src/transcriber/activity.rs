//! Voice activity detection by energy. Whisper invents words for silence and steady noise, and
//! starts a segment at the start of its chunk, however late the speech begins.
//!
//! Speech varies in loudness from one syllable to the next. The detector errs toward activity:
//! music and clatter are left to the model.

use std::ops::Range;

use crate::math::sum;

use super::log_mel::SAMPLE_RATE;

/// Frames of 100 ms, in which the energy of steady noise varies little.
const FRAME_SAMPLES: usize = SAMPLE_RATE / 10;

/// Mean square of a frame that is silent in any case: -80 dBFS.
const SILENT_ENERGY: f32 = 1e-8;

/// An active frame has 3 dB more than the quietest of the frames within a second of it.
const ENERGY_RATIO_MIN: f32 = 2.0;
const NEIGHBORS: usize = 10;

/// Rumble and other colored noise vary by more than 3 dB. So a faint frame needs 9 dB, before and
/// after it.
const FAINT_ENERGY_RATIO_MIN: f32 = 8.0;

/// A frame is faint if a second of the frames within 30 seconds of it has 20 dB more.
const LOUDER_RATIO_MIN: f32 = 100.0;
const LOUDER_FRAMES_MIN: usize = 10;
const SURROUNDING_FRAMES: usize = 300;

/// Whether each frame is active.
pub struct Activity(Vec<bool>);

impl Activity {
    pub fn detect(samples: &[f32]) -> Self {
        let energy = |frame: &[f32]| sum(frame, |x| x * x) / frame.len() as f32;
        // The differences of samples show speech under a louder hum.
        let treble = |frame: &[f32]| {
            energy(&frame.windows(2).map(|pair| pair[1] - pair[0]).collect::<Vec<_>>())
        };
        let frames = samples.chunks_exact(FRAME_SAMPLES);
        let bands: [Vec<f32>; 2] =
            [frames.clone().map(energy).collect(), frames.map(treble).collect()];
        let is_active = |at| bands.iter().any(|energies| stands_out(energies, at));
        Self((0..bands[0].len()).map(is_active).collect())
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

fn stands_out(energies: &[f32], at: usize) -> bool {
    let energy = energies[at];
    let before = |frames| &energies[at.saturating_sub(frames)..=at];
    let after = |frames: usize| &energies[at..energies.len().min(at + frames + 1)];
    let [floor_before, floor_after] = [before(NEIGHBORS), after(NEIGHBORS)]
        .map(|near| near.iter().copied().fold(f32::MAX, f32::min));
    let is_faint = || {
        let surrounding = before(SURROUNDING_FRAMES).iter().chain(after(SURROUNDING_FRAMES));
        surrounding.filter(|other| **other > LOUDER_RATIO_MIN * energy).count() >= LOUDER_FRAMES_MIN
    };
    energy > SILENT_ENERGY.max(ENERGY_RATIO_MIN * floor_before.min(floor_after))
        && (energy > FAINT_ENERGY_RATIO_MIN * floor_before.max(floor_after) || !is_faint())
}
