//! Models with the structure of GPT-2.

use crate::attention::Heads;
use crate::config::Config;
use crate::failure::Failure;
use crate::float::Activation;
use crate::layer::{Layer, Middle};
use crate::matrix::Matrix;
use crate::tensors::Tensors;

use super::{Decoder, Positions, Words};

pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Decoder, Failure> {
    let width = config.count("n_embd")?;
    let context = config.count("n_positions")?;
    let vocabulary = config.count("vocab_size")?;
    let inner = config.count_if_any("n_inner")?.unwrap_or(4 * width);
    let epsilon = config.float("layer_norm_epsilon", 1e-5);
    let prefix = tensors.prefix(&["transformer.", ""], "wte.weight");
    let words = tensors.fine_matrix(&format!("{prefix}wte.weight"), [vocabulary, width])?;
    let positions = tensors.read(&format!("{prefix}wpe.weight"), [context, width])?;
    let layer = |index| {
        let name = |part: &str| format!("{prefix}h.{index}.{part}");
        Ok(Layer {
            attention_norm: tensors.norm(&name("ln_1"), width, epsilon)?,
            attention: columns(tensors, &name("attn.c_attn"), [width, 3 * width])?,
            head_norms: None,
            attention_out: columns(tensors, &name("attn.c_proj"), [width, width])?,
            cross: None,
            inner_norm: tensors.norm(&name("ln_2"), width, epsilon)?,
            up: columns(tensors, &name("mlp.c_fc"), [width, inner])?,
            down: columns(tensors, &name("mlp.c_proj"), [inner, width])?,
        })
    };
    let layers = (0..config.count("n_layer")?).map(layer).collect::<Result<_, Failure>>()?;
    let activation = match config.text("activation_function") {
        "" => Activation::GeluTanh,
        name => Activation::named(name)?,
    };
    Ok(Decoder {
        width,
        heads: Heads::of(width, config.count("n_head")?)?,
        middle: Middle::plain(activation),
        words: Words::Shared(words),
        positions: Positions::Vectors(positions),
        layers,
        norm: tensors.norm(&format!("{prefix}ln_f"), width, epsilon)?,
        context,
    })
}

/// Reads a matrix whose columns are the rows of the result.
fn columns(tensors: &mut Tensors, name: &str, shape: [usize; 2]) -> Result<Matrix, Failure> {
    let [width, rows] = shape;
    let numbers = tensors.read(&format!("{name}.weight"), shape)?;
    let mut matrix = Matrix::new(width, rows);
    let mut row = Vec::with_capacity(width);
    for column in 0..rows {
        row.clear();
        row.extend(numbers.iter().skip(column).step_by(rows));
        matrix.push(&row);
    }
    matrix.bias = tensors.read(&format!("{name}.bias"), [1, rows])?;
    Ok(matrix)
}
