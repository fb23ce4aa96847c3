//! Models with the structure of T5: one half reads a text, and the other one writes a text about it.

use crate::attention::Heads;
use crate::config::Config;
use crate::encoder::{Encoder, Order, Whole};
use crate::failure::Failure;
use crate::float::{Activation, Norm};
use crate::layer::{Cross, Layer, Middle};
use crate::nearness::Nearness;
use crate::tensors::Tensors;

use super::{Decoder, Positions, Text, Words};

/// Most tokens of a text. Models were trained with 512, and read more of them less well.
pub const TOKENS_MAX: usize = 2048;

/// The half that reads.
#[derive(Debug)]
pub struct Source {
    encoder: Encoder,
    nearness: Nearness,
    norm: Norm,
    /// The token with which each answer begins.
    pub start: u32,
}

impl Source {
    /// Reads a text, and begins another about it.
    pub fn begin(&self, tokens: &[u32], decoder: &Decoder) -> Text {
        let mut rows = decoder.vectors(tokens);
        let nearby = Some(self.nearness.of_all(tokens.len()));
        self.encoder.apply(&mut rows, &[Whole { tokens: tokens.len(), nearby }]);
        self.norm.apply(&mut rows);
        decoder.listen(&rows)
    }
}

pub fn read(tensors: &mut Tensors, config: &Config) -> Result<(Source, Decoder), Failure> {
    let width = config.count("d_model")?;
    let count = config.count("num_heads")?;
    let heads =
        Heads { scale: 1.0, ..Heads::new(count, count, config.count("d_kv")?) }.checked()?;
    let epsilon = config.float("layer_norm_epsilon", 1e-6);
    let middle = match config.text("feed_forward_proj") {
        "" => Middle::plain(Activation::Relu),
        // Transformers has the form with `tanh` here.
        "gated-gelu" => Middle { activation: Activation::GeluTanh, has_gates: true },
        name => match name.strip_prefix("gated-") {
            Some(name) => Middle { activation: Activation::named(name)?, has_gates: true },
            None => Middle::plain(Activation::named(name)?),
        },
    };
    let sizes = Sizes { width, heads: heads.query_width(), inner: config.count("d_ff")?, epsilon };
    let vocabulary = config.count("vocab_size")?;
    let shape = [vocabulary, width];
    let layers = config.count("num_layers")?;
    let decoder_layers = config.count_if_any("num_decoder_layers")?.unwrap_or(layers);
    let near =
        |part: &str| format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias.weight");
    let source = Source {
        encoder: Encoder {
            heads,
            middle,
            order: Order::NormFirst,
            layers: sizes.layers(tensors, "encoder", layers, middle)?,
        },
        nearness: Nearness::read(tensors, &near("encoder"), count)?,
        norm: tensors.norm("encoder.final_layer_norm", width, epsilon)?,
        start: config.value("decoder_start_token_id").as_u64().unwrap_or_default() as u32,
    };
    let mut norm = tensors.norm("decoder.final_layer_norm", width, epsilon)?;
    let words = if config.value("tie_word_embeddings") == false {
        let vectors = tensors.matrix(&[("shared".into(), vocabulary)], width)?;
        Words::Apart { vectors, scores: tensors.fine_matrix("lm_head.weight", shape)? }
    } else {
        // The scores of these models are smaller than the products.
        let scale = 1.0 / (width as f32).sqrt();
        norm.weight.iter_mut().for_each(|weight| *weight *= scale);
        Words::Shared(tensors.fine_matrix("shared.weight", shape)?)
    };
    let decoder = Decoder {
        width,
        heads,
        middle,
        words,
        positions: Positions::Nearness(Nearness::read(tensors, &near("decoder"), count)?),
        layers: sizes.layers(tensors, "decoder", decoder_layers, middle)?,
        norm,
        context: TOKENS_MAX,
    };
    Ok((source, decoder))
}

struct Sizes {
    width: usize,
    /// Numbers of all heads together.
    heads: usize,
    inner: usize,
    epsilon: f32,
}

impl Sizes {
    fn layers(
        &self,
        tensors: &mut Tensors,
        part: &str,
        count: usize,
        middle: Middle,
    ) -> Result<Vec<Layer>, Failure> {
        (0..count).map(|at| self.layer(tensors, &format!("{part}.block.{at}"), middle)).collect()
    }

    fn layer(&self, tensors: &mut Tensors, block: &str, middle: Middle) -> Result<Layer, Failure> {
        let Self { width, heads, inner, epsilon } = *self;
        let name = |step: usize, part: &str| format!("{block}.layer.{step}.{part}");
        let all = |step: usize, kind: &str, parts: &[&str]| -> Vec<_> {
            parts.iter().map(|part| (name(step, &format!("{kind}.{part}")), heads)).collect()
        };
        let cross = match tensors.has(&name(1, "EncDecAttention.q.weight")) {
            true => Some(Cross {
                norm: tensors.norm(&name(1, "layer_norm"), width, epsilon)?,
                queries: tensors.matrix(&all(1, "EncDecAttention", &["q"]), width)?,
                keys_and_values: tensors.matrix(&all(1, "EncDecAttention", &["k", "v"]), width)?,
                out: tensors.matrix(&[(name(1, "EncDecAttention.o"), width)], heads)?,
            }),
            false => None,
        };
        let last = 1 + usize::from(cross.is_some());
        let up = if middle.has_gates { &["wi_0", "wi_1"][..] } else { &["wi"] };
        let up = up.iter().map(|part| (name(last, &format!("DenseReluDense.{part}")), inner));
        Ok(Layer {
            attention_norm: tensors.norm(&name(0, "layer_norm"), width, epsilon)?,
            attention: tensors.matrix(&all(0, "SelfAttention", &["q", "k", "v"]), width)?,
            head_norms: None,
            attention_out: tensors.matrix(&[(name(0, "SelfAttention.o"), width)], heads)?,
            cross,
            inner_norm: tensors.norm(&name(last, "layer_norm"), width, epsilon)?,
            up: tensors.matrix(&up.collect::<Vec<_>>(), width)?,
            down: tensors.matrix(&[(name(last, "DenseReluDense.wo"), width)], inner)?,
        })
    }
}
