//! The feed-forward block: dense, or a mixture of experts.

use runtime::Failure;

use super::activation::activate;
use super::architecture::{BlockStyle, Experts};
use super::builder::Builder;
use crate::graph::{Node, VALUE_MAX};

/// gpt-oss clamps the inputs of its activation to this magnitude, and has a steeper sigmoid.
const GPT_OSS_LIMIT: f32 = 7.0;
const GPT_OSS_SLOPE: f32 = 1.702;

impl Builder<'_> {
    /// `ffn_dim` is the width of the dense block, or of the expert that all tokens use.
    pub fn feed_forward(&mut self, hidden: Node, ffn_dim: Option<usize>) -> Result<Node, Failure> {
        let dim = self.architecture.dim;
        let extras = self.architecture.extras;
        let norm = match extras.style {
            BlockStyle::GptOss | BlockStyle::Qwen35 => "post_attention_norm",
            BlockStyle::Llama | BlockStyle::Gemma4 => "ffn_norm",
        };
        let x = self.norm(norm, hidden, dim)?;
        let output = match (extras.experts, ffn_dim) {
            (None, _) => self.dense("", x, ffn_dim.unwrap_or_default())?,
            (Some(experts), Some(ffn_dim)) if extras.style == BlockStyle::Gemma4 => {
                let dense = self.dense("", x, ffn_dim)?;
                let dense = self.norm("post_ffw_norm_1", dense, dim)?;
                let sparse = self.gemma_experts(&experts, hidden)?;
                self.graph.add(dense, sparse)
            }
            (Some(experts), _) => {
                let sparse = self.mixture(&experts, x, x)?;
                let shared = ffn_dim.map(|ffn_dim| self.shared_expert(x, ffn_dim)).transpose()?;
                shared.map_or(sparse, |shared| self.graph.add(sparse, shared))
            }
        };
        self.optional_norm("post_ffw_norm", output, dim)
    }

    /// `suffix` ends the names of the three linear layers.
    fn dense(&mut self, suffix: &str, x: Node, ffn_dim: usize) -> Result<Node, Failure> {
        let [gate, up, down] = ["gate", "up", "down"].map(|part| format!("ffn_{part}{suffix}"));
        let [gate, up] = self.projections(&up, [&gate, &up], x, [ffn_dim; 2])?;
        let gated = self.gated(gate, up);
        self.linear(&down, gated, [self.architecture.dim], ffn_dim).map(|[output]| output)
    }

    fn shared_expert(&mut self, x: Node, ffn_dim: usize) -> Result<Node, Failure> {
        let output = self.dense("_shexp", x, ffn_dim)?;
        if self.architecture.extras.style != BlockStyle::Qwen35 {
            return Ok(output);
        }
        let weights = self.matrix("ffn_gate_inp_shexp", "weight", &[1, self.architecture.dim])?;
        let gate = self.graph.matmul(x, weights);
        let gate = self.graph.sigmoid(gate);
        Ok(self.graph.mul(output, gate))
    }

    /// In Gemma 4, the router and the experts each have a norm of their own.
    fn gemma_experts(&mut self, experts: &Experts, hidden: Node) -> Result<Node, Failure> {
        let dim = self.architecture.dim;
        let mut weights = self.vector("ffn_gate_inp", "scale", dim)?;
        weights.iter_mut().for_each(|weight| *weight /= (dim as f32).sqrt());
        let routed = self.graph.rms_norm(hidden, dim, self.architecture.epsilon);
        let routed = self.graph.mul_constant(routed, &weights);
        let x = self.norm("pre_ffw_norm_2", hidden, dim)?;
        let output = self.mixture(experts, routed, x)?;
        self.norm("post_ffw_norm_2", output, dim)
    }

    /// Selects experts by `routed`, and adds their outputs for `x` with weights whose sum is 1.
    fn mixture(&mut self, experts: &Experts, routed: Node, x: Node) -> Result<Node, Failure> {
        let Experts { count, active, ffn_dim } = *experts;
        let dim = self.architecture.dim;
        let style = self.architecture.extras.style;
        let [logits] = self.linear("ffn_gate_inp", routed, [count], dim)?;
        let route = self.graph.route(logits, active);
        // Early files of gpt-oss have this tensor too, but with alternating rows.
        let [gate, up] = if self.has("ffn_gate_up_exps", "weight") && style != BlockStyle::GptOss {
            let both =
                self.expert_linear("ffn_gate_up_exps", x, route, [count, 2 * ffn_dim, dim])?;
            [0, ffn_dim].map(|start| self.graph.slice(both, 2 * ffn_dim, start, ffn_dim))
        } else {
            let gate = self.expert_linear("ffn_gate_exps", x, route, [count, ffn_dim, dim])?;
            [gate, self.expert_linear("ffn_up_exps", x, route, [count, ffn_dim, dim])?]
        };
        let gated = self.gated(gate, up);
        let outputs = self.expert_linear("ffn_down_exps", gated, route, [count, dim, ffn_dim])?;
        let selected = self.graph.gather(logits, route);
        let mut weights = self.graph.softmax(selected);
        if style == BlockStyle::Gemma4 && self.has("ffn_down_exps", "scale") {
            let scales = self.vector("ffn_down_exps", "scale", count)?;
            let scales = self.graph.constant(&scales);
            let scales = self.graph.gather(scales, route);
            weights = self.graph.mul(weights, scales);
        }
        Ok(self.graph.weighted_sum(outputs, weights))
    }

    /// Applies the linear layer of each selected expert. `shape` is experts, rows and columns.
    fn expert_linear(
        &mut self,
        name: &str,
        x: Node,
        route: Node,
        shape: [usize; 3],
    ) -> Result<Node, Failure> {
        let weights = self.matrix(name, "weight", &shape)?;
        let output = self.graph.expert_matmul(x, route, weights);
        if !self.has(name, "bias") {
            return Ok(output);
        }
        let biases = self.matrix(name, "bias", &shape[..2])?;
        let biases = self.graph.expert_embedding(route, biases);
        Ok(self.graph.add(output, biases))
    }

    fn gated(&mut self, gate: Node, up: Node) -> Node {
        if self.architecture.extras.style != BlockStyle::GptOss {
            let gate = activate(&mut self.graph, self.architecture.activation, gate);
            return self.graph.mul(gate, up);
        }
        let gate = self.graph.clamp(gate, -VALUE_MAX / 2.0, GPT_OSS_LIMIT);
        let steeper = self.scale(gate, GPT_OSS_SLOPE);
        let sigmoid = self.graph.sigmoid(steeper);
        let gate = self.graph.mul(gate, sigmoid);
        let up = self.graph.clamp(up, -GPT_OSS_LIMIT, GPT_OSS_LIMIT);
        let up = self.graph.add_constant(up, &[1.0]);
        self.graph.mul(gate, up)
    }
}
