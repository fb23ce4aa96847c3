//! Operators for pictures and sounds, in place of those of the library, which gathers their inputs
//! number by number. These leave each channel in one piece, and move whole vectors.

mod convolution;
mod filter;
mod planes;
mod pooling;
mod softmax;

use std::sync::Arc;

use tract_onnx::tract_hir::internal::*;

use self::convolution::Convolution;
use self::pooling::MaxPooling;
use self::softmax::InnerSoftmax;
use crate::number::{numbers, numbers_mut};

/// An operator with one input, for floats of known shapes.
#[derive(Clone, Debug)]
struct Operator {
    work: Arc<Work>,
    /// Shape of the output.
    shape: TVec<usize>,
}

#[derive(Debug)]
enum Work {
    Convolution(Convolution),
    MaxPooling(MaxPooling),
    Softmax(InnerSoftmax),
}

/// Replaces each operator of the library that one of these can do.
pub fn replace(model: &mut TypedModel) -> TractResult<()> {
    // Weights may be made from other constants.
    model.prop_consts()?;
    for id in model.eval_order()? {
        let node = model.node(id);
        if let Some(ours) = Operator::of(model, node) {
            let patch = TypedModelPatch::replace_single_op(model, node, &node.inputs[..1], ours)?;
            patch.apply(model)?;
        }
    }
    model.compact()
}

/// Returns the shape of floats, if it is known and has any.
fn shape_of(fact: &TypedFact) -> Option<&[usize]> {
    let shape = fact.shape.as_concrete().filter(|shape| !shape.contains(&0));
    shape.filter(|_| fact.datum_type == DatumType::F32)
}

impl Operator {
    fn of(model: &TypedModel, node: &TypedNode) -> Option<Self> {
        let (inputs, [output]) = (model.node_input_facts(node.id).ok()?, &node.outputs[..]) else {
            return None;
        };
        let (from, to) = (shape_of(inputs.first()?)?, shape_of(&output.fact)?);
        let work = if let Some(convolution) = node.op_as() {
            Work::Convolution(Convolution::of(convolution, &inputs[1..], from, to)?)
        } else if let Some(pooling) = node.op_as() {
            Work::MaxPooling(MaxPooling::of(pooling, from, to)?)
        } else {
            Work::Softmax(InnerSoftmax::of(node.op_as()?, from)?)
        };
        Some(Self { work: work.into(), shape: to.into() })
    }
}

/// The library joins equal operators that have the same input. Only copies of one are worth that.
impl PartialEq for Operator {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.work, &other.work)
    }
}

impl Eq for Operator {}

impl Op for Operator {
    fn name(&self) -> StaticName {
        match *self.work {
            Work::Convolution(_) => "Conv".into(),
            Work::MaxPooling(_) => "MaxPool".into(),
            Work::Softmax(_) => "Softmax".into(),
        }
    }

    op_as_typed_op!();
}

impl EvalOp for Operator {
    op_out_of_plan!();

    fn eval(&self, _: &EvalContext, inputs: TVec<TValue>) -> TractResult<TVec<TValue>> {
        let input = args_1!(inputs);
        // SAFETY: each work writes all numbers before it reads one.
        let mut output = unsafe { Tensor::uninitialized::<f32>(&self.shape)? };
        let (from, to) = (numbers(&input), numbers_mut(&mut output));
        match &*self.work {
            Work::Convolution(convolution) => convolution.compute(from, to),
            Work::MaxPooling(pooling) => pooling.compute(from, to),
            Work::Softmax(softmax) => softmax.compute(from, to)?,
        }
        Ok(tvec!(output.into()))
    }
}

impl TypedOp for Operator {
    fn output_facts(&self, _: &[&TypedFact]) -> TractResult<TVec<TypedFact>> {
        Ok(tvec!(f32::fact(&*self.shape)))
    }

    /// Lets a convolution do the work of its only reader, if it can.
    fn declutter(
        &self,
        model: &TypedModel,
        node: &TypedNode,
    ) -> TractResult<Option<TypedModelPatch>> {
        let Work::Convolution(convolution) = &*self.work else { return Ok(None) };
        let [reader] = node.outputs[0].successors[..] else { return Ok(None) };
        let next = model.node(reader.node);
        let is_hidden = !model.outputs.contains(&node.id.into());
        let Some(operator) = next.op_as().filter(|_| is_hidden) else { return Ok(None) };
        let operand = model.outlet_fact(next.inputs[1 - reader.slot])?;
        let Some(joined) = convolution.joined(operator, operand) else { return Ok(None) };
        let joined = Self { work: Work::Convolution(joined).into(), shape: self.shape.clone() };
        let mut patch = TypedModelPatch::default();
        let input = patch.taps(model, &node.inputs)?;
        let output = patch.wire_node(&node.name, joined, &input)?;
        patch.shunt_outside(model, next.id.into(), output[0])?;
        Ok(Some(patch))
    }

    as_op!();
}
