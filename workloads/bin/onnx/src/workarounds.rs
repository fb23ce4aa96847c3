//! Workarounds for operators that tract computes incorrectly for some inputs.

use tract_onnx::model::{OnnxOpRegister, ParsingContext};
use tract_onnx::pb::tensor_proto::DataType;
use tract_onnx::pb::type_proto::Value;
use tract_onnx::pb::{GraphProto, NodeProto};
use tract_onnx::tract_core::ops::binary::TypedBinOp;
use tract_onnx::tract_core::ops::{cnn, math, nn};
use tract_onnx::tract_hir::internal::*;

use crate::initializers;

/// An operator for tract, with the names of the values that its subgraphs capture.
pub type ParsedOp = TractResult<(Box<dyn InferenceOp>, Vec<String>)>;

pub fn register(register: &mut OnnxOpRegister) {
    register.insert("LogSoftmax", log_softmax);
    register.insert("ReduceMax", reduce_extremum);
    register.insert("ReduceMin", reduce_extremum);
}

/// LogSoftmax by log-sum-exp. The logarithm of tract's softmax underflows for small logits.
#[derive(Clone, Debug)]
struct LogSoftmax {
    axis: i64,
    /// Whether the dimensions from `axis` on are flattened, as before opset 13.
    is_flat: bool,
}

fn log_softmax(context: &ParsingContext, node: &NodeProto) -> ParsedOp {
    let is_flat = context.onnx_operator_set_version < 13;
    let axis = node.get_attr_opt("axis")?.unwrap_or(if is_flat { 1 } else { -1 });
    Ok((expand(LogSoftmax { axis, is_flat }), vec![]))
}

impl Expansion for LogSoftmax {
    fn name(&self) -> StaticName {
        "LogSoftmax".into()
    }

    fn rules<'r, 'p: 'r, 's: 'r>(
        &'s self,
        solver: &mut Solver<'r>,
        inputs: &'p [TensorProxy],
        outputs: &'p [TensorProxy],
    ) -> InferenceResult {
        check_input_arity(inputs, 1)?;
        check_output_arity(outputs, 1)?;
        solver.equals(&inputs[0].datum_type, &outputs[0].datum_type)?;
        solver.equals(&inputs[0].shape, &outputs[0].shape)
    }

    fn wire(
        &self,
        prefix: &str,
        model: &mut TypedModel,
        inputs: &[OutletId],
    ) -> TractResult<TVec<OutletId>> {
        let rank = model.outlet_fact(inputs[0])?.rank();
        let axis = if self.axis < 0 { self.axis + rank as i64 } else { self.axis };
        let axis = usize::try_from(axis).ok().filter(|axis| *axis < rank);
        let axis = axis.with_context(|| format!("axis {} exceeds rank {rank}", self.axis))?;
        let axes: TVec<usize> = if self.is_flat { (axis..rank).collect() } else { tvec!(axis) };
        let reduce = |reducer| nn::Reduce { axes: axes.clone(), reducer };
        let max = model.wire_node(format!("{prefix}.max"), reduce(nn::Reducer::Max), inputs)?;
        let scores =
            model.wire_node(format!("{prefix}.shifted"), math::sub(), &[inputs[0], max[0]])?;
        let powers = model.wire_node(format!("{prefix}.exp"), math::exp(), &scores)?;
        let sum = model.wire_node(format!("{prefix}.sum"), reduce(nn::Reducer::Sum), &powers)?;
        let sum = model.wire_node(format!("{prefix}.ln"), math::ln(), &sum)?;
        model.wire_node(prefix, math::sub(), &[scores[0], sum[0]])
    }
}

/// ReduceMax or ReduceMin. tract returns the largest finite value in place of infinity, so the
/// input is halved and the result doubled, which overflows to infinity. Both steps are exact.
#[derive(Clone, Debug)]
struct ReduceExtremum(Box<dyn Expansion>);

fn reduce_extremum(context: &ParsingContext, node: &NodeProto) -> ParsedOp {
    let register = tract_onnx::onnx().op_register.0;
    let builtin = register.get(&node.op_type).context("tract does not have the operator")?;
    let (operator, closures) = builtin(context, node)?;
    let operator: &dyn Op = operator.as_ref();
    let expansion = operator.downcast_ref::<Box<dyn Expansion>>().cloned();
    let expansion = expansion.context("tract does not implement the operator as an expansion")?;
    Ok((expand(ReduceExtremum(expansion)), closures))
}

impl Expansion for ReduceExtremum {
    fn name(&self) -> StaticName {
        self.0.name()
    }

    fn rules<'r, 'p: 'r, 's: 'r>(
        &'s self,
        solver: &mut Solver<'r>,
        inputs: &'p [TensorProxy],
        outputs: &'p [TensorProxy],
    ) -> InferenceResult {
        self.0.rules(solver, inputs, outputs)
    }

    fn wire(
        &self,
        prefix: &str,
        model: &mut TypedModel,
        inputs: &[OutletId],
    ) -> TractResult<TVec<OutletId>> {
        let dtype = model.outlet_fact(inputs[0])?.datum_type;
        if !dtype.is_float() {
            return self.0.wire(prefix, model, inputs);
        }
        let half = tensor0(0.5_f32).cast_to_dt(dtype)?.into_owned();
        let half = model.add_const(format!("{prefix}.factor"), half)?;
        let halves = [inputs[0], half];
        let halves =
            wire_with_rank_broadcast(format!("{prefix}.half"), model, math::mul(), &halves)?;
        let mut inputs: TVec<OutletId> = inputs.into();
        inputs[0] = halves[0];
        let result = self.0.wire(&format!("{prefix}.extreme"), model, &inputs)?;
        // tract would fold a multiplication into the next operator, and lose the overflow.
        model.wire_node(prefix, math::add(), &[result[0], result[0]])
    }
}

/// Rewrites `a - x` as `a + -x`, and `a / x` as `a * (1 / x)`, if `a` has at most one dimension
/// above 1. tract would fold them incorrectly into the weights of a preceding convolution.
pub fn prevent_conv_fusion(model: &mut TypedModel) -> TractResult<()> {
    if !model.nodes().iter().any(|node| node.op_is::<cnn::Conv>()) {
        return Ok(());
    }
    for id in model.eval_order()? {
        let node = model.node(id);
        let (inverse, operator) = match node.op_as() {
            Some(TypedBinOp(old, _)) if old.is::<math::Sub>() => (math::neg(), math::add()),
            Some(TypedBinOp(old, _)) if old.is::<math::Div>() => (math::recip(), math::mul()),
            _ => continue,
        };
        let first = model.outlet_fact(node.inputs[0])?;
        let non_unit_dims = first.shape.iter().filter(|dim| !dim.is_one()).count();
        if first.datum_type.is_float() && non_unit_dims <= 1 {
            let mut patch = TypedModelPatch::default();
            let old = patch.taps(model, &node.inputs)?;
            let x = patch.wire_node(format!("{}.inverse", node.name), inverse, &old[1..])?;
            let result = patch.wire_node(&node.name, operator, &[old[0], x[0]])?;
            patch.shunt_outside(model, id.into(), result[0])?;
            patch.apply(model)?;
        }
    }
    model.compact()
}

/// Returns whether tract miscomputes a node for which there is no workaround.
pub fn is_miscomputed(graph: &GraphProto, node: &NodeProto) -> bool {
    let attribute = |name: &str| node.attribute.iter().find(|attribute| attribute.name == name);
    let has = |name: &str, text: &[u8]| attribute(name).is_some_and(|one| one.s == text);
    let is_integral = |input: &String| {
        let tensor = graph.initializer.iter().find(|tensor| tensor.name == *input);
        let elements = tensor.and_then(initializers::read).unwrap_or_default();
        elements.iter().all(|value| value.fract() == 0.0)
    };
    let has_float16 = || {
        let halves = DataType::Float16 as i32;
        let inputs = graph.input.iter().filter_map(|input| input.r#type.as_ref()?.value.as_ref());
        inputs.into_iter().any(|Value::TensorType(tensor)| tensor.elem_type == halves)
            || graph.initializer.iter().any(|tensor| tensor.data_type == halves)
    };
    match &*node.op_type {
        "Celu" => has_float16(),
        "GRU" | "LSTM" | "RNN" => has("direction", b"reverse"),
        "SpaceToDepth" => has("mode", b"CRD"),
        "GlobalLpPool" => true,
        "Swish" => attribute("alpha").is_some_and(|alpha| alpha.f != 1.0),
        // The last pixel is misplaced if a scale is not an integer.
        "Resize" => {
            has("coordinate_transformation_mode", b"align_corners")
                && !node.input.get(2).is_none_or(is_integral)
        }
        _ => false,
    }
}
