//! The operators of the domain `ai.onnx.ml`, which scikit-learn, XGBoost and LightGBM export. tract
//! supports only some of them. These implementations follow ONNX Runtime.

mod scores;
mod linear;
mod trees;
mod svm;
mod extractor;

use std::fmt::Debug;
use std::sync::Arc;

use tract_onnx::model::{OnnxOpRegister, ParsingContext};
use tract_onnx::pb::tensor_shape_proto::Dimension;
use tract_onnx::pb::type_proto::{Tensor as TensorType, Value};
use tract_onnx::pb::{GraphProto, NodeProto, TensorShapeProto, TypeProto, tensor_proto};
use tract_onnx::tract_hir::internal::*;

use crate::workarounds::ParsedOp;

use linear::{Binarizer, Imputer, Linear, Normalizer, Scaler};
use scores::ClassLabels;
use trees::TreeEnsemble;

/// A function of the features of one sample.
pub trait RowFunction: Debug + Send + Sync {
    /// Returns the minimum number of features.
    fn columns(&self) -> usize {
        0
    }

    fn apply(&self, row: &[f32]) -> Vec<f32>;
}

/// The output of an operator for each sample.
#[derive(Clone, Debug)]
pub enum MlOutput {
    /// One value for each feature.
    Elementwise,
    Regression(usize),
    /// A label, and the scores of all classes.
    Classification(Arc<ClassLabels>),
}

#[derive(Clone, Debug)]
struct MlOperator {
    name: &'static str,
    function: Arc<dyn RowFunction>,
    results: MlOutput,
}

impl PartialEq for MlOperator {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.function, &other.function)
    }
}

impl Eq for MlOperator {}

type Built = TractResult<(Arc<dyn RowFunction>, MlOutput)>;
type Builder = fn(&NodeProto) -> Built;

/// The operators, each with the parser of its attributes.
const BUILDERS: [(&str, Builder); 10] = [
    ("Binarizer", Binarizer::read),
    ("Imputer", Imputer::read),
    ("LinearClassifier", Linear::read_classifier),
    ("LinearRegressor", Linear::read_regressor),
    ("Normalizer", Normalizer::read),
    ("SVMClassifier", svm::Classifier::read),
    ("SVMRegressor", svm::Regressor::read),
    ("Scaler", Scaler::read),
    ("TreeEnsembleClassifier", TreeEnsemble::read_classifier),
    ("TreeEnsembleRegressor", TreeEnsemble::read_regressor),
];

const EXTRACTOR: &str = "ArrayFeatureExtractor";

/// Returns whether this module implements an operator.
pub fn is_known(operator: &str) -> bool {
    operator == EXTRACTOR || BUILDERS.iter().any(|(name, _)| *name == operator)
}

pub fn register(register: &mut OnnxOpRegister) {
    register.insert(EXTRACTOR, extractor::build);
    for (name, _) in BUILDERS {
        register.insert(name, build);
    }
}

fn build(_: &ParsingContext, node: &NodeProto) -> ParsedOp {
    let builder = BUILDERS.iter().find(|(name, _)| *name == node.op_type);
    let (name, builder) = builder.context("an operator without a builder")?;
    let (function, results) = builder(node)?;
    Ok((expand(MlOperator { name, function, results }), vec![]))
}

/// Replaces each `ZipMap`, which exporters add by default, with `Identity`. The node keeps its
/// attributes, which have the class labels.
pub fn remove_zip_maps(graph: &mut GraphProto) {
    for node in graph.node.iter_mut().filter(|node| node.op_type == "ZipMap") {
        node.op_type = "Identity".into();
        node.domain.clear();
        let shape = TensorShapeProto { dim: vec![Dimension::default(); 2] };
        let elem_type = tensor_proto::DataType::Float as i32;
        let tensor = TensorType { elem_type, shape: Some(shape) };
        for output in graph.output.iter_mut().filter(|output| node.output.contains(&output.name)) {
            let value = Some(Value::TensorType(tensor.clone()));
            output.r#type = Some(TypeProto { value, ..TypeProto::default() });
        }
    }
}

/// Returns the class labels, if a node has them.
pub fn classes(graph: &GraphProto) -> Vec<String> {
    let names = |node| ClassLabels::names(node).ok().filter(|names| names.len() > 1);
    graph.node.iter().rev().find_map(names).unwrap_or_default()
}

impl Expansion for MlOperator {
    fn name(&self) -> StaticName {
        self.name.into()
    }

    fn nboutputs(&self) -> TractResult<usize> {
        Ok(if let MlOutput::Classification(_) = self.results { 2 } else { 1 })
    }

    fn rules<'r, 'p: 'r, 's: 'r>(
        &'s self,
        solver: &mut Solver<'r>,
        inputs: &'p [TensorProxy],
        outputs: &'p [TensorProxy],
    ) -> InferenceResult {
        check_input_arity(inputs, 1)?;
        check_output_arity(outputs, self.nboutputs()?)?;
        let scores = &outputs[outputs.len() - 1];
        solver.equals(&scores.datum_type, DatumType::F32)?;
        let columns = match &self.results {
            MlOutput::Elementwise => return solver.equals(&inputs[0].shape, &outputs[0].shape),
            MlOutput::Regression(columns) => *columns,
            MlOutput::Classification(classes) => {
                solver.equals(&outputs[0].datum_type, classes.labels.datum_type())?;
                solver.equals(&outputs[0].rank, 1)?;
                solver.equals(&outputs[0].shape[0], &inputs[0].shape[0])?;
                classes.columns()
            }
        };
        solver.equals(&scores.rank, 2)?;
        solver.equals(&scores.shape[0], &inputs[0].shape[0])?;
        solver.equals(&scores.shape[1], columns.to_dim())
    }

    fn wire(
        &self,
        prefix: &str,
        model: &mut TypedModel,
        inputs: &[OutletId],
    ) -> TractResult<TVec<OutletId>> {
        model.wire_node(prefix, self.clone(), inputs)
    }
}

impl Op for MlOperator {
    fn name(&self) -> StaticName {
        self.name.into()
    }

    op_as_typed_op!();
}

impl EvalOp for MlOperator {
    op_out_of_plan!();

    fn eval(&self, _: &EvalContext, inputs: TVec<TValue>) -> TractResult<TVec<TValue>> {
        let input = inputs[0].cast_to::<f32>()?;
        let elements = crate::dtype::elements::<f32>(&input);
        let columns = input.shape().last().copied().unwrap_or(1).max(1);
        let needed = self.function.columns();
        ensure!(columns >= needed, "a row has {columns} features, but the model takes {needed}");
        let rows = elements.chunks_exact(columns).map(|row| self.function.apply(row));
        match &self.results {
            MlOutput::Elementwise => {
                let elements: Vec<f32> = rows.flatten().collect();
                Ok(tvec!(Tensor::from_shape(input.shape(), &elements)?.into_tvalue()))
            }
            MlOutput::Regression(columns) => {
                Ok(tvec!(matrix(&rows.flatten().collect::<Vec<_>>(), *columns)?))
            }
            MlOutput::Classification(classes) => {
                let (winners, scores): (Vec<_>, Vec<_>) =
                    rows.map(|row| classes.decide(row)).unzip();
                let labels = classes.labels_of(&winners)?.into_tvalue();
                Ok(tvec!(labels, matrix(&scores.concat(), classes.columns())?))
            }
        }
    }
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

fn matrix(elements: &[f32], columns: usize) -> TractResult<TValue> {
    let rows = elements.len() / columns.max(1);
    Ok(Tensor::from_shape(&[rows, columns], elements)?.into_tvalue())
}

impl TypedOp for MlOperator {
    fn output_facts(&self, inputs: &[&TypedFact]) -> TractResult<TVec<TypedFact>> {
        let rows = inputs[0].shape.first().cloned().unwrap_or_else(|| 1.to_dim());
        let matrix = |columns: usize| f32::fact([rows.clone(), columns.to_dim()]);
        Ok(match &self.results {
            MlOutput::Elementwise => tvec!(f32::fact(inputs[0].shape.clone())),
            MlOutput::Regression(columns) => tvec!(matrix(*columns)),
            MlOutput::Classification(classes) => {
                let labels = classes.labels.datum_type().fact([rows.clone()]);
                tvec!(labels, matrix(classes.columns()))
            }
        })
    }

    as_op!();
}
