//! The activation `HardSwish`, for models that have the operators of its definition in its place:
//! `x * clip(x + 3, 0, 6) / 6`. Each of these would go over the whole tensor once more.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_pmax, f32x4_pmin, f32x4_splat};
use std::collections::HashMap;

use tract_onnx::model::ParsingContext;
use tract_onnx::pb::attribute_proto::AttributeType;
use tract_onnx::pb::{AttributeProto, GraphProto, NodeProto, TensorProto};
use tract_onnx::tract_hir::internal::*;
use tract_onnx::tract_hir::ops::nn::hard_swish;

use crate::{lanes, weights};

/// Names of two attributes that the format does not have: what the result is multiplied by, and
/// what is added to it then.
const FACTOR: &str = "factor";
const TERM: &str = "term";

element_wise!(scaled_hard_swish, ScaledHardSwish { factor: f32, term: f32 },
    [f32] => |scaled, numbers| {
        let (least, three) = (f32x4_splat(-3.0), f32x4_splat(3.0));
        let (factor, term) = (f32x4_splat(scaled.factor / 6.0), f32x4_splat(scaled.term));
        lanes::change_each(numbers, |x| {
            // The bounds come first: the meter would check a sum for a NaN before them.
            let clipped = f32x4_add(f32x4_pmin(f32x4_pmax(x, least), three), three);
            f32x4_add(f32x4_mul(f32x4_mul(x, clipped), factor), term)
        });
        Ok(())
    }
);

/// Makes the operator for the library.
pub fn build(
    _: &ParsingContext,
    node: &NodeProto,
) -> TractResult<(Box<dyn InferenceOp>, Vec<String>)> {
    let operator = match node.get_attr_opt(FACTOR)? {
        Some(factor) => scaled_hard_swish(factor, node.get_attr(TERM)?),
        None => hard_swish(),
    };
    Ok((operator.into_hir(), vec![]))
}

/// Multiplies the result by a number, and adds another one.
pub fn scale(node: &mut NodeProto, factor: f32, term: f32) {
    let former = |name: &str| node.attribute.iter().find(|one| one.name == name).map(|one| one.f);
    let (old_factor, old_term) = (former(FACTOR).unwrap_or(1.0), former(TERM).unwrap_or(0.0));
    let numbers = [(FACTOR, old_factor * factor), (TERM, old_term * factor + term)];
    let attribute = |(name, number): (&str, f32)| AttributeProto {
        name: name.into(),
        r#type: AttributeType::Float as i32,
        f: number,
        ..AttributeProto::default()
    };
    node.attribute = numbers.map(attribute).into();
}

/// Replaces the last operator of each definition. The library drops the others, which have no use.
pub fn restore(graph: &mut GraphProto) {
    let values = Values::of(graph);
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

/// The operators of a graph and its constants, by the names of their values.
struct Values<'a> {
    nodes: HashMap<&'a str, &'a NodeProto>,
    constants: HashMap<&'a str, &'a TensorProto>,
}

impl<'a> Values<'a> {
    fn of(graph: &'a GraphProto) -> Self {
        let outputs = graph.node.iter().flat_map(|node| {
            let names = node.output.iter();
            names.map(move |name| (name.as_str(), node))
        });
        let constants = graph.initializer.iter().map(|tensor| (tensor.name.as_str(), tensor));
        Self { nodes: outputs.collect(), constants: constants.collect() }
    }

    /// Returns the `x` of a definition, if `node` is its last operator.
    fn argument(&self, node: &NodeProto) -> Option<&'a str> {
        match &*node.op_type {
            "Div" if self.is(node.input.get(1)?, 6.0) => {
                self.product(self.made(node.input.first()?, "Mul")?, |factor| self.clipped(factor))
            }
            "Mul" => self.product(node, |factor| {
                let divided = self.made(factor, "Div")?;
                let is_sixth = self.is(divided.input.get(1)?, 6.0);
                is_sixth.then(|| self.clipped(divided.input.first()?))?
            }),
            _ => None,
        }
    }

    /// Returns one factor of a product, if `other` finds the same value in the other factor.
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
        let clip = self.made(name, "Clip")?;
        let [sum, least, most] = &clip.input[..] else { return None };
        let [one, two] = &self.made(sum, "Add")?.input[..] else { return None };
        let is_clipped = self.is(least, 0.0) && self.is(most, 6.0);
        let x = if self.is(two, 3.0) { one } else { two };
        (is_clipped && (self.is(one, 3.0) || self.is(two, 3.0))).then_some(x)
    }

    fn made(&self, name: &str, operator: &str) -> Option<&'a NodeProto> {
        self.nodes.get(name).copied().filter(|node| node.op_type == operator)
    }

    /// Returns whether a value is this constant.
    fn is(&self, name: &str, number: f32) -> bool {
        let tensor = self.constants.get(name).copied();
        tensor.and_then(weights::scalar) == Some(number)
    }
}
