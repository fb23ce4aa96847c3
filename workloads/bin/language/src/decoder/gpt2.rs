//! GPT-2.

use hf_model::config::Config;
use runtime::Failure;

use crate::attention::Heads;
use crate::layer::{FeedForward, Layer};
use crate::math::Activation;
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

use super::{Decoder, Positions, TokenEmbeddings};

pub fn load(weights: &Weights, config: &Config) -> Result<Decoder, Failure> {
    let dim = config.count("n_embd")?;
    let context_length = config.count("n_positions")?;
    let vocab_size = config.count("vocab_size")?;
    let ffn_dim = config.optional_count("n_inner")?.unwrap_or(4 * dim);
    let epsilon = config.float("layer_norm_epsilon", 1e-5);
    let prefix = weights.prefix(&["transformer.", ""], "wte.weight");
    let shape = [vocab_size, dim];
    let embeddings = if config.value("tie_word_embeddings") == false {
        let input = weights.linear(&format!("{prefix}wte"), vocab_size, dim)?;
        TokenEmbeddings::Untied { input, lm_head: weights.matrix16("lm_head.weight", shape)? }
    } else {
        TokenEmbeddings::Tied(weights.matrix16(&format!("{prefix}wte.weight"), shape)?)
    };
    let positions = weights.read(&format!("{prefix}wpe.weight"), [context_length, dim])?;
    let layer = |index| {
        let name = |part: &str| format!("{prefix}h.{index}.{part}");
        Ok(Layer {
            attention_norm: weights.norm(&name("ln_1"), dim, epsilon)?,
            qkv_proj: conv1d(weights, &name("attn.c_attn"), [dim, 3 * dim])?,
            o_proj: conv1d(weights, &name("attn.c_proj"), [dim, dim])?,
            cross_attention: None,
            ffn_norm: weights.norm(&name("ln_2"), dim, epsilon)?,
            up_proj: conv1d(weights, &name("mlp.c_fc"), [dim, ffn_dim])?,
            down_proj: conv1d(weights, &name("mlp.c_proj"), [ffn_dim, dim])?,
        })
    };
    let layers = (0..config.count("n_layer")?).map(layer).collect::<Result<_, Failure>>()?;
    let activation = match config.text("activation_function") {
        "" => Activation::GeluTanh,
        name => Activation::from_name(name)?,
    };
    Ok(Decoder {
        dim,
        heads: Heads::multi_head(dim, config.count("n_head")?)?,
        feed_forward: FeedForward::ungated(activation),
        embeddings,
        positions: Positions::Learned(positions),
        layers,
        norm: weights.norm(&format!("{prefix}ln_f"), dim, epsilon)?,
        context_length,
    })
}

/// Loads a `Conv1D` layer of Transformers: a linear layer with transposed weights.
fn conv1d(weights: &Weights, name: &str, shape: [usize; 2]) -> Result<QuantizedMatrix, Failure> {
    let [dim, rows] = shape;
    let elements = weights.read(&format!("{name}.weight"), shape)?;
    let mut matrix = QuantizedMatrix::new(dim, rows);
    let mut row = Vec::with_capacity(dim);
    for column in 0..rows {
        row.clear();
        row.extend(elements.iter().skip(column).step_by(rows));
        matrix.push(&row);
    }
    matrix.bias = weights.read(&format!("{name}.bias"), [1, rows])?;
    Ok(matrix)
}
