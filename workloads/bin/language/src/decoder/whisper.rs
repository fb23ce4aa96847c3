//! The half of Whisper that writes, and layers with the names of BART, which both halves have.

use crate::attention::Heads;
use crate::config::Config;
use crate::failure::Failure;
use crate::float::Activation;
use crate::layer::{Cross, Layer, Middle};
use crate::tensors::Tensors;

use super::{Decoder, Positions, Words};

pub const EPSILON: f32 = 1e-5;

pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Decoder, Failure> {
    let width = config.count("d_model")?;
    let context = config.count("max_target_positions")?;
    let vocabulary = config.count("vocab_size")?;
    let inner = config.count("decoder_ffn_dim")?;
    let part = "model.decoder";
    let words = tensors.fine_matrix(&format!("{part}.embed_tokens.weight"), [vocabulary, width])?;
    let positions = tensors.read(&format!("{part}.embed_positions.weight"), [context, width])?;
    let layers = 0..config.count("decoder_layers")?;
    let layer = |index| layer(tensors, &format!("{part}.layers.{index}"), width, inner);
    Ok(Decoder {
        width,
        heads: Heads::of(width, config.count("decoder_attention_heads")?)?,
        middle: Middle::plain(Activation::named(config.text("activation_function"))?),
        words: Words::Shared(words),
        positions: Positions::Vectors(positions),
        layers: layers.map(layer).collect::<Result<_, Failure>>()?,
        norm: tensors.norm(&format!("{part}.layer_norm"), width, EPSILON)?,
        context,
    })
}

/// Reads a layer, with attention to an encoder if it has one.
pub fn layer(
    tensors: &mut Tensors,
    prefix: &str,
    width: usize,
    inner: usize,
) -> Result<Layer, Failure> {
    let name = |part: &str| format!("{prefix}.{part}");
    let all = |kind: &str, parts: &[&str]| -> Vec<_> {
        parts.iter().map(|part| (name(&format!("{kind}.{part}_proj")), width)).collect()
    };
    let cross = match tensors.has(&name("encoder_attn.q_proj.weight")) {
        true => Some(Cross {
            norm: tensors.norm(&name("encoder_attn_layer_norm"), width, EPSILON)?,
            queries: tensors.matrix(&all("encoder_attn", &["q"]), width)?,
            keys_and_values: tensors.matrix(&all("encoder_attn", &["k", "v"]), width)?,
            out: tensors.matrix(&all("encoder_attn", &["out"]), width)?,
        }),
        false => None,
    };
    Ok(Layer {
        attention_norm: tensors.norm(&name("self_attn_layer_norm"), width, EPSILON)?,
        attention: tensors.matrix(&all("self_attn", &["q", "k", "v"]), width)?,
        head_norms: None,
        attention_out: tensors.matrix(&all("self_attn", &["out"]), width)?,
        cross,
        inner_norm: tensors.norm(&name("final_layer_norm"), width, EPSILON)?,
        up: tensors.matrix(&[(name("fc1"), inner)], width)?,
        down: tensors.matrix(&[(name("fc2"), width)], inner)?,
    })
}
