//! The model: its declaration, and the plan by which it runs on inputs of certain shapes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tract_onnx::pb::type_proto::Value;
use tract_onnx::pb::{GraphProto, ModelProto, ValueInfoProto, tensor_proto, tensor_shape_proto};
use tract_onnx::prelude::*;
use tract_onnx::tract_hir::internal::*;

use crate::failure::Failure;
use crate::matrices::{self, Files};
use crate::{corrected, estimator, hard_swish, operators, scaled, weights};

/// An input or output, as the model declares it.
#[derive(Clone, Debug)]
pub struct Port {
    pub name: String,
    pub datum: DatumType,
    /// `None` is a shape that the model leaves open, and in it a side of any length.
    pub shape: Option<Vec<Option<usize>>>,
}

#[derive(Debug)]
pub struct Declaration {
    pub inputs: Vec<Port>,
    pub outputs: Vec<Port>,
    pub metadata: BTreeMap<String, String>,
    /// Names of the classes, if an operator has them.
    pub classes: Vec<String>,
    /// Version of the standard's operators.
    pub operators: i64,
}

impl Port {
    /// Formats the shape, such as `?x3x224x224`.
    pub fn sides(&self) -> String {
        let side = |side: &Option<usize>| side.map_or("?".into(), |side| side.to_string());
        let sides = self.shape.iter().flatten().map(side);
        self.shape.as_ref().map_or("any".into(), |_| sides.collect::<Vec<_>>().join("x"))
    }
}

/// The type and shape of an input.
pub type Signature = (DatumType, Vec<usize>);

/// A side of the inputs for which a model is prepared.
#[derive(Clone, Debug, PartialEq)]
pub enum Side {
    Fixed(usize),
    /// Any length. Sides with the same name have the same one.
    Open(&'static str),
}

/// A model that is ready to run on inputs of these types and shapes.
#[derive(Debug)]
pub struct Plan {
    inputs: Vec<(DatumType, Vec<Side>)>,
    runnable: Arc<TypedRunnableModel>,
}

/// Returns the asset `name`, also with one of these endings; or else the one at `place`, if the
/// assets have no names.
pub fn asset(assets: &Path, name: &str, endings: &[&str], place: Option<usize>) -> Option<PathBuf> {
    let endings = endings.iter().map(|ending| format!("{name}.{ending}"));
    let place = place.map(|place| place.to_string());
    let names = std::iter::once(name.to_string()).chain(endings).chain(place);
    names.map(|name| assets.join(name)).find(|path| path.is_file())
}

/// Returns the JSON of an asset that a hub has beside a model, or null.
pub fn settings(assets: &Path, name: &str) -> serde_json::Value {
    let file = asset(assets, name, &["json"], None);
    let bytes = file.and_then(|file| std::fs::read(file).ok()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// A model as its file has it, but for its large matrices.
pub struct Model {
    pub proto: ModelProto,
    pub files: Files,
}

/// Reads the model: the asset `model`, or the only one whose name ends in `.onnx`, or the first.
pub fn read(assets: &Path) -> Result<Model, Failure> {
    let missing = || {
        let message = "there is no model; name it as an asset, for example --asset model=net.onnx";
        Failure::Request(message.into())
    };
    let is_model = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "onnx");
    let found = || {
        let entries = std::fs::read_dir(assets).ok()?;
        let mut models = entries.flatten().map(|entry| entry.path()).filter(is_model);
        models.next().filter(|_| models.next().is_none())
    };
    let file = asset(assets, "model", &["onnx"], Some(0)).or_else(found).ok_or_else(missing)?;
    let mut first = vec![];
    let begin = std::fs::File::open(&file).and_then(|file| file.take(64).read_to_end(&mut first));
    begin.map_err(|error| Failure::Request(format!("the model cannot be read: {error}")))?;
    let damaged = |reason: &str| {
        Failure::Model(format!(
            "the asset `{}` is no ONNX model{reason}; export the model as .onnx",
            file.file_name().unwrap_or_default().display()
        ))
    };
    if let Some((_, other)) = OTHER_FILES.iter().find(|(magic, _)| first.starts_with(magic)) {
        return Err(damaged(&format!(", but {other}")));
    }
    let bytes = matrices::read_without(&file).map_err(|_| damaged(""))?;
    let mut proto = onnx().proto_model_for_read(&mut &*bytes).map_err(|_| damaged(""))?;
    drop(bytes);
    let graph = proto.graph.as_mut().ok_or_else(|| damaged(""))?;
    weights::gather(graph);
    estimator::without_dictionaries(graph);
    hard_swish::restore(graph);
    scaled::join(graph);
    let files = Files::new(&file, graph);
    Ok(Model { proto, files })
}

/// What is often sent in place of a model: its first bytes and its name.
const OTHER_FILES: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "a ZIP archive, such as PyTorch saves"),
    (b"\x89HDF", "a Keras model"),
    (b"\x80\x02", "a pickled Python object"),
    (b"\x80\x04", "a pickled Python object"),
    (b"GGUF", "a GGUF model"),
    (b"version https://git-lfs", "a pointer of Git LFS: the file was not downloaded"),
    (b"<", "a web page"),
];

impl Declaration {
    pub fn of(proto: &ModelProto) -> Result<Self, Failure> {
        let graph = proto.graph.as_ref().ok_or_else(|| Failure::Model("it has no graph".into()))?;
        refuse_unknown_operators(graph)?;
        // Old exporters declare the weights as inputs, too.
        let weights: BTreeSet<&str> = graph.initializer.iter().map(|one| &*one.name).collect();
        let inputs = graph.input.iter().filter(|input| !weights.contains(&*input.name));
        let metadata = proto.metadata_props.iter();
        let operators = proto.opset_import.iter().find(|import| import.domain.is_empty());
        Ok(Self {
            inputs: inputs.map(port).collect::<Result<_, _>>()?,
            outputs: graph.output.iter().map(port).collect::<Result<_, _>>()?,
            metadata: metadata.map(|entry| (entry.key.clone(), entry.value.clone())).collect(),
            classes: estimator::classes(graph),
            operators: operators.map_or(0, |import| import.version),
        })
    }
}

fn port(info: &ValueInfoProto) -> Result<Port, Failure> {
    let name = info.name.clone();
    let value = info.r#type.as_ref().and_then(|kind| kind.value.as_ref());
    let Some(Value::TensorType(tensor)) = value else {
        return Err(Failure::Model(format!("`{name}` of the model is no tensor")));
    };
    let datum = tensor_proto::DataType::try_from(tensor.elem_type).ok();
    let datum = datum.and_then(|datum| DatumType::try_from(datum).ok()).ok_or_else(|| {
        Failure::Model(format!("`{name}` of the model has elements that cannot be used here"))
    })?;
    let side = |dimension: &tensor_shape_proto::Dimension| match dimension.value {
        Some(tensor_shape_proto::dimension::Value::DimValue(side)) => {
            usize::try_from(side).ok().filter(|side| *side > 0)
        }
        _ => None,
    };
    let shape = tensor.shape.as_ref().map(|shape| shape.dim.iter().map(side).collect());
    Ok(Port { name, datum, shape })
}

fn refuse_unknown_operators(graph: &GraphProto) -> Result<(), Failure> {
    let known = onnx().op_register.0;
    let mut unknown = BTreeSet::new();
    let mut graphs = vec![graph];
    while let Some(graph) = graphs.pop() {
        for node in &graph.node {
            let is_known = known.contains_key(&node.op_type) || estimator::is_known(&node.op_type);
            if !is_known || corrected::is_wrong(graph, node) {
                unknown.insert(format!("`{}`", node.op_type));
            }
            graphs.extend(node.attribute.iter().filter_map(|attribute| attribute.g.as_ref()));
        }
    }
    if unknown.is_empty() {
        return Ok(());
    }
    let names = unknown.into_iter().collect::<Vec<_>>().join(", ");
    Err(Failure::Model(format!(
        "the model needs operators that cannot run here: {names}; export it without them"
    )))
}

impl Plan {
    pub fn new(model: &Model, inputs: Vec<(DatumType, Vec<Side>)>) -> Result<Self, Failure> {
        // Shapes that an exporter wrote between the operators are wrong in some models, and others
        // cannot be understood without them.
        let plan = |ignored| runnable(model, &inputs, ignored);
        let runnable = plan(true).or_else(|error| plan(false).map_err(|_| error));
        match runnable {
            Ok(runnable) => Ok(Self { inputs, runnable }),
            Err(error) => {
                Err(Failure::Model(format!("the model cannot run here: {}", causes(&error))))
            }
        }
    }

    /// Returns whether the plan is for such inputs.
    pub fn fits(&self, signatures: &[Signature]) -> bool {
        let mut lengths = BTreeMap::new();
        let mut fits = |(side, length): (&Side, &usize)| match side {
            Side::Fixed(fixed) => fixed == length,
            Side::Open(name) => lengths.entry(*name).or_insert(*length) == length,
        };
        let mut fits =
            |((planned, sides), (datum, shape)): (&(DatumType, Vec<Side>), &Signature)| {
                planned == datum
                    && sides.len() == shape.len()
                    && sides.iter().zip(shape).all(&mut fits)
            };
        self.inputs.len() == signatures.len() && self.inputs.iter().zip(signatures).all(&mut fits)
    }

    pub fn run(&self, inputs: &[Tensor]) -> Result<Vec<Tensor>, Failure> {
        let inputs = inputs.iter().map(|input| input.clone().into_tvalue()).collect();
        let outputs = self.runnable.run(inputs).map_err(|error| {
            Failure::Model(format!("the model fails on this slice: {}", causes(&error)))
        })?;
        Ok(outputs.into_iter().map(|output| output.into_tensor()).collect())
    }
}

fn runnable(
    Model { proto, files }: &Model,
    inputs: &[(DatumType, Vec<Side>)],
    ignored_value_info: bool,
) -> TractResult<Arc<TypedRunnableModel>> {
    let mut onnx = onnx().with_ignore_value_info(ignored_value_info);
    onnx.op_register.insert("HardSwish", hard_swish::build);
    corrected::register(&mut onnx.op_register);
    estimator::register(&mut onnx.op_register);
    onnx.provider = Arc::new(files.clone());
    let parsed = onnx.parse(proto, Some(""))?;
    ensure!(parsed.unresolved_inputs.is_empty(), "no value for {:?}", parsed.unresolved_inputs);
    let mut model = parsed.model;
    for (index, (datum, sides)) in inputs.iter().enumerate() {
        let side = |side: &Side| match side {
            Side::Fixed(length) => length.to_dim(),
            Side::Open(name) => model.symbols.sym(name).to_dim(),
        };
        let shape: TVec<TDim> = sides.iter().map(side).collect();
        model.set_input_fact(index, InferenceFact::dt_shape(*datum, shape))?;
    }
    let mut model = model.into_typed()?;
    operators::replace(&mut model)?;
    corrected::keep_from_convolutions(&mut model)?;
    model.into_optimized()?.into_runnable()
}

/// Returns the messages of an error and of its causes, without the values that some contain.
fn causes(error: &TractError) -> String {
    let causes = error.chain().map(|cause| cause.to_string());
    let lines = causes.map(|cause| cause.lines().next().unwrap_or_default().to_string());
    lines.collect::<Vec<_>>().join(": ")
}
