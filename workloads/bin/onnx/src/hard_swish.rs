//! Fuses the subgraph `x * clip(x + 3, 0, 6) / 6` into one `HardSwish`, which saves four passes
//! over the tensor.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_pmax, f32x4_pmin, f32x4_splat};
use std::collections::HashMap;

use tract_onnx::model::ParsingContext;
use tract_onnx::pb::attribute_proto::AttributeType;
use tract_onnx::pb::{AttributeProto, GraphProto, NodeProto, TensorProto};
use tract_onnx::tract_hir::internal::*;
use tract_onnx::tract_hir::ops::nn::hard_swish;

use crate::workarounds::ParsedOp;
use crate::{initializers, simd};

/// Private attributes for an affine transform of the result.
const FACTOR: &str = "factor";
const BIAS: &str = "bias";

element_wise!(scaled_hard_swish, ScaledHardSwish { factor: f32, bias: f32 },
    [f32] => |scaled, elements| {
        let (min, three) = (f32x4_splat(-3.0), f32x4_splat(3.0));
        let (factor, bias) = (f32x4_splat(scaled.factor / 6.0), f32x4_splat(scaled.bias));
        simd::map_in_place(elements, |x| {
            // Clamp first: after the addition, the meter would insert a NaN check.
            let clipped = f32x4_add(f32x4_pmin(f32x4_pmax(x, min), three), three);
            f32x4_add(f32x4_mul(f32x4_mul(x, clipped), factor), bias)
        });
        Ok(())
    }
);

/// Builds the operator for tract.
pub fn build(_: &ParsingContext, node: &NodeProto) -> ParsedOp {
    let operator = match node.get_attr_opt(FACTOR)? {
        Some(factor) => scaled_hard_swish(factor, node.get_attr(BIAS)?),
        None => hard_swish(),
    };
    Ok((operator.into_hir(), vec![]))
}

/// Appends the transform `factor * y + bias` to a `HardSwish` node.
pub fn scale(node: &mut NodeProto, factor: f32, bias: f32) {
    let existing = |name: &str| node.attribute.iter().find(|one| one.name == name).map(|one| one.f);
    let (old_factor, old_bias) = (existing(FACTOR).unwrap_or(1.0), existing(BIAS).unwrap_or(0.0));
    let elements = [(FACTOR, old_factor * factor), (BIAS, old_bias * factor + bias)];
    let attribute = |(name, value): (&str, f32)| AttributeProto {
        name: name.into(),
        r#type: AttributeType::Float as i32,
        f: value,
        ..AttributeProto::default()
    };
    node.attribute = elements.map(attribute).into();
}

/// Replaces the last node of each subgraph. tract then prunes the unused nodes.
pub fn fuse(graph: &mut GraphProto) {
    let values = GraphIndex::of(graph);
    let found = graph.node.iter().map(|node| values.argument(node).map(str::to_string));
    let found: Vec<Option<String>> = found.collect();
    for (node, argument) in graph.node.iter_mut().zip(found) {
        if let Some(argument) = argument {
            node.op_type = "HardSwish".into();
            node.input = vec![argument];
            node.attribute.clear();
        }
    }
}

/// The nodes and initializers of a graph, by the name of their output.
struct GraphIndex<'a> {
    nodes: HashMap<&'a str, &'a NodeProto>,
    constants: HashMap<&'a str, &'a TensorProto>,
}

impl<'a> GraphIndex<'a> {
    fn of(graph: &'a GraphProto) -> Self {
        let outputs = graph.node.iter().flat_map(|node| {
            let names = node.output.iter();
            names.map(move |name| (name.as_str(), node))
        });
        let constants = graph.initializer.iter().map(|tensor| (tensor.name.as_str(), tensor));
        Self { nodes: outputs.collect(), constants: constants.collect() }
    }

    /// Returns `x` if `node` is the last node of the subgraph.
    fn argument(&self, node: &NodeProto) -> Option<&'a str> {
        match &*node.op_type {
            "Div" if self.is_constant(node.input.get(1)?, 6.0) => self
                .product(self.producer(node.input.first()?, "Mul")?, |factor| self.clipped(factor)),
            "Mul" => self.product(node, |factor| {
                let divided = self.producer(factor, "Div")?;
                let is_sixth = self.is_constant(divided.input.get(1)?, 6.0);
                is_sixth.then(|| self.clipped(divided.input.first()?))?
            }),
            _ => None,
        }
    }

    /// Returns one operand of a `Mul` if `other` finds the same value behind the other operand.
    fn product(
        &self,
        node: &NodeProto,
        other: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<&'a str> {
        let [one, two] = &node.input[..] else { return None };
        let found = |x: &str, factor: &str| other(factor).filter(|found| *found == x);
        found(one, two).or_else(|| found(two, one))
    }

    /// Returns the `x` of `clip(x + 3, 0, 6)`.
    fn clipped(&self, name: &str) -> Option<&'a str> {
        let clip = self.producer(name, "Clip")?;
        let [sum, min, max] = &clip.input[..] else { return None };
        let [one, two] = &self.producer(sum, "Add")?.input[..] else { return None };
        let is_clipped = self.is_constant(min, 0.0) && self.is_constant(max, 6.0);
        let x = if self.is_constant(two, 3.0) { one } else { two };
        (is_clipped && (self.is_constant(one, 3.0) || self.is_constant(two, 3.0))).then_some(x)
    }

    fn producer(&self, name: &str, operator: &str) -> Option<&'a NodeProto> {
        self.nodes.get(name).copied().filter(|node| node.op_type == operator)
    }

    /// Returns whether a value is this scalar constant.
    fn is_constant(&self, name: &str, value: f32) -> bool {
        let tensor = self.constants.get(name).copied();
        tensor.and_then(initializers::scalar) == Some(value)
    }
}
