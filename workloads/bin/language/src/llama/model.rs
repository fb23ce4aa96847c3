//! Builds the graph of a model from its hyperparameters and its tensors.

use std::f32::consts::FRAC_1_SQRT_2;

use runtime::Failure;

use super::activation::activate;
use super::architecture::{Architecture, BlockStyle, LayerShape, Mixer};
use super::builder::{Builder, TensorNames};
use super::self_attention::SharedNodes;
use crate::graph::{Graph, Node};
use crate::math::Activation;
use crate::tensors::Tensors;

/// The embeddings that Gemma 4 has for each layer, side by side.
#[derive(Clone, Copy)]
struct PerLayerInputs {
    all: Node,
    dim: usize,
}

/// Builds the graph, and takes the tensors that it uses.
pub fn build(
    architecture: &Architecture,
    tensors: &mut Tensors,
    names: TensorNames<'_>,
) -> Result<Graph, Failure> {
    architecture.check()?;
    let mut builder =
        Builder { architecture, tensors, names, graph: Graph::default(), prefix: String::new() };
    builder.model()?;
    Ok(builder.graph)
}

impl Builder<'_> {
    fn model(&mut self) -> Result<(), Failure> {
        let architecture = self.architecture;
        let Architecture { vocab_size, dim, scales, extras, .. } = *architecture;
        let embeddings = self.matrix("token_embd", "weight", &[vocab_size, dim])?;
        let hidden = self.graph.embedding(embeddings);
        let mut hidden = self.scale(hidden, scales.embedding);
        let inputs = extras.per_layer_dim.map(|dim| self.per_layer_inputs(hidden, dim));
        let inputs = inputs.transpose()?;
        let mut shared = self.shared_nodes()?;
        for (index, layer) in architecture.layers.iter().enumerate() {
            self.prefix = format!("blk.{index}.");
            hidden = self.layer(layer, hidden, &mut shared)?;
            if let Some(inputs) = inputs {
                hidden = self.add_per_layer_input(hidden, inputs, index)?;
            }
            if extras.style == BlockStyle::Gemma4 && self.has("layer_output_scale", "weight") {
                let scale = self.vector("layer_output_scale", "weight", 1)?;
                hidden = self.scale(hidden, scale[0]);
            }
        }
        self.prefix.clear();
        let hidden = self.norm("output_norm", hidden, dim)?;
        if extras.is_embedder {
            return Ok(());
        }
        let [logits] = match architecture.is_tied {
            true => [self.graph.matmul(hidden, embeddings)],
            false => self.linear("output", hidden, [vocab_size], dim)?,
        };
        let logits = self.scale(logits, scales.logits);
        if let Some(cap) = extras.logit_cap {
            let logits = self.scale(logits, cap.recip());
            let logits = activate(&mut self.graph, Activation::Tanh, logits);
            self.scale(logits, cap);
        }
        Ok(())
    }

    fn layer(
        &mut self,
        layer: &LayerShape,
        hidden: Node,
        shared: &mut SharedNodes,
    ) -> Result<Node, Failure> {
        let Architecture { dim, scales, extras, .. } = *self.architecture;
        let x = self.norm("attn_norm", hidden, dim)?;
        let mut output = match &layer.mixer {
            Mixer::Attention(attention) => self.attention(attention, x, shared)?,
            Mixer::DeltaNet(sizes) => self.delta_net(sizes, x)?,
        };
        // The others have this name for the norm before the feed-forward block.
        if matches!(extras.style, BlockStyle::Llama | BlockStyle::Gemma4) {
            output = self.optional_norm("post_attention_norm", output, dim)?;
        }
        let output = self.scale(output, scales.residual);
        let hidden = self.graph.add(hidden, output);
        let output = self.feed_forward(hidden, layer.ffn_dim)?;
        let output = self.scale(output, scales.residual);
        Ok(self.graph.add(hidden, output))
    }

    fn per_layer_inputs(&mut self, hidden: Node, dim: usize) -> Result<PerLayerInputs, Failure> {
        let Architecture { vocab_size, dim: hidden_dim, .. } = *self.architecture;
        let width = dim * self.architecture.layers.len();
        let embeddings = self.matrix("per_layer_token_embd", "weight", &[vocab_size, width])?;
        let embedded = self.graph.embedding(embeddings);
        let embedded = self.scale(embedded, (dim as f32).sqrt());
        let [projected] = self.linear("per_layer_model_proj", hidden, [width], hidden_dim)?;
        let projected = self.scale(projected, (hidden_dim as f32).sqrt().recip());
        let projected = self.norm("per_layer_proj_norm", projected, dim)?;
        let sum = self.graph.add(embedded, projected);
        Ok(PerLayerInputs { all: self.scale(sum, FRAC_1_SQRT_2), dim })
    }

    fn add_per_layer_input(
        &mut self,
        hidden: Node,
        inputs: PerLayerInputs,
        index: usize,
    ) -> Result<Node, Failure> {
        let dim = self.architecture.dim;
        let width = inputs.dim * self.architecture.layers.len();
        let input = self.graph.slice(inputs.all, width, index * inputs.dim, inputs.dim);
        let [gate] = self.linear("inp_gate", hidden, [inputs.dim], dim)?;
        let gate = activate(&mut self.graph, self.architecture.activation, gate);
        let gated = self.graph.mul(gate, input);
        let [output] = self.linear("proj", gated, [dim], inputs.dim)?;
        let output = self.norm("post_norm", output, dim)?;
        Ok(self.graph.add(hidden, output))
    }
}
