//! Loads a model, and compiles an execution plan for given input shapes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::Failure;
use tract_onnx::pb::type_proto::Value;
use tract_onnx::pb::{GraphProto, ModelProto, ValueInfoProto, tensor_proto, tensor_shape_proto};
use tract_onnx::prelude::*;
use tract_onnx::tract_hir::internal::*;

use crate::external_data::{self, ExternalFiles};
use crate::{affine_fusion, hard_swish, initializers, ml, operators, workarounds};

/// The declared name, type and shape of an input or output.
#[derive(Clone, Debug)]
pub struct TensorSpec {
    pub name: String,
    pub dtype: DatumType,
    /// `None` is an unknown rank; a dimension of `None` is dynamic.
    pub shape: Option<Vec<Option<usize>>>,
}

#[derive(Debug)]
pub struct ModelInfo {
    pub inputs: Vec<TensorSpec>,
    pub outputs: Vec<TensorSpec>,
    pub metadata: BTreeMap<String, String>,
    /// Class labels of an `ai.onnx.ml` operator.
    pub classes: Vec<String>,
    /// The opset version of the default domain.
    pub opset: i64,
}

impl TensorSpec {
    /// Formats the shape, such as `?x3x224x224`.
    pub fn shape_text(&self) -> String {
        let dim = |dim: &Option<usize>| dim.map_or("?".into(), |dim| dim.to_string());
        let dims = self.shape.iter().flatten().map(dim);
        self.shape.as_ref().map_or("any".into(), |_| dims.collect::<Vec<_>>().join("x"))
    }
}

/// The type and shape of an input.
pub type Signature = (DatumType, Vec<usize>);

/// A dimension of a plan's input.
#[derive(Clone, Debug, PartialEq)]
pub enum Dim {
    Fixed(usize),
    /// A dynamic dimension. Dimensions with the same name have the same size.
    Symbolic(&'static str),
}

/// An optimized model for inputs of these types and shapes.
#[derive(Debug)]
pub struct Plan {
    inputs: Vec<(DatumType, Vec<Dim>)>,
    runnable: Arc<TypedRunnableModel>,
}

/// Returns the asset `name`, or the one at `position` if the assets are unnamed.
pub fn asset_or_position(
    assets: &Path,
    name: &str,
    extensions: &[&str],
    position: usize,
) -> Option<PathBuf> {
    let find = hf_model::assets::find;
    find(assets, name, extensions).or_else(|| find(assets, &position.to_string(), &[]))
}

/// A parsed model, whose large matrices are still in its files.
pub struct Model {
    pub proto: ModelProto,
    pub files: ExternalFiles,
}

/// Loads the asset `model`, or else the first unnamed asset, or else the only `.onnx` asset.
pub fn read(assets: &Path) -> Result<Model, Failure> {
    let missing = || {
        let message =
            "the model is missing; pass it as an asset, for example --asset model=net.onnx";
        Failure::Usage(message.into())
    };
    let is_model = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "onnx");
    let found = || {
        let entries = std::fs::read_dir(assets).ok()?;
        let mut models = entries.flatten().map(|entry| entry.path()).filter(is_model);
        models.next().filter(|_| models.next().is_none())
    };
    let file =
        asset_or_position(assets, "model", &["onnx"], 0).or_else(found).ok_or_else(missing)?;
    let mut first = vec![];
    let begin = std::fs::File::open(&file).and_then(|file| file.take(64).read_to_end(&mut first));
    begin.map_err(|error| Failure::Usage(format!("cannot read the model: {error}")))?;
    let invalid = |reason: &str| {
        Failure::Input(format!(
            "the asset `{}` is not an ONNX model{reason}; export the model as .onnx",
            file.file_name().unwrap_or_default().display()
        ))
    };
    if let Some((_, other)) = OTHER_FILES.iter().find(|(magic, _)| first.starts_with(magic)) {
        return Err(invalid(&format!(", but {other}")));
    }
    let bytes = external_data::read_without_matrices(&file).map_err(|_| invalid(""))?;
    let mut proto = onnx().proto_model_for_read(&mut &*bytes).map_err(|_| invalid(""))?;
    drop(bytes);
    let graph = proto.graph.as_mut().ok_or_else(|| invalid(""))?;
    initializers::hoist_constants(graph);
    ml::remove_zip_maps(graph);
    hard_swish::fuse(graph);
    affine_fusion::fold(graph);
    let files = ExternalFiles::new(&file, graph);
    Ok(Model { proto, files })
}

/// Magic bytes of files that are often mistaken for an ONNX model.
const OTHER_FILES: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "a ZIP archive, such as PyTorch saves"),
    (b"\x89HDF", "a Keras model"),
    (b"\x80\x02", "a pickled Python object"),
    (b"\x80\x04", "a pickled Python object"),
    (b"GGUF", "a GGUF model"),
    (b"version https://git-lfs", "a Git LFS pointer: the file was not downloaded"),
    (b"<", "a web page"),
];

impl ModelInfo {
    pub fn of(proto: &ModelProto) -> Result<Self, Failure> {
        let graph = proto.graph.as_ref().ok_or_else(|| Failure::input("the model has no graph"))?;
        refuse_unknown_operators(graph)?;
        // Old exporters also declare the initializers as inputs.
        let initializers: BTreeSet<&str> = graph.initializer.iter().map(|one| &*one.name).collect();
        let inputs = graph.input.iter().filter(|input| !initializers.contains(&*input.name));
        let metadata = proto.metadata_props.iter();
        let opset = proto.opset_import.iter().find(|import| import.domain.is_empty());
        Ok(Self {
            inputs: inputs.map(tensor_spec).collect::<Result<_, _>>()?,
            outputs: graph.output.iter().map(tensor_spec).collect::<Result<_, _>>()?,
            metadata: metadata.map(|entry| (entry.key.clone(), entry.value.clone())).collect(),
            classes: ml::classes(graph),
            opset: opset.map_or(0, |import| import.version),
        })
    }
}

fn tensor_spec(info: &ValueInfoProto) -> Result<TensorSpec, Failure> {
    let name = info.name.clone();
    let value = info.r#type.as_ref().and_then(|kind| kind.value.as_ref());
    let Some(Value::TensorType(tensor)) = value else {
        return Err(Failure::Input(format!("the model's `{name}` is not a tensor")));
    };
    let dtype = tensor_proto::DataType::try_from(tensor.elem_type).ok();
    let dtype = dtype.and_then(|dtype| DatumType::try_from(dtype).ok()).ok_or_else(|| {
        Failure::Input(format!("the model's `{name}` has an unsupported element type"))
    })?;
    let dim = |dimension: &tensor_shape_proto::Dimension| match dimension.value {
        Some(tensor_shape_proto::dimension::Value::DimValue(dim)) => {
            usize::try_from(dim).ok().filter(|dim| *dim > 0)
        }
        _ => None,
    };
    let shape = tensor.shape.as_ref().map(|shape| shape.dim.iter().map(dim).collect());
    Ok(TensorSpec { name, dtype, shape })
}

fn refuse_unknown_operators(graph: &GraphProto) -> Result<(), Failure> {
    let known = onnx().op_register.0;
    let mut unknown = BTreeSet::new();
    let mut graphs = vec![graph];
    while let Some(graph) = graphs.pop() {
        for node in &graph.node {
            let is_known = known.contains_key(&node.op_type) || ml::is_known(&node.op_type);
            if !is_known || workarounds::is_miscomputed(graph, node) {
                unknown.insert(format!("`{}`", node.op_type));
            }
            graphs.extend(node.attribute.iter().filter_map(|attribute| attribute.g.as_ref()));
        }
    }
    if unknown.is_empty() {
        return Ok(());
    }
    let names = unknown.into_iter().collect::<Vec<_>>().join(", ");
    Err(Failure::Input(format!("the model has unsupported opset: {names}; export it without them")))
}

impl Plan {
    pub fn new(model: &Model, inputs: Vec<(DatumType, Vec<Dim>)>) -> Result<Self, Failure> {
        // The exporter's `value_info` is wrong in some models, and necessary in others.
        let plan = |ignored| runnable(model, &inputs, ignored);
        let runnable = plan(true).or_else(|error| plan(false).map_err(|_| error));
        match runnable {
            Ok(runnable) => Ok(Self { inputs, runnable }),
            Err(error) => {
                Err(Failure::Input(format!("cannot compile the model: {}", causes(&error))))
            }
        }
    }

    /// Returns whether the plan accepts these inputs.
    pub fn fits(&self, signatures: &[Signature]) -> bool {
        let mut lengths = BTreeMap::new();
        let mut fits = |(dim, length): (&Dim, &usize)| match dim {
            Dim::Fixed(fixed) => fixed == length,
            Dim::Symbolic(name) => lengths.entry(*name).or_insert(*length) == length,
        };
        let mut fits = |((planned, dims), (dtype, shape)): (&(DatumType, Vec<Dim>), &Signature)| {
            planned == dtype && dims.len() == shape.len() && dims.iter().zip(shape).all(&mut fits)
        };
        self.inputs.len() == signatures.len() && self.inputs.iter().zip(signatures).all(&mut fits)
    }

    pub fn run(&self, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, Failure> {
        let inputs = inputs.into_iter().map(IntoTValue::into_tvalue).collect();
        let outputs = self.runnable.run(inputs).map_err(|error| {
            Failure::Input(format!("inference failed on this slice: {}", causes(&error)))
        })?;
        Ok(outputs.into_iter().map(|output| output.into_tensor()).collect())
    }
}

fn runnable(
    Model { proto, files }: &Model,
    inputs: &[(DatumType, Vec<Dim>)],
    ignored_value_info: bool,
) -> TractResult<Arc<TypedRunnableModel>> {
    let mut onnx = onnx().with_ignore_value_info(ignored_value_info);
    onnx.op_register.insert("HardSwish", hard_swish::build);
    workarounds::register(&mut onnx.op_register);
    ml::register(&mut onnx.op_register);
    onnx.provider = Arc::new(files.clone());
    let parsed = onnx.parse(proto, Some(""))?;
    ensure!(parsed.unresolved_inputs.is_empty(), "no value for {:?}", parsed.unresolved_inputs);
    let mut model = parsed.model;
    for (index, (dtype, dims)) in inputs.iter().enumerate() {
        let dim = |dim: &Dim| match dim {
            Dim::Fixed(length) => length.to_dim(),
            Dim::Symbolic(name) => model.symbols.sym(name).to_dim(),
        };
        let shape: TVec<TDim> = dims.iter().map(dim).collect();
        model.set_input_fact(index, InferenceFact::dt_shape(*dtype, shape))?;
    }
    let mut model = model.into_typed()?;
    operators::replace(&mut model)?;
    workarounds::prevent_conv_fusion(&mut model)?;
    model.into_optimized()?.into_runnable()
}

/// Joins the first lines of an error and its causes. Later lines can have whole tensors.
fn causes(error: &TractError) -> String {
    let causes = error.chain().map(|cause| cause.to_string());
    let lines = causes.map(|cause| cause.lines().next().unwrap_or_default().to_string());
    lines.collect::<Vec<_>>().join(": ")
}
