//! Names and sizes in the files of each family.

use crate::attention::Heads;
use crate::config::Config;
use crate::encoder::{Encoder, Order};
use crate::failure::Failure;
use crate::float::Activation;
use crate::layer::{Layer, Middle};
use crate::nearness::Nearness;
use crate::tensors::Tensors;

use super::Reader;

/// Names of a layer's parts.
struct Names {
    layers: &'static str,
    queries_keys_values: [&'static str; 3],
    attention_out: &'static str,
    attention_norm: &'static str,
    up: &'static str,
    down: &'static str,
    inner_norm: &'static str,
}

const BERT: Names = Names {
    layers: "encoder.layer",
    queries_keys_values: ["attention.self.query", "attention.self.key", "attention.self.value"],
    attention_out: "attention.output.dense",
    attention_norm: "attention.output.LayerNorm",
    up: "intermediate.dense",
    down: "output.dense",
    inner_norm: "output.LayerNorm",
};

const MPNET: Names = Names {
    queries_keys_values: ["attention.attn.q", "attention.attn.k", "attention.attn.v"],
    attention_out: "attention.attn.o",
    attention_norm: "attention.LayerNorm",
    ..BERT
};

const DISTILBERT: Names = Names {
    layers: "transformer.layer",
    queries_keys_values: ["attention.q_lin", "attention.k_lin", "attention.v_lin"],
    attention_out: "attention.out_lin",
    attention_norm: "sa_layer_norm",
    up: "ffn.lin1",
    down: "ffn.lin2",
    inner_norm: "output_layer_norm",
};

pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Reader, Failure> {
    let family = config.text("model_type");
    let (names, keys) = match family {
        "distilbert" => (DISTILBERT, ["dim", "n_heads", "n_layers", "hidden_dim", "activation"]),
        _ => {
            let names = if family == "mpnet" { MPNET } else { BERT };
            let counts = ["hidden_size", "num_attention_heads", "num_hidden_layers"];
            let [width, heads, layers] = counts;
            (names, [width, heads, layers, "intermediate_size", "hidden_act"])
        }
    };
    if !matches!(config.text("position_embedding_type"), "" | "absolute") {
        return Err(Failure::Model(
            "the positions of this model are relative, which this program cannot do; export the \
             model to ONNX for the workload `onnx`"
                .into(),
        ));
    }
    let [width, heads, layers, inner, activation] = keys;
    let (width, heads) = (config.count(width)?, config.count(heads)?);
    let (layers, inner) = (config.count(layers)?, config.count(inner)?);
    let epsilon = config.float("layer_norm_eps", 1e-12);
    let prefixes = ["bert.", "distilbert.", "roberta.", "mpnet.", ""];
    let prefix = tensors.prefix(&prefixes, "embeddings.word_embeddings.weight");
    // RoBERTa counts positions from behind the number of the token that fills batches.
    let first = match family {
        "bert" | "distilbert" => 0,
        _ => config.value("pad_token_id").as_u64().unwrap_or(1).min(16) as usize + 1,
    };
    let embedding = |name: &str| format!("{prefix}embeddings.{name}");
    let positions = config.count("max_position_embeddings")?;
    let vocabulary = config.count("vocab_size")?;
    let texts = embedding("token_type_embeddings.weight");
    let texts = match tensors.shape(&texts).map(|shape| shape[0]) {
        Some(count) => tensors.read(&texts, [count, width])?,
        None => vec![],
    };
    let layer = |index| {
        let name = |part: &str| format!("{prefix}{}.{index}.{part}", names.layers);
        let attention = names.queries_keys_values.map(|part| (name(part), width));
        Ok(Layer {
            attention_norm: tensors.norm(&name(names.attention_norm), width, epsilon)?,
            attention: tensors.matrix(&attention, width)?,
            head_norms: None,
            attention_out: tensors.matrix(&[(name(names.attention_out), width)], width)?,
            cross: None,
            inner_norm: tensors.norm(&name(names.inner_norm), width, epsilon)?,
            up: tensors.matrix(&[(name(names.up), inner)], width)?,
            down: tensors.matrix(&[(name(names.down), width)], inner)?,
        })
    };
    let encoder = Encoder {
        heads: Heads::of(width, heads)?,
        middle: Middle::plain(Activation::named(config.text(activation))?),
        order: Order::NormLast,
        layers: (0..layers).map(layer).collect::<Result<_, Failure>>()?,
    };
    let near = format!("{prefix}encoder.relative_attention_bias.weight");
    Ok(Reader {
        width,
        words: tensors.matrix(&[(embedding("word_embeddings"), vocabulary)], width)?,
        positions: tensors.read(&embedding("position_embeddings.weight"), [positions, width])?,
        texts,
        norm: tensors.norm(&embedding("LayerNorm"), width, epsilon)?,
        encoder,
        nearness: match tensors.has(&near) {
            true => Some(Nearness::read(tensors, &near, heads)?),
            false => None,
        },
        first,
        context: positions.saturating_sub(first),
    })
}
