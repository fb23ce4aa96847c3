//! T5, an encoder-decoder model.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::encoder::{Encoder, NormPlacement, Sequence};
use crate::layer::{CrossAttention, FeedForward, Layer};
use crate::math::{Activation, Norm};
use crate::position_bias::RelativePositionBias;
use crate::weights::Weights;

use super::{Decoder, DecoderState, Positions, TokenEmbeddings};

/// Maximum input length. T5 is trained on 512 tokens, and its quality drops beyond that.
pub const TOKENS_MAX: usize = 2048;

#[derive(Debug)]
pub struct T5Encoder {
    encoder: Encoder,
    relative_bias: RelativePositionBias,
    norm: Norm,
    /// The first token of every output.
    pub decoder_start_token: u32,
}

impl T5Encoder {
    /// Encodes the input, and returns a decoder state that attends to it.
    pub fn encode(&self, tokens: &[u32], decoder: &Decoder) -> DecoderState {
        let mut hidden = decoder.embed(tokens);
        let bias = Some(self.relative_bias.bidirectional(tokens.len()));
        self.encoder.apply(&mut hidden, &[Sequence { tokens: tokens.len(), bias }]);
        self.norm.apply(&mut hidden);
        decoder.init_state(&hidden)
    }
}

pub fn load(weights: &Weights, config: &Config) -> Result<(T5Encoder, Decoder), Failure> {
    let dim = config.count("d_model")?;
    let count = config.count("num_heads")?;
    let heads = Heads { count, head_dim: config.count("d_kv")?, scale: 1.0 };
    let epsilon = config.float("layer_norm_epsilon", 1e-6);
    let feed_forward = match config.text("feed_forward_proj") {
        "" => FeedForward::ungated(Activation::Relu),
        // Transformers uses the tanh approximation here.
        "gated-gelu" => FeedForward { activation: Activation::GeluTanh, is_gated: true },
        name => match name.strip_prefix("gated-") {
            Some(name) => FeedForward { activation: Activation::from_name(name)?, is_gated: true },
            None => FeedForward::ungated(Activation::from_name(name)?),
        },
    };
    let (ffn_dim, is_gated) = (config.count("d_ff")?, feed_forward.is_gated);
    let sizes = Sizes { dim, heads: heads.width(), ffn_dim, epsilon, is_gated };
    let vocab_size = config.count("vocab_size")?;
    let shape = [vocab_size, dim];
    let layers = config.count("num_layers")?;
    let decoder_layers = config.optional_count("num_decoder_layers")?.unwrap_or(layers);
    let bias_name =
        |part: &str| format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias.weight");
    let encoder = T5Encoder {
        encoder: Encoder {
            heads,
            feed_forward,
            norm_placement: NormPlacement::Pre,
            layers: sizes.layers(weights, "encoder", layers)?,
        },
        relative_bias: RelativePositionBias::load(weights, &bias_name("encoder"), count)?,
        norm: weights.norm("encoder.final_layer_norm", dim, epsilon)?,
        decoder_start_token: config.value("decoder_start_token_id").as_u64().unwrap_or_default()
            as u32,
    };
    let mut norm = weights.norm("decoder.final_layer_norm", dim, epsilon)?;
    // The original T5 scales the hidden states before the language-model head. Transformers 4 and
    // 5 turn that off with different keys.
    let [is_untied, is_unscaled] =
        ["tie_word_embeddings", "scale_decoder_outputs"].map(|key| config.value(key) == false);
    if config.text("model_type") == "t5" && !is_untied && !is_unscaled {
        let scale = 1.0 / (dim as f32).sqrt();
        norm.weight.iter_mut().for_each(|weight| *weight *= scale);
    }
    // Transformers 5 says "tied" of each model, and uses the head of the checkpoint.
    let embeddings = if is_untied || weights.contains("lm_head.weight") {
        let input = weights.linear("shared", vocab_size, dim)?;
        TokenEmbeddings::Untied { input, lm_head: weights.matrix16("lm_head.weight", shape)? }
    } else {
        TokenEmbeddings::Tied(weights.matrix16("shared.weight", shape)?)
    };
    let relative_bias = RelativePositionBias::load(weights, &bias_name("decoder"), count)?;
    let decoder = Decoder {
        dim,
        heads,
        feed_forward,
        embeddings,
        positions: Positions::Relative(relative_bias),
        layers: sizes.layers(weights, "decoder", decoder_layers)?,
        norm,
        context_length: TOKENS_MAX,
    };
    Ok((encoder, decoder))
}

struct Sizes {
    dim: usize,
    /// Number of heads times `d_kv`.
    heads: usize,
    ffn_dim: usize,
    epsilon: f32,
    is_gated: bool,
}

impl Sizes {
    fn layers(&self, weights: &Weights, part: &str, count: usize) -> Result<Vec<Layer>, Failure> {
        (0..count).map(|at| self.layer(weights, &format!("{part}.block.{at}"))).collect()
    }

    fn layer(&self, weights: &Weights, block: &str) -> Result<Layer, Failure> {
        let Self { dim, heads, ffn_dim, epsilon, is_gated } = *self;
        let name = |sublayer: usize, part: &str| format!("{block}.layer.{sublayer}.{part}");
        let all = |sublayer: usize, kind: &str, parts: &[&str]| -> Vec<_> {
            parts.iter().map(|part| (name(sublayer, &format!("{kind}.{part}")), heads)).collect()
        };
        let cross_attention = match weights.contains(&name(1, "EncDecAttention.q.weight")) {
            true => Some(CrossAttention {
                norm: weights.norm(&name(1, "layer_norm"), dim, epsilon)?,
                q_proj: weights.fused(&all(1, "EncDecAttention", &["q"]), dim)?,
                kv_proj: weights.fused(&all(1, "EncDecAttention", &["k", "v"]), dim)?,
                o_proj: weights.linear(&name(1, "EncDecAttention.o"), dim, heads)?,
            }),
            false => None,
        };
        let last = 1 + usize::from(cross_attention.is_some());
        let up_proj = if is_gated { &["wi_0", "wi_1"][..] } else { &["wi"] };
        let up_proj =
            up_proj.iter().map(|part| (name(last, &format!("DenseReluDense.{part}")), ffn_dim));
        Ok(Layer {
            attention_norm: weights.norm(&name(0, "layer_norm"), dim, epsilon)?,
            qkv_proj: weights.fused(&all(0, "SelfAttention", &["q", "k", "v"]), dim)?,
            o_proj: weights.linear(&name(0, "SelfAttention.o"), dim, heads)?,
            cross_attention,
            ffn_norm: weights.norm(&name(last, "layer_norm"), dim, epsilon)?,
            up_proj: weights.fused(&up_proj.collect::<Vec<_>>(), dim)?,
            down_proj: weights.linear(&name(last, "DenseReluDense.wo"), dim, ffn_dim)?,
        })
    }
}
