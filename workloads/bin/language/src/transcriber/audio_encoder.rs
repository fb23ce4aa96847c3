//! The Whisper encoder: 30 seconds of audio become one hidden state for every 20 ms.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::decoder::whisper::{EPSILON, layer};
use crate::encoder::{Encoder, NormPlacement, Sequence};
use crate::layer::FeedForward;
use crate::math::{Activation, Norm, add};
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

use super::log_mel::LogMel;

/// Kernel size of both convolutions.
const KERNEL_SIZE: usize = 3;

#[derive(Debug)]
pub struct AudioEncoder {
    log_mel: LogMel,
    convolutions: [QuantizedMatrix; 2],
    positions: Vec<f32>,
    encoder: Encoder,
    norm: Norm,
}

impl AudioEncoder {
    pub fn load(weights: &Weights, config: &Config) -> Result<Self, Failure> {
        let dim = config.count("d_model")?;
        let mel_bins = config.count("num_mel_bins")?;
        let ffn_dim = config.count("encoder_ffn_dim")?;
        let part = "model.encoder";
        let convolutions = [
            load_conv1d(weights, &format!("{part}.conv1"), [dim, mel_bins])?,
            load_conv1d(weights, &format!("{part}.conv2"), [dim, dim])?,
        ];
        let frames = config.count("max_source_positions")?;
        let positions = format!("{part}.embed_positions.weight");
        let positions = weights.read(&positions, [frames, dim])?;
        let layers = 0..config.count("encoder_layers")?;
        let layer = |index| layer(weights, &format!("{part}.layers.{index}"), dim, ffn_dim);
        let encoder = Encoder {
            heads: Heads::multi_head(dim, config.count("encoder_attention_heads")?)?,
            feed_forward: FeedForward::ungated(Activation::from_name(
                config.text("activation_function"),
            )?),
            norm_placement: NormPlacement::Pre,
            layers: layers.map(layer).collect::<Result<_, Failure>>()?,
        };
        let norm = weights.norm(&format!("{part}.layer_norm"), dim, EPSILON)?;
        Ok(Self { log_mel: LogMel::new(mel_bins), convolutions, positions, encoder, norm })
    }

    /// Returns the hidden states for one chunk of audio.
    pub fn forward(&self, samples: &[f32]) -> Vec<f32> {
        let [first, second] = &self.convolutions;
        let rows = conv1d_gelu(first, &self.log_mel.compute(samples), 1);
        let mut rows = conv1d_gelu(second, &rows, 2);
        add(&mut rows, &self.positions);
        let frames = rows.len() / self.encoder.heads.width();
        self.encoder.apply(&mut rows, &[Sequence { tokens: frames, bias: None }]);
        self.norm.apply(&mut rows);
        rows
    }
}

/// Loads a convolution as a matrix. The checkpoint has the layout [channel, tap]; the matrix has
/// [tap, channel], which is the layout of consecutive input frames.
fn load_conv1d(
    weights: &Weights,
    name: &str,
    shape: [usize; 2],
) -> Result<QuantizedMatrix, Failure> {
    let [rows, channels] = shape;
    let mut matrix = QuantizedMatrix::new(KERNEL_SIZE * channels, rows);
    let mut reordered = vec![0.0; KERNEL_SIZE * channels];
    weights.for_each_row(&format!("{name}.weight"), [rows, channels * KERNEL_SIZE], |row| {
        for (channel, taps) in row.chunks_exact(KERNEL_SIZE).enumerate() {
            let taps = taps.iter().enumerate();
            taps.for_each(|(tap, weight)| reordered[tap * channels + channel] = *weight);
        }
        matrix.push(&reordered);
    })?;
    matrix.bias = weights.read(&format!("{name}.bias"), [1, rows])?;
    Ok(matrix)
}

/// Applies a convolution with a padding of 1, followed by GELU.
fn conv1d_gelu(convolution: &QuantizedMatrix, rows: &[f32], stride: usize) -> Vec<f32> {
    let channels = convolution.width() / KERNEL_SIZE;
    let mut padded = vec![0.0; channels];
    padded.extend_from_slice(rows);
    padded.resize(padded.len() + channels, 0.0);
    let frames = (0..rows.len() / channels).step_by(stride);
    let patches = frames.flat_map(|at| &padded[at * channels..][..convolution.width()]);
    let mut output = convolution.forward(&patches.copied().collect::<Vec<_>>());
    Activation::Gelu.apply(&mut output);
    output
}
