//! The attention block.

use std::collections::BTreeMap;

use runtime::Failure;

use super::architecture::{Attention, BlockStyle, Temperature, invalid};
use super::builder::Builder;
use super::rope::Rope;
use crate::graph::{Node, TOKENS_MAX};

/// Most steps of the temperature of queries. Ministral 3 has 16.
const TEMPERATURE_STEPS_MAX: usize = 1 << 12;

/// The nodes that the attention blocks of a model have in common.
pub struct SharedNodes {
    rotations: Node,
    window_rotations: Node,
    /// The factor of the queries.
    query_scale: Option<Node>,
    /// The last attention with keys and values of its own, by its window.
    sources: BTreeMap<Option<usize>, Node>,
}

impl Builder<'_> {
    pub fn shared_nodes(&mut self) -> Result<SharedNodes, Failure> {
        let architecture = self.architecture;
        let rotations = self.rotations(&architecture.rope);
        let window_rotations = architecture.window_rope.as_ref().map(|rope| self.rotations(rope));
        let temperature = architecture.extras.temperature;
        Ok(SharedNodes {
            rotations,
            window_rotations: window_rotations.unwrap_or(rotations),
            query_scale: temperature.map(|it| self.temperature(it)).transpose()?,
            sources: BTreeMap::new(),
        })
    }

    pub fn attention(
        &mut self,
        attention: &Attention,
        x: Node,
        shared: &mut SharedNodes,
    ) -> Result<Node, Failure> {
        let Attention { q_heads, head_dim, window, .. } = *attention;
        let dim = self.architecture.dim;
        let width = q_heads * head_dim;
        let output = if attention.shares_kv {
            // Some files have the unused weights for keys and values.
            for unused in ["attn_k", "attn_v", "attn_k_norm"] {
                self.tensors.0.remove(&self.name(unused, "weight"));
            }
            let source = *shared.sources.get(&window).ok_or_else(|| invalid("shared KV cache"))?;
            let [q] = self.linear("attn_q", x, [width], dim)?;
            let q = self.queries(attention, q, shared)?;
            self.graph.shared_attention(q, source)
        } else {
            self.own_attention(attention, x, shared)?
        };
        self.linear("attn_output", output, [dim], width).map(|[output]| output)
    }

    fn own_attention(
        &mut self,
        attention: &Attention,
        x: Node,
        shared: &mut SharedNodes,
    ) -> Result<Node, Failure> {
        let Attention { q_heads, head_dim, window, .. } = *attention;
        let style = self.architecture.extras.style;
        let [mut q, k, mut v] = self.project(attention, x)?;
        let mut gate = None;
        if style == BlockStyle::Qwen35 {
            gate = Some(self.graph.slice(q, 2 * head_dim, head_dim, head_dim));
            q = self.graph.slice(q, 2 * head_dim, 0, head_dim);
        }
        if style == BlockStyle::Gemma4 {
            v = self.graph.rms_norm(v, head_dim, self.architecture.epsilon);
        }
        let q = self.queries(attention, q, shared)?;
        let k = self.optional_norm("attn_k_norm", k, head_dim)?;
        let qkv = [q, self.rotate(attention, k, shared), v];
        // A window that covers the context never slides, and sliding layers share no prompts.
        let sliding = window.filter(|window| *window < self.architecture.context_length);
        let output = if style == BlockStyle::GptOss {
            let sinks = self.vector("attn_sinks", "weight", q_heads)?;
            self.graph.sink_attention(qkv, &sinks, head_dim, sliding)
        } else {
            self.graph.attention(qkv, head_dim, sliding)
        };
        shared.sources.insert(window, output);
        let gate = gate.map(|gate| self.graph.sigmoid(gate));
        Ok(gate.map_or(output, |gate| self.graph.mul(output, gate)))
    }

    /// Returns the queries with their gates, the keys and the values.
    fn project(&mut self, attention: &Attention, x: Node) -> Result<[Node; 3], Failure> {
        let Attention { q_heads, kv_heads, head_dim, .. } = *attention;
        let style = self.architecture.extras.style;
        let q_heads = if style == BlockStyle::Qwen35 { 2 * q_heads } else { q_heads };
        let rows = [q_heads, kv_heads, kv_heads].map(|heads| heads * head_dim);
        // A layer of Gemma 4 can use one projection for both keys and values.
        if style == BlockStyle::Gemma4
            && self.has("attn_k", "weight")
            && !self.has("attn_v", "weight")
        {
            let [q, k] =
                self.projections("attn_qk", ["attn_q", "attn_k"], x, [rows[0], rows[1]])?;
            return Ok([q, k, k]);
        }
        self.projections("attn_qkv", ["attn_q", "attn_k", "attn_v"], x, rows)
    }

    fn queries(
        &mut self,
        attention: &Attention,
        q: Node,
        shared: &SharedNodes,
    ) -> Result<Node, Failure> {
        let q = self.optional_norm("attn_q_norm", q, attention.head_dim)?;
        let q = self.rotate(attention, q, shared);
        let q = shared.query_scale.map_or(q, |scale| self.graph.mul(q, scale));
        Ok(self.scale(q, self.architecture.scales.attention))
    }

    fn rotate(&mut self, attention: &Attention, x: Node, shared: &SharedNodes) -> Node {
        if !attention.has_rope {
            return x;
        }
        let rotations = attention.window.map_or(shared.rotations, |_| shared.window_rotations);
        self.graph.rope(x, rotations, attention.head_dim, self.architecture.rope_pairs)
    }

    fn rotations(&mut self, rope: &Rope) -> Node {
        let rotations = self.graph.rotations(&rope.frequencies);
        self.scale(rotations, rope.scale)
    }

    fn temperature(&mut self, temperature: Temperature) -> Result<Node, Failure> {
        let Temperature { scale, period } = temperature;
        let steps = self.architecture.context_length.div_ceil(period);
        if steps > TEMPERATURE_STEPS_MAX {
            return Err(invalid("temperature of attention"));
        }
        let factors: Vec<f32> = (1..=steps).map(|it| 1.0 + scale * libm::logf(it as f32)).collect();
        Ok(self.graph.by_position(period.min(TOKENS_MAX), &factors))
    }
}
