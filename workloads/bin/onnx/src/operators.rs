//! Convolution, pooling and softmax for static shapes. tract gathers their inputs element by
//! element; these kernels keep each channel contiguous and use SIMD.

mod planes;
mod filter;
mod pixel_shuffle;
mod convolution;
mod pooling;
mod softmax;

use std::sync::Arc;

use tract_onnx::tract_hir::internal::*;

use crate::dtype::{elements, elements_mut};

use self::convolution::Convolution;
use self::pooling::MaxPooling;
use self::softmax::InnerSoftmax;

/// An operator with one f32 input of a static shape.
#[derive(Clone, Debug)]
struct FastOperator {
    kernel: Arc<Kernel>,
    /// Shape of the output.
    shape: TVec<usize>,
}

#[derive(Debug)]
enum Kernel {
    Convolution(Convolution),
    MaxPooling(MaxPooling),
    Softmax(InnerSoftmax),
}

/// Replaces each of tract's operators that has a kernel here.
pub fn replace(model: &mut TypedModel) -> TractResult<()> {
    // Weights may be computed from other constants.
    model.prop_consts()?;
    for id in model.eval_order()? {
        let node = model.node(id);
        if let Some(fast) = FastOperator::of(model, node) {
            let patch = TypedModelPatch::replace_single_op(model, node, &node.inputs[..1], fast)?;
            patch.apply(model)?;
        }
    }
    model.compact()
}

/// Returns the shape of a non-empty f32 tensor, if it is static.
fn static_shape(fact: &TypedFact) -> Option<&[usize]> {
    let shape = fact.shape.as_concrete().filter(|shape| !shape.contains(&0));
    shape.filter(|_| fact.datum_type == DatumType::F32)
}

impl FastOperator {
    fn of(model: &TypedModel, node: &TypedNode) -> Option<Self> {
        let (inputs, [output]) = (model.node_input_facts(node.id).ok()?, &node.outputs[..]) else {
            return None;
        };
        let (from, to) = (static_shape(inputs.first()?)?, static_shape(&output.fact)?);
        let kernel = if let Some(convolution) = node.op_as() {
            Kernel::Convolution(Convolution::of(convolution, &inputs[1..], from, to)?)
        } else if let Some(deconv) = node.op_as() {
            Kernel::Convolution(Convolution::transposed(deconv, &inputs[1..], from, to)?)
        } else if let Some(pooling) = node.op_as() {
            Kernel::MaxPooling(MaxPooling::of(pooling, from, to)?)
        } else {
            Kernel::Softmax(InnerSoftmax::of(node.op_as()?, from)?)
        };
        Some(Self { kernel: kernel.into(), shape: to.into() })
    }
}

/// tract merges equal operators with the same input. Comparing by identity is enough for that.
impl PartialEq for FastOperator {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.kernel, &other.kernel)
    }
}

impl Eq for FastOperator {}

impl Op for FastOperator {
    fn name(&self) -> StaticName {
        match *self.kernel {
            Kernel::Convolution(_) => "Conv".into(),
            Kernel::MaxPooling(_) => "MaxPool".into(),
            Kernel::Softmax(_) => "Softmax".into(),
        }
    }

    op_as_typed_op!();
}

impl EvalOp for FastOperator {
    op_out_of_plan!();

    fn eval(&self, _: &EvalContext, inputs: TVec<TValue>) -> TractResult<TVec<TValue>> {
        let input = args_1!(inputs);
        // SAFETY: each kernel writes every element before it reads it.
        let mut output = unsafe { Tensor::uninitialized::<f32>(&self.shape)? };
        let (from, to) = (elements(&input), elements_mut(&mut output));
        match &*self.kernel {
            Kernel::Convolution(convolution) => convolution.compute(from, to),
            Kernel::MaxPooling(pooling) => pooling.compute(from, to),
            Kernel::Softmax(softmax) => softmax.compute(from, to)?,
        }
        Ok(tvec!(output.into()))
    }
}

impl TypedOp for FastOperator {
    fn output_facts(&self, _: &[&TypedFact]) -> TractResult<TVec<TypedFact>> {
        Ok(tvec!(f32::fact(&*self.shape)))
    }

    /// Fuses a convolution with its only successor, if possible.
    fn declutter(
        &self,
        model: &TypedModel,
        node: &TypedNode,
    ) -> TractResult<Option<TypedModelPatch>> {
        let Kernel::Convolution(convolution) = &*self.kernel else { return Ok(None) };
        let [successor] = node.outputs[0].successors[..] else { return Ok(None) };
        let next = model.node(successor.node);
        let fused = if let Some(operator) = next.op_as() {
            convolution.fused(operator, model.outlet_fact(next.inputs[1 - successor.slot])?)
        } else {
            next.op_as().and_then(|operator| convolution.activated(operator))
        };
        let is_hidden = !model.outputs.contains(&node.id.into());
        let Some(fused) = fused.filter(|_| is_hidden) else { return Ok(None) };
        let fused = Self { kernel: Kernel::Convolution(fused).into(), shape: self.shape.clone() };
        let mut patch = TypedModelPatch::default();
        let input = patch.taps(model, &node.inputs)?;
        let output = patch.wire_node(&node.name, fused, &input)?;
        patch.shunt_outside(model, next.id.into(), output[0])?;
        Ok(Some(patch))
    }

    as_op!();
}
