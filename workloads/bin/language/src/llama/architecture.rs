//! The hyperparameters of a model, and the rules that keep its graph valid.

use runtime::Failure;

use super::rope::Rope;
use crate::graph::{RopePairs, VALUE_MAX};
use crate::math::Activation;

/// Limits that keep a graph within those of the host. The largest models stay far below them.
const WIDTH_MAX: usize = 1 << 17;
const EXPERTS_WIDTH_MAX: usize = 1 << 16;
const VOCAB_SIZE_MAX: usize = 1 << 19;
pub const LAYERS_MAX: usize = 512;
const EXPERTS_MAX: usize = 1024;
const ACTIVE_EXPERTS_MAX: usize = 64;
const CONVOLUTION_MAX: usize = 16;
const STATE_SIZE_MAX: usize = 256;

#[derive(Clone, Debug)]
pub struct Architecture {
    pub vocab_size: usize,
    pub context_length: usize,
    pub dim: usize,
    pub epsilon: f32,
    pub activation: Activation,
    pub scales: Scales,
    pub rope: Rope,
    /// The RoPE of the layers with a sliding window, if it differs.
    pub window_rope: Option<Rope>,
    pub rope_pairs: RopePairs,
    pub layers: Vec<LayerShape>,
    /// Whether the embeddings are also the language-model head.
    pub is_tied: bool,
    pub extras: Extras,
}

#[derive(Clone, Copy, Debug)]
pub struct Scales {
    pub embedding: f32,
    pub attention: f32,
    /// The factor of each block's output.
    pub residual: f32,
    pub logits: f32,
}

/// The parts that Llama does not have.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extras {
    pub style: BlockStyle,
    pub experts: Option<Experts>,
    pub temperature: Option<Temperature>,
    /// Logits are `cap * tanh(logit / cap)`.
    pub logit_cap: Option<f32>,
    /// The width of the embedding that each layer has for a token.
    pub per_layer_dim: Option<usize>,
    /// Whether the output is the last hidden state instead of the logits.
    pub is_embedder: bool,
}

/// The families whose blocks differ from Llama's in more than their tensors show.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum BlockStyle {
    #[default]
    Llama,
    /// Attention has sinks, and the experts clamp their activations.
    GptOss,
    /// Each query has a gate for the output of its head.
    Qwen35,
    /// Values are normalized, and the experts run beside a dense block.
    Gemma4,
}

#[derive(Clone, Copy, Debug)]
pub struct LayerShape {
    pub mixer: Mixer,
    /// The width of the dense feed-forward block, or of the shared expert.
    pub ffn_dim: Option<usize>,
}

/// The block of a layer that sees earlier tokens.
#[derive(Clone, Copy, Debug)]
pub enum Mixer {
    Attention(Attention),
    DeltaNet(DeltaNet),
}

#[derive(Clone, Copy, Debug)]
pub struct Attention {
    pub q_heads: usize,
    pub kv_heads: usize,
    pub head_dim: usize,
    pub window: Option<usize>,
    pub has_rope: bool,
    /// Whether the keys and values are those of the last layer with the same window.
    pub shares_kv: bool,
}

/// Gated DeltaNet (<https://arxiv.org/abs/2412.06464>), a recurrent layer.
#[derive(Clone, Copy, Debug)]
pub struct DeltaNet {
    pub key_heads: usize,
    pub value_heads: usize,
    pub head_dim: usize,
    /// The number of tokens that the convolution sees.
    pub kernel: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Experts {
    pub count: usize,
    /// The number of experts for one token.
    pub active: usize,
    pub ffn_dim: usize,
}

/// Queries grow with the position, by the factor `1 + scale * ln(1 + floor(position / period))`.
#[derive(Clone, Copy, Debug)]
pub struct Temperature {
    pub scale: f32,
    pub period: usize,
}

impl Scales {
    pub fn of_llama(head_dim: usize) -> Self {
        Self {
            embedding: 1.0,
            attention: 1.0 / (head_dim as f32).sqrt(),
            residual: 1.0,
            logits: 1.0,
        }
    }
}

impl Architecture {
    pub fn check(&self) -> Result<(), Failure> {
        let Scales { embedding, attention, residual, logits } = self.scales;
        let Extras { experts, temperature, logit_cap, per_layer_dim, .. } = self.extras;
        let cap = logit_cap.unwrap_or(1.0);
        let growth = temperature.map_or(0.0, |it| it.scale * 100.0);
        let scales = [embedding, residual, logits, cap, 1.0 / cap, growth];
        let per_layer = per_layer_dim.map(|dim| dim.saturating_mul(self.layers.len()));
        require(is_width(self.dim) && per_layer.is_none_or(is_width), "width of the layers")?;
        require((1..=VOCAB_SIZE_MAX).contains(&self.vocab_size), "size of the vocabulary")?;
        require(self.layers.len() <= LAYERS_MAX, "number of layers")?;
        require((1.0 / VALUE_MAX..=1.0).contains(&self.epsilon), "epsilon of RMSNorm")?;
        require(attention.abs() < VALUE_MAX, "scale of attention")?;
        require(scales.iter().all(|scale| scale.abs() < VALUE_MAX), "scale")?;
        let mut ropes = [&self.rope].into_iter().chain(&self.window_rope);
        require(ropes.all(|rope| rope.is_valid(WIDTH_MAX)), "base, scaling or size of RoPE")?;
        if let Some(Experts { count, active, ffn_dim }) = experts {
            let is_valid = count <= EXPERTS_MAX && active <= count.min(ACTIVE_EXPERTS_MAX);
            require(is_valid, "number of experts")?;
            let widths = [ffn_dim, self.dim].map(|width| width.saturating_mul(active));
            require(
                widths.iter().all(|it| (1..=EXPERTS_WIDTH_MAX).contains(it)),
                "width of the experts",
            )?;
        }
        self.layers.iter().try_for_each(|layer| self.check_layer(layer))
    }

    fn check_layer(&self, layer: &LayerShape) -> Result<(), Failure> {
        let has_experts = self.extras.experts.is_some();
        require(layer.ffn_dim.map_or(has_experts, is_width), "width of the layers")?;
        match layer.mixer {
            Mixer::Attention(Attention { q_heads, kv_heads, head_dim, window, .. }) => {
                let rope = self.window_rope.as_ref().filter(|_| window.is_some());
                let fits = rope.unwrap_or(&self.rope).is_valid(head_dim);
                require(is_width(q_heads.saturating_mul(head_dim)), "width of the layers")?;
                require(q_heads.is_multiple_of(kv_heads), "number of key-value heads")?;
                require(fits, "base, scaling or size of RoPE")
            }
            Mixer::DeltaNet(DeltaNet { key_heads, value_heads, head_dim, kernel }) => require(
                is_width(value_heads.saturating_mul(head_dim).saturating_mul(3))
                    && value_heads.is_multiple_of(key_heads)
                    && head_dim <= STATE_SIZE_MAX
                    && kernel <= CONVOLUTION_MAX,
                "size of the recurrent layers",
            ),
        }
    }
}

fn is_width(width: usize) -> bool {
    (1..=WIDTH_MAX).contains(&width)
}

fn require(holds: bool, setting: &str) -> Result<(), Failure> {
    holds.then_some(()).ok_or_else(|| invalid(setting))
}

pub fn invalid(setting: &str) -> Failure {
    Failure::Input(format!(
        "the model's settings have an invalid or unsupported {setting}; use another model"
    ))
}
