//! One transformer layer: attention and a feed-forward network.

use crate::math::{Activation, Norm};
use crate::quantized::QuantizedMatrix;

#[derive(Debug)]
pub struct Layer {
    pub attention_norm: Norm,
    /// The fused query, key and value projections.
    pub qkv_proj: QuantizedMatrix,
    pub o_proj: QuantizedMatrix,
    pub cross_attention: Option<CrossAttention>,
    pub ffn_norm: Norm,
    /// In a gated network, the first half of the rows is the gate projection.
    pub up_proj: QuantizedMatrix,
    pub down_proj: QuantizedMatrix,
}

/// Attention to the output of an encoder.
#[derive(Debug)]
pub struct CrossAttention {
    pub norm: Norm,
    pub q_proj: QuantizedMatrix,
    pub kv_proj: QuantizedMatrix,
    pub o_proj: QuantizedMatrix,
}

/// The nonlinearity between the up and down projections.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FeedForward {
    pub activation: Activation,
    /// Whether the activation gates a second projection, as in SwiGLU and GEGLU.
    pub is_gated: bool,
}

impl FeedForward {
    pub const fn ungated(activation: Activation) -> Self {
        Self { activation, is_gated: false }
    }

    fn apply(self, mut projected: Vec<f32>, width: usize) -> Vec<f32> {
        if !self.is_gated {
            self.activation.apply(&mut projected);
            return projected;
        }
        let mut hidden = Vec::with_capacity(projected.len() / 2);
        for row in projected.chunks_exact(width) {
            let (gates, values) = row.split_at(width / 2);
            let start = hidden.len();
            hidden.extend_from_slice(gates);
            self.activation.apply(&mut hidden[start..]);
            hidden[start..].iter_mut().zip(values).for_each(|(gate, value)| *gate *= value);
        }
        hidden
    }
}

impl Layer {
    /// Applies the feed-forward network.
    pub fn feed_forward(&self, hidden: &[f32], feed_forward: FeedForward) -> Vec<f32> {
        self.down_proj
            .forward(&feed_forward.apply(self.up_proj.forward(hidden), self.up_proj.rows()))
    }
}
