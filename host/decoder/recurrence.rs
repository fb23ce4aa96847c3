//! Operators with a recurrent state: the causal convolution and the gated delta rule. Both treat a
//! panel of elements at a time, token by token, so that its state stays in the CPU's first cache.

use std::ops::Range;

use compute_matmul::exp;

use crate::math::flush;

/// Elements that are evaluated together.
pub const PANEL: usize = 32;

/// Most tokens that a convolution sees.
pub const TAPS_MAX: usize = 16;

/// A number for each element of a panel.
pub type StateLine = [f32; PANEL];

/// The part of the state that belongs to one node.
#[derive(Clone, Copy, Debug)]
pub struct StateLayout {
    pub first_line: usize,
    pub panels: usize,
    pub panel_lines: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct DeltaLayer {
    pub heads: usize,
    pub key_heads: usize,
    pub key_dim: usize,
    pub value_dim: usize,
    /// Whether consecutive heads share a key head.
    pub is_consecutive: bool,
}

/// The inputs of the delta rule for one token and panel.
pub struct DeltaInputs<'a> {
    pub query: &'a [f32],
    pub key: &'a [f32],
    pub values: StateLine,
    pub log_decay: f32,
    pub beta: f32,
}

impl StateLayout {
    pub const fn lines(self) -> u64 {
        self.panels as u64 * self.panel_lines as u64
    }

    #[inline(always)]
    pub const fn lines_of(self, panel: usize) -> Range<usize> {
        let start = self.first_line + panel * self.panel_lines;
        start..start + self.panel_lines
    }
}

impl DeltaLayer {
    /// Returns the elements of queries and keys that a head uses.
    #[inline(always)]
    pub const fn key_elements(&self, head: usize) -> Range<usize> {
        let group = self.heads / self.key_heads;
        let key_head = if self.is_consecutive { head / group } else { head % self.key_heads };
        key_head * self.key_dim..(key_head + 1) * self.key_dim
    }
}

/// Returns at most [`PANEL`] values, followed by zeros.
#[inline(always)]
pub fn to_panel(values: &[f32]) -> StateLine {
    if let Ok(whole) = values.try_into() {
        return whole;
    }
    let mut line = [0.0; PANEL];
    line[..values.len()].copy_from_slice(values);
    line
}

/// Returns a line for each tap, from the F32 rows of a panel.
#[inline(always)]
pub fn convolution_weights(rows: &[u8], taps: usize) -> [StateLine; TAPS_MAX] {
    let mut lines = [[0.0; PANEL]; TAPS_MAX];
    for (element, row) in rows.as_chunks().0.chunks_exact(taps).enumerate() {
        for (line, weight) in lines.iter_mut().zip(row) {
            line[element] = flush(f32::from_le_bytes(*weight));
        }
    }
    lines
}

/// Appends a token's inputs to the window of the last tokens, and returns its outputs.
#[inline(always)]
pub fn convolve(window: &mut [StateLine], weights: &[StateLine], inputs: StateLine) -> StateLine {
    window.copy_within(1.., 0);
    window[window.len() - 1] = inputs;
    let mut outputs = [0.0; PANEL];
    for (line, weights) in window.iter().zip(weights) {
        for lane in 0..PANEL {
            outputs[lane] += line[lane] * weights[lane];
        }
    }
    outputs
}

/// Updates the state, which has a line for each dimension of the key, and returns the outputs.
#[inline(always)]
pub fn delta_rule(state: &mut [StateLine], inputs: &DeltaInputs<'_>) -> StateLine {
    let decay = exp(inputs.log_decay);
    let mut deltas = [0.0; PANEL];
    for (line, key) in state.iter().zip(inputs.key) {
        for lane in 0..PANEL {
            deltas[lane] += line[lane] * key;
        }
    }
    for (delta, value) in deltas.iter_mut().zip(inputs.values) {
        *delta = flush((value - *delta * decay) * inputs.beta);
    }
    let mut outputs = [0.0; PANEL];
    for (line, (key, query)) in state.iter_mut().zip(inputs.key.iter().zip(inputs.query)) {
        for lane in 0..PANEL {
            line[lane] = flush(line[lane] * decay + key * deltas[lane]);
            outputs[lane] += line[lane] * query;
        }
    }
    outputs
}
