//! Whisper's log-mel spectrogram, with 100 frames per second.

use std::f64::consts::TAU;

use crate::matmul_f32::{TILE, matmul};

pub const SAMPLE_RATE: usize = 16_000;

/// Samples between two frames, and samples in one frame.
pub const HOP_LENGTH: usize = 160;
pub const N_FFT: usize = 400;

/// Frequency bins from 0 to the Nyquist frequency.
const FFT_BINS: usize = N_FFT / 2 + 1;

/// Whisper's input length: 30 seconds.
pub const CHUNK_SAMPLES: usize = 30 * SAMPLE_RATE;
const FRAMES: usize = CHUNK_SAMPLES / HOP_LENGTH;

#[derive(Debug)]
pub struct LogMel {
    /// The windowed DFT matrix: sines and cosines of each bin, for each sample of a frame.
    dft: Vec<f32>,
    /// The weight of each frequency bin in each mel bin.
    filter_bank: Vec<f32>,
}

impl LogMel {
    pub fn new(mel_bins: usize) -> Self {
        let phase = |index: usize| TAU * (index % N_FFT) as f64 / N_FFT as f64;
        let mut dft = vec![0.0; N_FFT * 2 * FFT_BINS];
        for (sample, dft) in dft.chunks_exact_mut(2 * FFT_BINS).enumerate() {
            // The Hann window.
            let weight = 0.5 - 0.5 * libm::cos(phase(sample));
            for bin in 0..FFT_BINS {
                let angle = phase(sample * bin);
                dft[bin] = (weight * libm::sin(angle)) as f32;
                dft[FFT_BINS + bin] = (weight * libm::cos(angle)) as f32;
            }
        }
        Self { dft, filter_bank: mel_filter_bank(mel_bins) }
    }

    /// Returns 3,000 frames of mel bins. Shorter audio is padded with silence.
    pub fn compute(&self, audio: &[f32]) -> Vec<f32> {
        let mut samples = audio[..audio.len().min(CHUNK_SAMPLES)].to_vec();
        samples.resize(CHUNK_SAMPLES, 0.0);
        // Reflect padding centers the frames.
        let half = N_FFT / 2;
        let before = samples[1..=half].iter().rev();
        let after = samples[CHUNK_SAMPLES - half - 1..CHUNK_SAMPLES - 1].iter().rev();
        let samples: Vec<f32> = before.chain(&samples).chain(after).copied().collect();
        let mut spectrogram =
            self.energies(samples.windows(N_FFT).step_by(HOP_LENGTH).take(FRAMES));
        spectrogram.iter_mut().for_each(|mel| *mel = libm::log10f(mel.max(1e-10)));
        let max = spectrogram.iter().copied().fold(f32::MIN, f32::max);
        spectrogram.iter_mut().for_each(|mel| *mel = (mel.max(max - 8.0) + 4.0) / 4.0);
        spectrogram
    }

    /// Returns the energy in each mel bin, for each window of [`N_FFT`] samples.
    pub fn energies<'a>(&self, windows: impl Iterator<Item = &'a [f32]>) -> Vec<f32> {
        let mut energies = vec![];
        for batch in Vec::from_iter(windows).chunks(TILE) {
            let output = matmul(&batch.concat(), &self.dft, N_FFT);
            let power = output.chunks_exact(2 * FFT_BINS).flat_map(|output| {
                let (sines, cosines) = output.split_at(FFT_BINS);
                sines.iter().zip(cosines).map(|(s, c)| s * s + c * c)
            });
            energies.extend(matmul(&power.collect::<Vec<_>>(), &self.filter_bank, FFT_BINS));
        }
        energies
    }
}

/// Returns triangular mel filters, with the scale and normalization of Slaney's Auditory Toolbox.
fn mel_filter_bank(mel_bins: usize) -> Vec<f32> {
    const LINEAR_HERTZ: f64 = 200.0 / 3.0;
    // The scale is linear below 1,000 Hz and logarithmic above.
    let log_step = libm::log(6.4) / 27.0;
    let linear_mels = 1_000.0 / LINEAR_HERTZ;
    let hertz = |mel: f64| match mel < linear_mels {
        true => mel * LINEAR_HERTZ,
        false => 1_000.0 * libm::exp((mel - linear_mels) * log_step),
    };
    let top = linear_mels + libm::log(SAMPLE_RATE as f64 / 2.0 / 1_000.0) / log_step;
    let edges: Vec<f64> =
        (0..mel_bins + 2).map(|edge| hertz(top * edge as f64 / (mel_bins + 1) as f64)).collect();
    let mut filter_bank = vec![0.0; FFT_BINS * mel_bins];
    for bin in 0..FFT_BINS {
        let hertz = (bin * SAMPLE_RATE) as f64 / N_FFT as f64;
        for (mel, edges) in edges.windows(3).enumerate() {
            let rising = (hertz - edges[0]) / (edges[1] - edges[0]);
            let falling = (edges[2] - hertz) / (edges[2] - edges[1]);
            let weight = rising.min(falling).max(0.0) * 2.0 / (edges[2] - edges[0]);
            filter_bank[bin * mel_bins + mel] = weight as f32;
        }
    }
    filter_bank
}
