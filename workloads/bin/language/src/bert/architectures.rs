//! Tensor names and config keys of each BERT-like architecture.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::encoder::{Encoder, NormPlacement};
use crate::layer::{FeedForward, Layer};
use crate::math::Activation;
use crate::position_bias::RelativePositionBias;
use crate::weights::Weights;

use super::Bert;

pub struct Hyperparameters {
    pub dim: usize,
    pub heads: usize,
    pub layers: usize,
    pub ffn_dim: usize,
    pub positions: usize,
    pub position_offset: usize,
    pub vocab_size: usize,
    pub epsilon: f32,
    pub activation: Activation,
}

pub struct TensorNames {
    pub word_embeddings: &'static str,
    pub position_embeddings: &'static str,
    pub type_embeddings: &'static str,
    pub embedding_norm: &'static str,
    pub layers: &'static str,
    pub qkv: [&'static str; 3],
    pub o_proj: &'static str,
    pub attention_norm: &'static str,
    pub up_proj: &'static str,
    pub down_proj: &'static str,
    pub ffn_norm: &'static str,
}

const BERT: TensorNames = TensorNames {
    word_embeddings: "embeddings.word_embeddings",
    position_embeddings: "embeddings.position_embeddings",
    type_embeddings: "embeddings.token_type_embeddings",
    embedding_norm: "embeddings.LayerNorm",
    layers: "encoder.layer",
    qkv: ["attention.self.query", "attention.self.key", "attention.self.value"],
    o_proj: "attention.output.dense",
    attention_norm: "attention.output.LayerNorm",
    up_proj: "intermediate.dense",
    down_proj: "output.dense",
    ffn_norm: "output.LayerNorm",
};

const MPNET: TensorNames = TensorNames {
    qkv: ["attention.attn.q", "attention.attn.k", "attention.attn.v"],
    o_proj: "attention.attn.o",
    attention_norm: "attention.LayerNorm",
    ..BERT
};

const DISTILBERT: TensorNames = TensorNames {
    layers: "transformer.layer",
    qkv: ["attention.q_lin", "attention.k_lin", "attention.v_lin"],
    o_proj: "attention.out_lin",
    attention_norm: "sa_layer_norm",
    up_proj: "ffn.lin1",
    down_proj: "ffn.lin2",
    ffn_norm: "output_layer_norm",
    ..BERT
};

pub fn load(weights: &Weights, config: &Config) -> Result<Bert, Failure> {
    let model_type = config.text("model_type");
    let (names, keys) = match model_type {
        "distilbert" => (DISTILBERT, ["dim", "n_heads", "n_layers", "hidden_dim", "activation"]),
        _ => {
            let names = if model_type == "mpnet" { MPNET } else { BERT };
            let counts = ["hidden_size", "num_attention_heads", "num_hidden_layers"];
            let [dim, heads, layers] = counts;
            (names, [dim, heads, layers, "intermediate_size", "hidden_act"])
        }
    };
    let [dim, heads, layers, ffn_dim, activation] = keys;
    let hyperparameters = Hyperparameters {
        dim: config.count(dim)?,
        heads: config.count(heads)?,
        layers: config.count(layers)?,
        ffn_dim: config.count(ffn_dim)?,
        positions: config.count("max_position_embeddings")?,
        // RoBERTa's position IDs start after the padding index.
        position_offset: match model_type {
            "bert" | "distilbert" => 0,
            _ => config.value("pad_token_id").as_u64().unwrap_or(1).min(16) as usize + 1,
        },
        vocab_size: config.count("vocab_size")?,
        epsilon: config.float("layer_norm_eps", 1e-12),
        activation: Activation::from_name(config.text(activation))?,
    };
    let prefixes = ["bert.", "distilbert.", "roberta.", "mpnet.", ""];
    let prefix = weights.prefix(&prefixes, "embeddings.word_embeddings.weight");
    build(weights, &hyperparameters, &names, prefix)
}

/// Loads the tensors, whose names follow `prefix`.
pub fn build(
    weights: &Weights,
    hyperparameters: &Hyperparameters,
    names: &TensorNames,
    prefix: &str,
) -> Result<Bert, Failure> {
    let Hyperparameters { dim, heads, layers, ffn_dim, epsilon, activation, .. } = *hyperparameters;
    let Hyperparameters { positions, position_offset, vocab_size, .. } = *hyperparameters;
    let embedding = |name: &str| format!("{prefix}{name}");
    let type_embeddings = embedding(names.type_embeddings) + ".weight";
    let type_embeddings = match weights.rows(&type_embeddings) {
        Ok(count) => weights.read(&type_embeddings, [count, dim])?,
        Err(_) => vec![],
    };
    let layer = |index| {
        let name = |part: &str| format!("{prefix}{}.{index}.{part}", names.layers);
        let qkv_proj = names.qkv.map(|part| (name(part), dim));
        Ok(Layer {
            attention_norm: weights.norm(&name(names.attention_norm), dim, epsilon)?,
            qkv_proj: weights.fused(&qkv_proj, dim)?,
            o_proj: weights.linear(&name(names.o_proj), dim, dim)?,
            cross_attention: None,
            ffn_norm: weights.norm(&name(names.ffn_norm), dim, epsilon)?,
            up_proj: weights.linear(&name(names.up_proj), ffn_dim, dim)?,
            down_proj: weights.linear(&name(names.down_proj), dim, ffn_dim)?,
        })
    };
    let encoder = Encoder {
        heads: Heads::multi_head(dim, heads)?,
        feed_forward: FeedForward::ungated(activation),
        norm_placement: NormPlacement::Post,
        layers: (0..layers).map(layer).collect::<Result<_, Failure>>()?,
    };
    let bias_name = format!("{prefix}encoder.relative_attention_bias.weight");
    Ok(Bert {
        dim,
        word_embeddings: weights.linear(&embedding(names.word_embeddings), vocab_size, dim)?,
        position_embeddings: weights
            .read(&(embedding(names.position_embeddings) + ".weight"), [positions, dim])?,
        type_embeddings,
        norm: weights.norm(&embedding(names.embedding_norm), dim, epsilon)?,
        encoder,
        relative_bias: match weights.contains(&bias_name) {
            true => Some(RelativePositionBias::load(weights, &bias_name, heads)?),
            false => None,
        },
        position_offset,
        context_length: positions.saturating_sub(position_offset),
    })
}
