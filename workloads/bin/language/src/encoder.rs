//! Transformer encoders, with bidirectional attention.

use crate::attention::{Heads, Mask};

use crate::layer::{FeedForward, Layer};
use crate::math::add;
use crate::position_bias::PositionBias;

/// Position of the layer norms.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum NormPlacement {
    /// Before attention and the feed-forward network.
    Pre,
    /// After each residual addition.
    Post,
}

/// One sequence of a packed batch.
#[derive(Debug)]
pub struct Sequence {
    pub tokens: usize,
    pub bias: Option<PositionBias>,
}

#[derive(Debug)]
pub struct Encoder {
    pub heads: Heads,
    pub feed_forward: FeedForward,
    pub norm_placement: NormPlacement,
    pub layers: Vec<Layer>,
}

impl Encoder {
    /// Updates the hidden states in place. A packed batch is faster than separate sequences.
    pub fn apply(&self, hidden: &mut [f32], sequences: &[Sequence]) {
        for layer in &self.layers {
            let attend = |hidden: &[f32]| {
                let output = self.attend(&layer.qkv_proj.forward(hidden), sequences);
                layer.o_proj.forward(&output)
            };
            let feed_forward = |hidden: &[f32]| layer.feed_forward(hidden, self.feed_forward);
            match self.norm_placement {
                NormPlacement::Pre => {
                    let output = attend(&layer.attention_norm.forward(hidden));
                    add(hidden, &output);
                    let output = feed_forward(&layer.ffn_norm.forward(hidden));
                    add(hidden, &output);
                }
                NormPlacement::Post => {
                    let output = attend(hidden);
                    add(hidden, &output);
                    layer.attention_norm.apply(hidden);
                    let output = feed_forward(hidden);
                    add(hidden, &output);
                    layer.ffn_norm.apply(hidden);
                }
            }
        }
    }

    /// Applies self-attention within each sequence. Each row has queries, keys and values.
    fn attend(&self, mut hidden: &[f32], sequences: &[Sequence]) -> Vec<f32> {
        let width = self.heads.width();
        let mut output = Vec::with_capacity(hidden.len() / 3);
        for sequence in sequences {
            let (qkv, rest) = hidden.split_at(sequence.tokens * 3 * width);
            let mut cache = self.heads.new_cache();
            for row in qkv.chunks_exact(3 * width) {
                cache.push(&row[width..2 * width], &row[2 * width..]);
            }
            let mask = (&cache, Mask::None);
            output.extend(self.heads.attend((qkv, 3 * width), mask, sequence.bias.as_ref()));
            hidden = rest;
        }
        output
    }
}
