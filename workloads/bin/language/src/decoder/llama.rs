//! Models with the structure of Llama: also Qwen2, with a bias on queries, keys and values, and
//! Qwen3, with norms on queries and keys.

use crate::attention::Heads;
use crate::config::Config;
use crate::failure::Failure;
use crate::float::Activation;
use crate::layer::{Layer, Middle};
use crate::rotation::Rotation;
use crate::tensors::Tensors;

use super::{Decoder, Positions, Words};

pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Decoder, Failure> {
    let width = config.count("hidden_size")?;
    let queries = config.count("num_attention_heads")?;
    let keys = config.count_if_any("num_key_value_heads")?.unwrap_or(queries);
    let head_width = config.count_if_any("head_dim")?.unwrap_or(width / queries);
    let heads = Heads::new(queries, keys, head_width).checked()?;
    let context = config.count("max_position_embeddings")?;
    check_window(config, context)?;
    let vocabulary = config.count("vocab_size")?;
    let epsilon = config.float("rms_norm_eps", 1e-6);
    let prefix = tensors.prefix(&["model.", ""], "embed_tokens.weight");
    let embedding = format!("{prefix}embed_tokens");
    let shape = [vocabulary, width];
    let words = if config.is_true("tie_word_embeddings") || !tensors.has("lm_head.weight") {
        Words::Shared(tensors.fine_matrix(&format!("{embedding}.weight"), shape)?)
    } else {
        let vectors = tensors.matrix(&[(embedding, vocabulary)], width)?;
        Words::Apart { vectors, scores: tensors.fine_matrix("lm_head.weight", shape)? }
    };
    let inner = config.count("intermediate_size")?;
    let (of_queries, of_keys) = (heads.query_width(), heads.key_width());
    let layer = |index| {
        let name = |part: &str| format!("{prefix}layers.{index}.{part}");
        let mut head_norm = |part| match tensors.has(&name(&format!("{part}.weight"))) {
            true => tensors.norm(&name(part), heads.width, epsilon).map(Some),
            false => Ok(None),
        };
        let head_norms = head_norm("self_attn.q_norm")?.zip(head_norm("self_attn.k_norm")?);
        let attention = [
            (name("self_attn.q_proj"), of_queries),
            (name("self_attn.k_proj"), of_keys),
            (name("self_attn.v_proj"), of_keys),
        ];
        let up = [(name("mlp.gate_proj"), inner), (name("mlp.up_proj"), inner)];
        Ok(Layer {
            attention_norm: tensors.norm(&name("input_layernorm"), width, epsilon)?,
            attention: tensors.matrix(&attention, width)?,
            head_norms: head_norms.map(Into::into),
            attention_out: tensors.matrix(&[(name("self_attn.o_proj"), width)], of_queries)?,
            cross: None,
            inner_norm: tensors.norm(&name("post_attention_layernorm"), width, epsilon)?,
            up: tensors.matrix(&up, width)?,
            down: tensors.matrix(&[(name("mlp.down_proj"), width)], inner)?,
        })
    };
    let layers =
        (0..config.count("num_hidden_layers")?).map(layer).collect::<Result<_, Failure>>()?;
    Ok(Decoder {
        width,
        heads,
        middle: Middle {
            activation: Activation::named(config.text("hidden_act"))?,
            has_gates: true,
        },
        words,
        positions: Positions::Rotation(Rotation::read(config, heads.width)?),
        layers,
        norm: tensors.norm(&format!("{prefix}norm"), width, epsilon)?,
        context,
    })
}

/// Checks that each token sees all before it.
fn check_window(config: &Config, context: usize) -> Result<(), Failure> {
    let window = config.count_if_any("sliding_window")?.filter(|window| *window < context);
    match window.filter(|_| config.value("use_sliding_window") != false) {
        None => Ok(()),
        Some(window) => Err(Failure::Model(format!(
            "each token of this model sees only the last {window}, which this program cannot do; \
             take a model of the family Llama or Qwen"
        ))),
    }
}
