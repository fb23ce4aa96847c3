//! The spectrum of a sound as Whisper hears it: how loud each band is, a hundred times a second.

use std::f64::consts::TAU;

use crate::blocks::{SIDE_MAX, product};

/// Samples a second.
pub const RATE: usize = 16_000;

/// Samples from one moment to the next, and samples of which each moment is made.
const STEP: usize = 160;
const WINDOW: usize = 400;

/// Frequencies of a window, from 0 to half the rate.
const FREQUENCIES: usize = WINDOW / 2 + 1;

/// Moments that are computed together.
const MOMENTS: usize = 60;

/// Samples of the longest part that Whisper hears at once: 30 seconds.
pub const PART: usize = 30 * RATE;

#[derive(Debug)]
pub struct Spectrum {
    bands: usize,
    /// Sines and cosines of each frequency, for each sample of a window.
    waves: Vec<f32>,
    /// The share of each frequency in each band.
    shares: Vec<f32>,
}

impl Spectrum {
    pub fn new(bands: usize) -> Self {
        let turn = |step: usize| TAU * (step % WINDOW) as f64 / WINDOW as f64;
        let mut waves = vec![0.0; WINDOW * 2 * FREQUENCIES];
        for (sample, waves) in waves.chunks_exact_mut(2 * FREQUENCIES).enumerate() {
            // The window is that of Hann.
            let height = 0.5 - 0.5 * libm::cos(turn(sample));
            for frequency in 0..FREQUENCIES {
                let angle = turn(sample * frequency);
                waves[frequency] = (height * libm::sin(angle)) as f32;
                waves[FREQUENCIES + frequency] = (height * libm::cos(angle)) as f32;
            }
        }
        Self { bands, waves, shares: shares(bands) }
    }

    /// Returns the bands of 3,000 moments. Silence follows a shorter sound.
    pub fn of(&self, sound: &[f32]) -> Vec<f32> {
        let mut samples = sound[..sound.len().min(PART)].to_vec();
        samples.resize(PART, 0.0);
        // The sound is mirrored at its ends.
        let half = WINDOW / 2;
        let before = samples[1..=half].iter().rev();
        let behind = samples[PART - half - 1..PART - 1].iter().rev();
        let samples: Vec<f32> = before.chain(&samples).chain(behind).copied().collect();
        let mut bands = Vec::with_capacity(PART / STEP * self.bands);
        const { assert!((PART / STEP).is_multiple_of(MOMENTS) && MOMENTS <= SIDE_MAX) };
        for first in (0..PART / STEP).step_by(MOMENTS) {
            let windows = (first..first + MOMENTS)
                .flat_map(|moment| &samples[moment * STEP..][..WINDOW])
                .copied();
            let found = product(&windows.collect::<Vec<_>>(), &self.waves, WINDOW);
            let power = found.chunks_exact(2 * FREQUENCIES).flat_map(|found| {
                let (sines, cosines) = found.split_at(FREQUENCIES);
                sines.iter().zip(cosines).map(|(s, c)| s * s + c * c)
            });
            let sums = product(&power.collect::<Vec<_>>(), &self.shares, FREQUENCIES);
            bands.extend(sums.iter().map(|sum| libm::log10f(sum.max(1e-10))));
        }
        let most = bands.iter().copied().fold(f32::MIN, f32::max);
        bands.iter_mut().for_each(|band| *band = (band.max(most - 8.0) + 4.0) / 4.0);
        bands
    }
}

/// Returns triangles that are equally wide to the ear, as Slaney's Auditory Toolbox makes them.
fn shares(bands: usize) -> Vec<f32> {
    const LINEAR_HERTZ: f64 = 200.0 / 3.0;
    // From 1,000 Hz on, each step multiplies the frequency.
    let growth = libm::log(6.4) / 27.0;
    let linear_steps = 1_000.0 / LINEAR_HERTZ;
    let hertz = |step: f64| match step < linear_steps {
        true => step * LINEAR_HERTZ,
        false => 1_000.0 * libm::exp((step - linear_steps) * growth),
    };
    let top = linear_steps + libm::log(RATE as f64 / 2.0 / 1_000.0) / growth;
    let edges: Vec<f64> =
        (0..bands + 2).map(|edge| hertz(top * edge as f64 / (bands + 1) as f64)).collect();
    let mut shares = vec![0.0; FREQUENCIES * bands];
    for frequency in 0..FREQUENCIES {
        let hertz = (frequency * RATE) as f64 / WINDOW as f64;
        for (band, edges) in edges.windows(3).enumerate() {
            let rising = (hertz - edges[0]) / (edges[1] - edges[0]);
            let falling = (edges[2] - hertz) / (edges[2] - edges[1]);
            let height = rising.min(falling).max(0.0) * 2.0 / (edges[2] - edges[0]);
            shares[frequency * bands + band] = height as f32;
        }
    }
    shares
}
