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

struct TensorNames {
    layers: &'static str,
    qkv: [&'static str; 3],
    o_proj: &'static str,
    attention_norm: &'static str,
    up_proj: &'static str,
    down_proj: &'static str,
    ffn_norm: &'static str,
}

const BERT: TensorNames = TensorNames {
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
    let (dim, heads) = (config.count(dim)?, config.count(heads)?);
    let (layers, ffn_dim) = (config.count(layers)?, config.count(ffn_dim)?);
    let epsilon = config.float("layer_norm_eps", 1e-12);
    let prefixes = ["bert.", "distilbert.", "roberta.", "mpnet.", ""];
    let prefix = weights.prefix(&prefixes, "embeddings.word_embeddings.weight");
    // RoBERTa's position IDs start after the padding index.
    let position_offset = match model_type {
        "bert" | "distilbert" => 0,
        _ => config.value("pad_token_id").as_u64().unwrap_or(1).min(16) as usize + 1,
    };
    let embedding = |name: &str| format!("{prefix}embeddings.{name}");
    let positions = config.count("max_position_embeddings")?;
    let vocab_size = config.count("vocab_size")?;
    let type_embeddings = embedding("token_type_embeddings.weight");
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
        feed_forward: FeedForward::ungated(Activation::from_name(config.text(activation))?),
        norm_placement: NormPlacement::Post,
        layers: (0..layers).map(layer).collect::<Result<_, Failure>>()?,
    };
    let bias_name = format!("{prefix}encoder.relative_attention_bias.weight");
    Ok(Bert {
        dim,
        word_embeddings: weights.linear(&embedding("word_embeddings"), vocab_size, dim)?,
        position_embeddings: weights
            .read(&embedding("position_embeddings.weight"), [positions, dim])?,
        type_embeddings,
        norm: weights.norm(&embedding("LayerNorm"), dim, epsilon)?,
        encoder,
        relative_bias: match weights.contains(&bias_name) {
            true => Some(RelativePositionBias::load(weights, &bias_name, heads)?),
            false => None,
        },
        position_offset,
        context_length: positions.saturating_sub(position_offset),
    })
}
