//! Builds the graph of a model from its hyperparameters and its tensors.

use std::ops::RangeInclusive;
use std::path::Path;

use runtime::Failure;

use super::activation::activate;
use crate::graph::{Graph, HostDecoder, Node, RopePairs, VALUE_MAX};
use crate::math::Activation;
use crate::tensors::Tensors;

/// Limits that keep a graph within those of the host. The largest models stay far below them.
const WIDTH_MAX: usize = 1 << 17;
const VOCAB_SIZE_MAX: usize = 1 << 19;
pub const LAYERS_MAX: usize = 512;

/// The range of RoPE's frequencies, in radians per token.
const FREQUENCIES: RangeInclusive<f64> = 1e-30..=1e3;

#[derive(Debug)]
pub struct Architecture {
    pub vocab_size: usize,
    pub context_length: usize,
    pub dim: usize,
    pub ffn_dim: usize,
    pub q_heads: usize,
    pub kv_heads: usize,
    pub head_dim: usize,
    pub epsilon: f32,
    pub activation: Activation,
    pub embedding_scale: f32,
    pub attention_scale: f32,
    pub rope: Rope,
    /// The RoPE of the layers with a sliding window, if it differs.
    pub window_rope: Option<Rope>,
    pub rope_pairs: RopePairs,
    /// The sliding window of each layer.
    pub windows: Vec<Option<usize>>,
    /// Whether the embeddings are also the language-model head.
    pub is_tied: bool,
}

/// Rotary position embeddings.
#[derive(Debug)]
pub struct Rope {
    /// The angle per token of each pair of dimensions.
    pub frequencies: Vec<f64>,
    /// The factor of the rotated dimensions.
    pub scale: f32,
}

/// Translates the name of a tensor in GGUF to that in the model's files.
pub type TensorNames<'a> = &'a dyn Fn(&str) -> String;

struct Builder<'a> {
    architecture: &'a Architecture,
    tensors: &'a mut Tensors,
    names: TensorNames<'a>,
    graph: Graph,
}

impl Rope {
    /// Returns the unscaled RoPE for the first `dims` dimensions of a head.
    pub fn new(base: f64, dims: usize) -> Self {
        let frequency = |pair| libm::pow(base, -((2 * pair) as f64) / dims as f64);
        Self { frequencies: (0..dims.min(WIDTH_MAX) / 2).map(frequency).collect(), scale: 1.0 }
    }

    fn is_valid(&self, head_dim: usize) -> bool {
        (1..=head_dim / 2).contains(&self.frequencies.len())
            && self.frequencies.iter().all(|frequency| FREQUENCIES.contains(frequency))
            && self.scale.abs() < VALUE_MAX
    }
}

impl Architecture {
    /// Builds the decoder, and takes the tensors that it uses.
    pub fn build(
        &self,
        assets: &Path,
        tensors: &mut Tensors,
        names: TensorNames<'_>,
    ) -> Result<HostDecoder, Failure> {
        self.check()?;
        let mut builder = Builder { architecture: self, tensors, names, graph: Graph::default() };
        builder.model()?;
        HostDecoder::new(builder.graph, assets, self.vocab_size, self.context_length)
    }

    fn check(&self) -> Result<(), Failure> {
        let widths = [self.dim, self.ffn_dim, self.q_heads.saturating_mul(self.head_dim)];
        let mut ropes = [&self.rope].into_iter().chain(&self.window_rope);
        let rules = [
            (widths.iter().all(|it| (1..=WIDTH_MAX).contains(it)), "width of the layers"),
            ((1..=VOCAB_SIZE_MAX).contains(&self.vocab_size), "size of the vocabulary"),
            (self.windows.len() <= LAYERS_MAX, "number of layers"),
            (self.q_heads.is_multiple_of(self.kv_heads), "number of key-value heads"),
            ((1.0 / VALUE_MAX..=1.0).contains(&self.epsilon), "epsilon of RMSNorm"),
            (self.attention_scale.abs() < VALUE_MAX, "scale of attention"),
            (ropes.all(|rope| rope.is_valid(self.head_dim)), "base, scaling or size of RoPE"),
        ];
        rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, setting)| {
            Err(Failure::Input(format!(
                "the model's settings have an invalid or unsupported {setting}; use another model"
            )))
        })
    }
}

impl Builder<'_> {
    fn model(&mut self) -> Result<(), Failure> {
        let Architecture { vocab_size, dim, rope, window_rope, windows, .. } = self.architecture;
        let name = (self.names)("token_embd.weight");
        let [embeddings] = self.tensors.take_matrices(&name, [*vocab_size], *dim)?;
        let hidden = self.graph.embedding(embeddings);
        let mut hidden = self.scale(hidden, self.architecture.embedding_scale);
        let rotations = self.rotations(rope);
        let window_rotations = window_rope.as_ref().map_or(rotations, |rope| self.rotations(rope));
        for (index, window) in windows.iter().enumerate() {
            let layer = format!("blk.{index}");
            let rotations = if window.is_some() { window_rotations } else { rotations };
            let output = self.attention(&layer, hidden, rotations, *window)?;
            hidden = self.graph.add(hidden, output);
            let output = self.feed_forward(&layer, hidden)?;
            hidden = self.graph.add(hidden, output);
        }
        let hidden = self.norm("output_norm", hidden, *dim)?;
        match self.architecture.is_tied {
            true => _ = self.graph.matmul(hidden, embeddings),
            false => _ = self.linear("output", hidden, [*vocab_size], *dim)?,
        }
        Ok(())
    }

    fn attention(
        &mut self,
        layer: &str,
        hidden: Node,
        rotations: Node,
        window: Option<usize>,
    ) -> Result<Node, Failure> {
        let Architecture { dim, q_heads, kv_heads, head_dim, rope_pairs, .. } = *self.architecture;
        let name = |part: &str| format!("{layer}.{part}");
        let x = self.norm(&name("attn_norm"), hidden, dim)?;
        let rows = [q_heads, kv_heads, kv_heads].map(|heads| heads * head_dim);
        let parts = ["attn_q", "attn_k", "attn_v"].map(name);
        let [q, k, v] = self.projections(&name("attn_qkv"), parts, x, rows)?;
        let q = self.optional_norm(&name("attn_q_norm"), q, head_dim)?;
        let k = self.optional_norm(&name("attn_k_norm"), k, head_dim)?;
        let [q, k] = [q, k].map(|x| self.graph.rope(x, rotations, head_dim, rope_pairs));
        let q = self.scale(q, self.architecture.attention_scale);
        let output = self.graph.attention([q, k, v], head_dim, window);
        let [output] = self.linear(&name("attn_output"), output, [dim], rows[0])?;
        self.optional_norm(&name("post_attention_norm"), output, dim)
    }

    fn feed_forward(&mut self, layer: &str, hidden: Node) -> Result<Node, Failure> {
        let Architecture { dim, ffn_dim, .. } = *self.architecture;
        let name = |part: &str| format!("{layer}.{part}");
        let x = self.norm(&name("ffn_norm"), hidden, dim)?;
        let parts = ["ffn_gate", "ffn_up"].map(name);
        let [gate, up] = self.projections(&name("ffn_up"), parts, x, [ffn_dim; 2])?;
        let gate = activate(&mut self.graph, self.architecture.activation, gate);
        let gated = self.graph.mul(gate, up);
        let [output] = self.linear(&name("ffn_down"), gated, [dim], ffn_dim)?;
        self.optional_norm(&name("post_ffw_norm"), output, dim)
    }

    /// Projects a hidden state by the linear layers `parts`, or else by the rows of `fused`.
    fn projections<const N: usize>(
        &mut self,
        fused: &str,
        parts: [String; N],
        x: Node,
        rows: [usize; N],
    ) -> Result<[Node; N], Failure> {
        let dim = self.architecture.dim;
        if self.optional(&parts[0], "weight").is_none() && self.optional(fused, "weight").is_some()
        {
            return self.linear(fused, x, rows, dim);
        }
        let mut outputs = [x; N];
        for (at, part) in parts.iter().enumerate() {
            [outputs[at]] = self.linear(part, x, [rows[at]], dim)?;
        }
        Ok(outputs)
    }

    /// Applies a linear layer, whose output has parts of these widths.
    fn linear<const N: usize>(
        &mut self,
        name: &str,
        x: Node,
        rows: [usize; N],
        columns: usize,
    ) -> Result<[Node; N], Failure> {
        let weight = (self.names)(&format!("{name}.weight"));
        let matrices = self.tensors.take_matrices(&weight, rows, columns)?;
        let mut outputs = matrices.map(|matrix| self.graph.matmul(x, matrix));
        if let Some(bias) = self.optional(name, "bias") {
            let mut rest = &self.tensors.take_vector(&bias, rows.iter().sum())?[..];
            for (output, rows) in outputs.iter_mut().zip(rows) {
                *output = self.graph.add_constant(*output, &rest[..rows]);
                rest = &rest[rows..];
            }
        }
        Ok(outputs)
    }

    /// Applies RMSNorm to each part of `size` elements.
    fn norm(&mut self, name: &str, x: Node, size: usize) -> Result<Node, Failure> {
        let weight = self.tensors.take_vector(&(self.names)(&format!("{name}.weight")), size)?;
        let normalized = self.graph.rms_norm(x, size, self.architecture.epsilon);
        Ok(self.graph.mul_constant(normalized, &weight))
    }

    fn optional_norm(&mut self, name: &str, x: Node, size: usize) -> Result<Node, Failure> {
        self.optional(name, "weight").map_or(Ok(x), |_| self.norm(name, x, size))
    }

    /// Returns the name of a layer's weight or bias, if the model has it.
    fn optional(&self, layer: &str, kind: &str) -> Option<String> {
        Some((self.names)(&format!("{layer}.{kind}"))).filter(|name| self.tensors.contains(name))
    }

    fn rotations(&mut self, rope: &Rope) -> Node {
        let rotations = self.graph.rotations(&rope.frequencies);
        self.scale(rotations, rope.scale)
    }

    fn scale(&mut self, x: Node, factor: f32) -> Node {
        if factor == 1.0 { x } else { self.graph.mul_constant(x, &[factor]) }
    }
}
