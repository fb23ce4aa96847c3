//! The recurrent block of Qwen3.5.

use runtime::Failure;

use super::activation::activate;
use super::architecture::DeltaNet;
use super::builder::Builder;
use crate::graph::{Node, VALUE_MAX};
use crate::math::Activation;

impl Builder<'_> {
    pub fn delta_net(&mut self, sizes: &DeltaNet, x: Node) -> Result<Node, Failure> {
        let DeltaNet { key_heads, value_heads, head_dim, kernel } = *sizes;
        let dim = self.architecture.dim;
        let keys = key_heads * head_dim;
        let values = value_heads * head_dim;
        let width = 2 * keys + values;

        let parts = ["attn_qkv", "attn_gate"];
        let [mixed, gate] = self.projections("attn_qkv_gate", parts, x, [width, values])?;
        let filters = self.name("ssm_conv1d", "weight");
        let filters = self.tensors.take_f32_matrix(&filters, &[width, kernel])?;
        let mixed = self.graph.convolution(mixed, filters);
        let mixed = activate(&mut self.graph, Activation::Silu, mixed);
        let [q, k] = [0, keys].map(|start| self.graph.slice(mixed, width, start, keys));
        let v = self.graph.slice(mixed, width, 2 * keys, values);

        // Keys get the length 1, and queries also the scale of attention.
        let size = head_dim as f32;
        let epsilon = (self.architecture.epsilon / size).max(1.0 / VALUE_MAX);
        let [q, k] = [q, k].map(|x| self.graph.rms_norm(x, head_dim, epsilon));
        let q = self.scale(q, size.recip());
        let k = self.scale(k, size.sqrt().recip());

        let parts = ["ssm_beta", "ssm_alpha"];
        let [beta, step] = self.projections("ssm_beta_alpha", parts, x, [value_heads; 2])?;
        let log_decay = self.log_decay(step, value_heads)?;
        let beta = self.graph.sigmoid(beta);
        let output = self.graph.delta_rule([q, k, v], log_decay, beta, head_dim);

        let output = self.norm("ssm_norm", output, head_dim)?;
        let gate = activate(&mut self.graph, Activation::Silu, gate);
        let output = self.graph.mul(output, gate);
        self.linear("ssm_out", output, [dim], values).map(|[output]| output)
    }

    /// Returns the logarithm of the factor by which each head's state decays.
    fn log_decay(&mut self, step: Node, heads: usize) -> Result<Node, Failure> {
        let bias = self.vector("ssm_dt", "bias", heads)?;
        let rates = self.tensors.take_vector(&format!("{}ssm_a", self.prefix), heads)?;
        let step = self.graph.add_constant(step, &bias);
        let step = self.graph.softplus(step);
        Ok(self.graph.mul_constant(step, &rates))
    }
}
