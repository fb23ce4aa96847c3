//! The Whisper decoder, and the BART-style layers that it shares with the encoder.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::layer::{CrossAttention, FeedForward, Layer};
use crate::math::Activation;
use crate::weights::Weights;

use super::{Decoder, Positions, TokenEmbeddings};

pub const EPSILON: f32 = 1e-5;

pub fn load(weights: &Weights, config: &Config) -> Result<Decoder, Failure> {
    let dim = config.count("d_model")?;
    let context_length = config.count("max_target_positions")?;
    let vocab_size = config.count("vocab_size")?;
    let ffn_dim = config.count("decoder_ffn_dim")?;
    let part = "model.decoder";
    let embeddings = weights.matrix16(&format!("{part}.embed_tokens.weight"), [vocab_size, dim])?;
    let positions =
        weights.read(&format!("{part}.embed_positions.weight"), [context_length, dim])?;
    let layers = 0..config.count("decoder_layers")?;
    let layer = |index| layer(weights, &format!("{part}.layers.{index}"), dim, ffn_dim);
    Ok(Decoder {
        dim,
        heads: Heads::multi_head(dim, config.count("decoder_attention_heads")?)?,
        feed_forward: FeedForward::ungated(Activation::from_name(
            config.text("activation_function"),
        )?),
        embeddings: TokenEmbeddings::Tied(embeddings),
        positions: Positions::Learned(positions),
        layers: layers.map(layer).collect::<Result<_, Failure>>()?,
        norm: weights.norm(&format!("{part}.layer_norm"), dim, EPSILON)?,
        context_length,
    })
}

/// Loads a layer, with cross-attention if the checkpoint has it.
pub fn layer(
    weights: &Weights,
    prefix: &str,
    dim: usize,
    ffn_dim: usize,
) -> Result<Layer, Failure> {
    let name = |part: &str| format!("{prefix}.{part}");
    let all = |kind: &str, parts: &[&str]| -> Vec<_> {
        parts.iter().map(|part| (name(&format!("{kind}.{part}_proj")), dim)).collect()
    };
    let cross_attention = match weights.contains(&name("encoder_attn.q_proj.weight")) {
        true => Some(CrossAttention {
            norm: weights.norm(&name("encoder_attn_layer_norm"), dim, EPSILON)?,
            q_proj: weights.fused(&all("encoder_attn", &["q"]), dim)?,
            kv_proj: weights.fused(&all("encoder_attn", &["k", "v"]), dim)?,
            o_proj: weights.fused(&all("encoder_attn", &["out"]), dim)?,
        }),
        false => None,
    };
    Ok(Layer {
        attention_norm: weights.norm(&name("self_attn_layer_norm"), dim, EPSILON)?,
        qkv_proj: weights.fused(&all("self_attn", &["q", "k", "v"]), dim)?,
        o_proj: weights.fused(&all("self_attn", &["out"]), dim)?,
        cross_attention,
        ffn_norm: weights.norm(&name("final_layer_norm"), dim, EPSILON)?,
        up_proj: weights.linear(&name("fc1"), ffn_dim, dim)?,
        down_proj: weights.linear(&name("fc2"), dim, ffn_dim)?,
    })
}
