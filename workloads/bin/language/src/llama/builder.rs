//! Linear layers and norms, from which all blocks are built.

use runtime::Failure;

use super::architecture::Architecture;
use crate::graph::{Graph, Matrix, Node};
use crate::tensors::Tensors;

/// Translates the name of a tensor in GGUF to that in the model's files.
pub type TensorNames<'a> = &'a dyn Fn(&str) -> String;

/// Adds nodes to a graph, and takes the tensors that they use.
pub struct Builder<'a> {
    pub architecture: &'a Architecture,
    pub tensors: &'a mut Tensors,
    pub names: TensorNames<'a>,
    pub graph: Graph,
    /// The start of each tensor's name: that of the current layer, or nothing.
    pub prefix: String,
}

impl Builder<'_> {
    /// Projects a hidden state by the linear layers `parts`, or else by the rows of `fused`.
    pub fn projections<const N: usize>(
        &mut self,
        fused: &str,
        parts: [&str; N],
        x: Node,
        rows: [usize; N],
    ) -> Result<[Node; N], Failure> {
        let dim = self.architecture.dim;
        if !self.has(parts[0], "weight") && self.has(fused, "weight") {
            return self.linear(fused, x, rows, dim);
        }
        let mut outputs = [x; N];
        for (at, part) in parts.iter().enumerate() {
            [outputs[at]] = self.linear(part, x, [rows[at]], dim)?;
        }
        Ok(outputs)
    }

    /// Applies a linear layer, whose output has parts of these widths.
    pub fn linear<const N: usize>(
        &mut self,
        name: &str,
        x: Node,
        rows: [usize; N],
        columns: usize,
    ) -> Result<[Node; N], Failure> {
        let matrices = self.tensors.take_matrices(&self.name(name, "weight"), rows, columns)?;
        let mut outputs = matrices.map(|matrix| self.graph.matmul(x, matrix));
        if self.has(name, "bias") {
            let mut rest = &self.vector(name, "bias", rows.iter().sum())?[..];
            for (output, rows) in outputs.iter_mut().zip(rows) {
                *output = self.graph.add_constant(*output, &rest[..rows]);
                rest = &rest[rows..];
            }
        }
        Ok(outputs)
    }

    /// Applies RMSNorm to each part of `size` elements.
    pub fn norm(&mut self, name: &str, x: Node, size: usize) -> Result<Node, Failure> {
        let weight = self.vector(name, "weight", size)?;
        let normalized = self.graph.rms_norm(x, size, self.architecture.epsilon);
        Ok(self.graph.mul_constant(normalized, &weight))
    }

    pub fn optional_norm(&mut self, name: &str, x: Node, size: usize) -> Result<Node, Failure> {
        if self.has(name, "weight") { self.norm(name, x, size) } else { Ok(x) }
    }

    pub fn scale(&mut self, x: Node, factor: f32) -> Node {
        if factor == 1.0 { x } else { self.graph.mul_constant(x, &[factor]) }
    }

    pub fn vector(&mut self, layer: &str, kind: &str, length: usize) -> Result<Vec<f32>, Failure> {
        self.tensors.take_vector(&self.name(layer, kind), length)
    }

    pub fn matrix(&mut self, layer: &str, kind: &str, shape: &[usize]) -> Result<Matrix, Failure> {
        self.tensors.take_matrix(&self.name(layer, kind), shape)
    }

    pub fn has(&self, layer: &str, kind: &str) -> bool {
        self.tensors.contains(&self.name(layer, kind))
    }

    /// Returns the name of a layer's weight, bias or scale in the model's files.
    pub fn name(&self, layer: &str, kind: &str) -> String {
        (self.names)(&format!("{}{layer}.{kind}", self.prefix))
    }
}
