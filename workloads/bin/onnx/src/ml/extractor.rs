//! `ArrayFeatureExtractor`, with which scikit-learn's exporter selects columns and looks up labels.

use tract_onnx::model::ParsingContext;
use tract_onnx::pb::NodeProto;
use tract_onnx::tract_core::ops::array::Gather;
use tract_onnx::tract_hir::internal::*;

use crate::workarounds::ParsedOp;

#[derive(Clone, Debug)]
struct Extractor;

pub fn build(_: &ParsingContext, _: &NodeProto) -> ParsedOp {
    Ok((expand(Extractor), vec![]))
}

impl Expansion for Extractor {
    fn name(&self) -> StaticName {
        "ArrayFeatureExtractor".into()
    }

    fn rules<'r, 'p: 'r, 's: 'r>(
        &'s self,
        solver: &mut Solver<'r>,
        inputs: &'p [TensorProxy],
        outputs: &'p [TensorProxy],
    ) -> InferenceResult {
        check_input_arity(inputs, 2)?;
        check_output_arity(outputs, 1)?;
        solver.equals(&inputs[0].datum_type, &outputs[0].datum_type)?;
        solver.given_2(&inputs[0].shape, &inputs[1].shape, move |solver, shape, indices| {
            let indices: TDim = indices.iter().product();
            let mut shape: TVec<TDim> = shape;
            shape.pop();
            if shape.is_empty() {
                shape.push(1.to_dim());
            }
            shape.push(indices);
            solver.equals(&outputs[0].shape, shape)
        })
    }

    fn wire(
        &self,
        prefix: &str,
        model: &mut TypedModel,
        inputs: &[OutletId],
    ) -> TractResult<TVec<OutletId>> {
        let mut values = inputs[0];
        if model.outlet_fact(values)?.rank() == 1 {
            let row = model.wire_node(format!("{prefix}.row"), AxisOp::Add(0), &[values])?;
            values = row[0];
        }
        let shape: TVec<TDim> = model.outlet_fact(inputs[1])?.shape.to_tvec();
        let count: TDim = shape.iter().product();
        let list = AxisOp::Reshape(0, shape, tvec!(count));
        let indices = model.wire_node(format!("{prefix}.list"), list, &inputs[1..2])?;
        let axis = model.outlet_fact(values)?.rank() - 1;
        model.wire_node(prefix, Gather::new(axis), &[values, indices[0]])
    }
}
