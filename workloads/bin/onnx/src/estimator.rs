//! Operators of the domain `ai.onnx.ml`, into which scikit-learn, XGBoost and LightGBM export their
//! models. Each is a function of rows. The library has some of them, and others not, or not for all
//! models; these do what onnxruntime does.

use std::fmt::Debug;
use std::sync::Arc;

use tract_onnx::model::{OnnxOpRegister, ParsingContext};
use tract_onnx::pb::tensor_shape_proto::Dimension;
use tract_onnx::pb::type_proto::{Tensor as TensorType, Value};
use tract_onnx::pb::{GraphProto, NodeProto, TensorShapeProto, TypeProto, tensor_proto};
use tract_onnx::tract_hir::internal::*;

use crate::rows::{Binarizer, Imputer, Linear, Normalizer, Scaler};
use crate::scores::Classes;
use crate::trees::Trees;
use crate::{extractor, svm};

/// A function of the numbers in one row.
pub trait Rows: Debug + Send + Sync {
    /// Returns the least number of columns of a row.
    fn columns(&self) -> usize {
        0
    }

    fn apply(&self, row: &[f32]) -> Vec<f32>;
}

/// What an operator returns for each row.
#[derive(Clone, Debug)]
pub enum Results {
    /// As many numbers as the row has.
    Same,
    Numbers(usize),
    /// A class, and the scores of all.
    Classes(Arc<Classes>),
}

#[derive(Clone, Debug)]
struct Estimator {
    name: &'static str,
    rows: Arc<dyn Rows>,
    results: Results,
}

impl PartialEq for Estimator {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows)
    }
}

impl Eq for Estimator {}

type Built = TractResult<(Arc<dyn Rows>, Results)>;
type Builder = fn(&NodeProto) -> Built;

/// The operators, and what reads their attributes.
const BUILDERS: [(&str, Builder); 10] = [
    ("Binarizer", Binarizer::read),
    ("Imputer", Imputer::read),
    ("LinearClassifier", Linear::read_classifier),
    ("LinearRegressor", Linear::read_regressor),
    ("Normalizer", Normalizer::read),
    ("SVMClassifier", svm::Classifier::read),
    ("SVMRegressor", svm::Regressor::read),
    ("Scaler", Scaler::read),
    ("TreeEnsembleClassifier", Trees::read_classifier),
    ("TreeEnsembleRegressor", Trees::read_regressor),
];

const EXTRACTOR: &str = "ArrayFeatureExtractor";

/// Returns whether an operator runs here, although the library may not have it.
pub fn is_known(operator: &str) -> bool {
    operator == EXTRACTOR || BUILDERS.iter().any(|(name, _)| *name == operator)
}

pub fn register(register: &mut OnnxOpRegister) {
    register.insert(EXTRACTOR, extractor::build);
    for (name, _) in BUILDERS {
        register.insert(name, build);
    }
}

fn build(_: &ParsingContext, node: &NodeProto) -> TractResult<(Box<dyn InferenceOp>, Vec<String>)> {
    let builder = BUILDERS.iter().find(|(name, _)| *name == node.op_type);
    let (name, builder) = builder.context("an operator without a builder")?;
    let (rows, results) = builder(node)?;
    Ok((expand(Estimator { name, rows, results }), vec![]))
}

/// Replaces each dictionary of scores by the tensor of which it was made. Exporters add such
/// dictionaries by default. The operator keeps its attributes, which have the names of the classes.
pub fn without_dictionaries(graph: &mut GraphProto) {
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

/// Returns the names of the classes, if an operator has them.
pub fn classes(graph: &GraphProto) -> Vec<String> {
    let names = |node| Classes::names(node).ok().filter(|names| names.len() > 1);
    graph.node.iter().rev().find_map(names).unwrap_or_default()
}

impl Expansion for Estimator {
    fn name(&self) -> StaticName {
        self.name.into()
    }

    fn nboutputs(&self) -> TractResult<usize> {
        Ok(if let Results::Classes(_) = self.results { 2 } else { 1 })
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
            Results::Same => return solver.equals(&inputs[0].shape, &outputs[0].shape),
            Results::Numbers(columns) => *columns,
            Results::Classes(classes) => {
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

impl Op for Estimator {
    fn name(&self) -> StaticName {
        self.name.into()
    }

    op_as_typed_op!();
}

impl EvalOp for Estimator {
    op_out_of_plan!();

    fn eval(&self, _: &EvalContext, inputs: TVec<TValue>) -> TractResult<TVec<TValue>> {
        let input = inputs[0].cast_to::<f32>()?;
        let numbers = crate::number::numbers::<f32>(&input);
        let columns = input.shape().last().copied().unwrap_or(1).max(1);
        let needed = self.rows.columns();
        ensure!(columns >= needed, "a row has {columns} numbers, and the model takes {needed}");
        let rows = numbers.chunks_exact(columns).map(|row| self.rows.apply(row));
        let scores = match &self.results {
            Results::Same => {
                let numbers: Vec<f32> = rows.flatten().collect();
                return Ok(tvec!(Tensor::from_shape(input.shape(), &numbers)?.into_tvalue()));
            }
            Results::Numbers(columns) => {
                let numbers: Vec<f32> = rows.flatten().collect();
                return Ok(tvec!(table(&numbers, *columns)?));
            }
            Results::Classes(classes) => rows.map(|scores| classes.decide(scores)),
        };
        let Results::Classes(classes) = &self.results else { bail!("no classes") };
        let (winners, scores): (Vec<usize>, Vec<Vec<f32>>) = scores.unzip();
        let labels = classes.labels_of(&winners)?;
        Ok(tvec!(labels.into_tvalue(), table(&scores.concat(), classes.columns())?))
    }
}

fn table(numbers: &[f32], columns: usize) -> TractResult<TValue> {
    let rows = numbers.len() / columns.max(1);
    Ok(Tensor::from_shape(&[rows, columns], numbers)?.into_tvalue())
}

impl TypedOp for Estimator {
    fn output_facts(&self, inputs: &[&TypedFact]) -> TractResult<TVec<TypedFact>> {
        let rows = inputs[0].shape.first().cloned().unwrap_or_else(|| 1.to_dim());
        let table = |columns: usize| f32::fact([rows.clone(), columns.to_dim()]);
        Ok(match &self.results {
            Results::Same => tvec!(f32::fact(inputs[0].shape.clone())),
            Results::Numbers(columns) => tvec!(table(*columns)),
            Results::Classes(classes) => {
                let labels = classes.labels.datum_type().fact([rows.clone()]);
                tvec!(labels, table(classes.columns()))
            }
        })
    }

    as_op!();
}
