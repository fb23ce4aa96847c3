//! Llama and its variants: Qwen2 adds a QKV bias, and Qwen3 normalizes queries and keys.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::layer::{FeedForward, Layer};
use crate::math::Activation;
use crate::rope::Rope;
use crate::weights::Weights;

use super::{Decoder, Positions, TokenEmbeddings};

pub fn load(weights: &Weights, config: &Config) -> Result<Decoder, Failure> {
    let dim = config.count("hidden_size")?;
    let q_heads = config.count("num_attention_heads")?;
    let kv_heads = config.optional_count("num_key_value_heads")?.unwrap_or(q_heads);
    let head_dim = config.optional_count("head_dim")?.unwrap_or(dim / q_heads);
    let heads = Heads::new(q_heads, kv_heads, head_dim).checked()?;
    let context_length = config.count("max_position_embeddings")?.min(sliding_window(config)?);
    let vocab_size = config.count("vocab_size")?;
    let epsilon = config.float("rms_norm_eps", 1e-6);
    let prefix = weights.prefix(&["model.", ""], "embed_tokens.weight");
    let embedding = format!("{prefix}embed_tokens");
    let shape = [vocab_size, dim];
    let is_tied = config.value("tie_word_embeddings").as_bool();
    let embeddings = if is_tied.unwrap_or(!weights.contains("lm_head.weight")) {
        TokenEmbeddings::Tied(weights.matrix16(&format!("{embedding}.weight"), shape)?)
    } else {
        let input = weights.linear(&embedding, vocab_size, dim)?;
        TokenEmbeddings::Untied { input, lm_head: weights.matrix16("lm_head.weight", shape)? }
    };
    let ffn_dim = config.count("intermediate_size")?;
    let (q_size, kv_size) = (heads.q_size(), heads.kv_size());
    let layer = |index| {
        let name = |part: &str| format!("{prefix}layers.{index}.{part}");
        let qk_norm = |part| match weights.contains(&name(&format!("{part}.weight"))) {
            true => weights.norm(&name(part), heads.head_dim, epsilon).map(Some),
            false => Ok(None),
        };
        let qk_norms = qk_norm("self_attn.q_norm")?.zip(qk_norm("self_attn.k_norm")?);
        let qkv_proj = [
            (name("self_attn.q_proj"), q_size),
            (name("self_attn.k_proj"), kv_size),
            (name("self_attn.v_proj"), kv_size),
        ];
        let up_proj = [(name("mlp.gate_proj"), ffn_dim), (name("mlp.up_proj"), ffn_dim)];
        Ok(Layer {
            attention_norm: weights.norm(&name("input_layernorm"), dim, epsilon)?,
            qkv_proj: weights.fused(&qkv_proj, dim)?,
            qk_norms: qk_norms.map(Into::into),
            o_proj: weights.linear(&name("self_attn.o_proj"), dim, q_size)?,
            cross_attention: None,
            ffn_norm: weights.norm(&name("post_attention_layernorm"), dim, epsilon)?,
            up_proj: weights.fused(&up_proj, dim)?,
            down_proj: weights.linear(&name("mlp.down_proj"), dim, ffn_dim)?,
        })
    };
    let layers =
        (0..config.count("num_hidden_layers")?).map(layer).collect::<Result<_, Failure>>()?;
    Ok(Decoder {
        dim,
        heads,
        feed_forward: FeedForward {
            activation: Activation::from_name(config.text("hidden_act"))?,
            is_gated: true,
        },
        embeddings,
        positions: Positions::Rope(Rope::load(config, heads.head_dim)?),
        layers,
        norm: weights.norm(&format!("{prefix}norm"), dim, epsilon)?,
        context_length,
    })
}

/// Returns the number of tokens up to which sliding-window attention equals full attention.
fn sliding_window(config: &Config) -> Result<usize, Failure> {
    let window = config.optional_count("sliding_window")?;
    Ok(window.filter(|_| config.value("use_sliding_window") != false).unwrap_or(usize::MAX))
}
