//! The half of Whisper that hears: 30 seconds of sound become a vector for each 20 milliseconds.

use crate::attention::Heads;
use crate::config::Config;
use crate::decoder::whisper::{EPSILON, layer};
use crate::encoder::{Encoder, Order, Whole};
use crate::failure::Failure;
use crate::float::{Activation, Norm, add};
use crate::layer::Middle;
use crate::matrix::Matrix;
use crate::tensors::Tensors;

use super::spectrum::Spectrum;

/// Neighbours that a filter sees.
const NEIGHBOURS: usize = 3;

#[derive(Debug)]
pub struct Ear {
    spectrum: Spectrum,
    filters: [Matrix; 2],
    positions: Vec<f32>,
    encoder: Encoder,
    norm: Norm,
}

impl Ear {
    pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Self, Failure> {
        let width = config.count("d_model")?;
        let bands = config.count("num_mel_bins")?;
        let inner = config.count("encoder_ffn_dim")?;
        let part = "model.encoder";
        let filters = [
            filter(tensors, &format!("{part}.conv1"), [width, bands])?,
            filter(tensors, &format!("{part}.conv2"), [width, width])?,
        ];
        let moments = config.count("max_source_positions")?;
        let positions = format!("{part}.embed_positions.weight");
        let positions = tensors.read(&positions, [moments, width])?;
        let layers = 0..config.count("encoder_layers")?;
        let layer = |index| layer(tensors, &format!("{part}.layers.{index}"), width, inner);
        let encoder = Encoder {
            heads: Heads::of(width, config.count("encoder_attention_heads")?)?,
            middle: Middle::plain(Activation::named(config.text("activation_function"))?),
            order: Order::NormFirst,
            layers: layers.map(layer).collect::<Result<_, Failure>>()?,
        };
        let norm = tensors.norm(&format!("{part}.layer_norm"), width, EPSILON)?;
        Ok(Self { spectrum: Spectrum::new(bands), filters, positions, encoder, norm })
    }

    /// Returns a row for each 20 milliseconds of 30 seconds.
    pub fn hear(&self, sound: &[f32]) -> Vec<f32> {
        let [first, second] = &self.filters;
        let rows = filtered(first, &self.spectrum.of(sound), 1);
        let mut rows = filtered(second, &rows, 2);
        add(&mut rows, &self.positions);
        let moments = rows.len() / self.encoder.heads.query_width();
        self.encoder.apply(&mut rows, &[Whole { tokens: moments, nearby: None }]);
        self.norm.apply(&mut rows);
        rows
    }
}

/// Reads a filter. In the file, each channel has its three neighbours together. Here each neighbour
/// has its channels together, as a piece of the sound lies in memory.
fn filter(tensors: &mut Tensors, name: &str, shape: [usize; 2]) -> Result<Matrix, Failure> {
    let [rows, channels] = shape;
    let mut matrix = Matrix::new(NEIGHBOURS * channels, rows);
    let mut turned = vec![0.0; NEIGHBOURS * channels];
    tensors.rows(&format!("{name}.weight"), [rows, channels * NEIGHBOURS], |row| {
        for (channel, weights) in row.chunks_exact(NEIGHBOURS).enumerate() {
            let steps = weights.iter().enumerate();
            steps.for_each(|(step, weight)| turned[step * channels + channel] = *weight);
        }
        matrix.push(&turned);
    })?;
    matrix.bias = tensors.read(&format!("{name}.bias"), [1, rows])?;
    Ok(matrix)
}

/// Applies a filter at each `step`th row, which sees the rows before and behind it.
fn filtered(filter: &Matrix, rows: &[f32], step: usize) -> Vec<f32> {
    let channels = filter.width() / NEIGHBOURS;
    let mut padded = vec![0.0; channels];
    padded.extend_from_slice(rows);
    padded.resize(padded.len() + channels, 0.0);
    let moments = (0..rows.len() / channels).step_by(step);
    let pieces = moments.flat_map(|at| &padded[at * channels..][..filter.width()]);
    let mut found = filter.times(&pieces.copied().collect::<Vec<_>>());
    Activation::Gelu.apply(&mut found);
    found
}
