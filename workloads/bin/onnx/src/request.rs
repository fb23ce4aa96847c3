//! Parses a slice into one tensor for each input of the model.

use runtime::Failure;
use serde_json::Value;
use tract_onnx::prelude::*;

use crate::dtype::{self, NamedTensor};
use crate::image_input::{self, Viewport};
use crate::model::{ModelInfo, Signature, TensorSpec};
use crate::options::{Format, Options};
use crate::text_input::{EncodedText, TextEncoder};
use crate::{json, npy, npz};

/// The input that masks the padding of an image.
const MASK: &str = "pixel_mask";

/// Bytes in which the rows of a table are searched for.
const SNIFFED_BYTES: usize = 16 << 10;

pub struct Request {
    /// `None` for an image or a text.
    pub format: Option<Format>,
    /// Set for a text.
    pub tokens: Option<EncodedText>,
    /// Set for an image.
    pub viewport: Option<Viewport>,
    pub id: Option<Value>,
    /// Names of the requested outputs; empty for all.
    pub outputs: Vec<String>,
    inputs: Vec<BoundInput>,
    /// The batch size, if the model must run once for each row.
    pub rows: Option<usize>,
}

struct BoundInput {
    tensor: Tensor,
    /// Whether each run takes one row.
    by_row: bool,
}

impl Request {
    /// Detects the slice's format by its first bytes. With a tokenizer, the fallback is text, and
    /// otherwise an image.
    pub fn read(
        input: &[u8],
        model: &ModelInfo,
        options: &Options,
        text: Option<&TextEncoder>,
    ) -> Result<Self, Failure> {
        let (mut id, mut outputs, mut tokens, mut viewport) = (None, vec![], None, None);
        let (format, tensors) = if input.starts_with(hf_model::npy::MAGIC) {
            (Some(Format::Npy), vec![(String::new(), npy::read(input)?)])
        } else if input.starts_with(npz::MAGIC) {
            (Some(Format::Npz), npz::read(input)?)
        } else if let Some(text) = text.filter(|_| !json::has_tensors(input, model)) {
            let (tensors, encoded) = text.tensors(input, model)?;
            tokens = Some(encoded);
            (None, tensors)
        } else if json::is_json(input) {
            let request = json::read(input)?;
            (id, outputs) = (request.id, request.outputs);
            (Some(Format::Json), request.tensors)
        } else {
            check_not_table(input)?;
            let (spec, mask) = match &model.inputs[..] {
                [spec] => (spec, None),
                [spec, mask] if mask.name == MASK => (spec, Some(mask)),
                _ => {
                    return Err(Failure::Input(format!(
                        "the model has {} inputs, but an image fills only one; send tensors in \
                         an .npz, or for a text pass the asset `tokenizer`",
                        model.inputs.len()
                    )));
                }
            };
            let (tensor, shown) =
                image_input::tensor(input, spec, &options.image, &model.metadata)?;
            viewport = Some(shown);
            let mask = mask.map(|mask| (mask.name.clone(), full_mask(mask, shown.size)));
            (None, [(spec.name.clone(), tensor)].into_iter().chain(mask).collect())
        };
        let mut inputs = vec![];
        let mut rows = None;
        for (index, spec) in model.inputs.iter().enumerate() {
            let tensor = find_tensor(&tensors, index, model)
                .ok_or_else(|| missing(spec, &tensors, model))?;
            let input =
                BoundInput::new(dtype::cast(tensor.clone(), spec.dtype, &spec.name)?, spec)?;
            let length = input.tensor.shape().first().copied().filter(|_| input.by_row);
            if rows.is_some() && length.is_some() && rows != length {
                return Err(Failure::Input(format!(
                    "the inputs have {rows:?} and {length:?} rows; use the same batch size"
                )));
            }
            rows = rows.or(length);
            inputs.push(input);
        }
        Ok(Self { format, tokens, viewport, id, outputs, inputs, rows })
    }

    pub fn signatures(&self) -> Vec<Signature> {
        let signature = |input: &BoundInput| {
            let mut shape = input.tensor.shape().to_vec();
            if input.by_row {
                shape[0] = 1;
            }
            (input.tensor.datum_type(), shape)
        };
        self.inputs.iter().map(signature).collect()
    }

    /// Returns the inputs of one run.
    pub fn inputs(&self, row: usize) -> TractResult<Vec<Tensor>> {
        let input = |input: &BoundInput| match input.by_row {
            true => input.tensor.slice(0, row, row + 1),
            false => Ok(input.tensor.clone()),
        };
        self.inputs.iter().map(input).collect()
    }
}

/// Explains a CSV file, which would be taken for an unknown image.
fn check_not_table(input: &[u8]) -> Result<(), Failure> {
    let start = hf_model::text::decode_lossy(&input[..input.len().min(SNIFFED_BYTES)]);
    let is_row = |line: &str| {
        let fields = line.split([',', ';', '\t', '|']);
        let is_number = |field: &&str| field.trim_matches([' ', '"']).parse::<f64>().is_ok();
        fields.filter(is_number).count() > 1
    };
    // The bytes of an image have a control character before any such line.
    let is_text = |line: &&str| !line.contains(|it: char| it.is_control() && it != '\t');
    match start.split(['\r', '\n']).take_while(is_text).any(is_row) {
        true => Err(Failure::input(
            "the input is a table, but an ONNX model takes tensors; save the columns that it needs \
             as .npy, for example with numpy.save(\"rows.npy\", frame.to_numpy(\"float32\")), or \
             send them as JSON, such as [[5.1, 3.5], [4.9, 3.0]]",
        )),
        false => Ok(()),
    }
}

/// Returns a pixel mask without padding.
fn full_mask(mask: &TensorSpec, (width, height): (u32, u32)) -> Tensor {
    let dims = [1, height as usize, width as usize];
    let declared = mask.shape.iter().flatten().zip(dims);
    let dims: Vec<usize> = declared.map(|(declared, dim)| declared.unwrap_or(dim)).collect();
    Tensor::from_shape(&dims, &vec![1_i64; dims.iter().product()]).unwrap_or_default()
}

/// Finds the tensor for an input by name, or by position if the tensors are unnamed.
fn find_tensor<'a>(
    tensors: &'a [NamedTensor],
    index: usize,
    model: &ModelInfo,
) -> Option<&'a Tensor> {
    let spec = &model.inputs[index];
    let by_name = tensors.iter().find(|(name, _)| *name == spec.name);
    let is_unnamed = |(name, _): &&NamedTensor| name.is_empty() || *name == format!("arr_{index}");
    let only = || tensors.first().filter(|_| tensors.len() == 1 && model.inputs.len() == 1);
    let found = by_name.or_else(|| tensors.get(index).filter(is_unnamed)).or_else(only);
    found.map(|(_, tensor)| tensor)
}

fn missing(spec: &TensorSpec, tensors: &[NamedTensor], model: &ModelInfo) -> Failure {
    let present: Vec<&str> = tensors.iter().map(|(name, _)| name.as_str()).collect();
    let wanted: Vec<&str> = model.inputs.iter().map(|spec| spec.name.as_str()).collect();
    Failure::Input(format!(
        "the slice has no tensor `{}`, only {present:?}; the model takes {wanted:?}, in an .npz \
         or in JSON",
        spec.name
    ))
}

impl BoundInput {
    /// Checks a tensor against the declared shape, and adds a missing batch dimension. A batch for
    /// a model with the fixed batch size 1 runs row by row.
    fn new(mut tensor: Tensor, spec: &TensorSpec) -> Result<Self, Failure> {
        let Some(declared) = &spec.shape else { return Ok(Self { tensor, by_row: false }) };
        let fits = |dims: &[usize], declared: &[Option<usize>]| {
            let fits =
                |(dim, declared): (&usize, &Option<usize>)| declared.is_none_or(|one| one == *dim);
            dims.len() == declared.len() && dims.iter().zip(declared).all(fits)
        };
        let dims = tensor.shape().to_vec();
        if fits(&dims, declared) {
            return Ok(Self { tensor, by_row: false });
        }
        if let [None | Some(1), rest @ ..] = &declared[..] {
            if fits(&dims, rest) && tensor.insert_axis(0).is_ok() {
                return Ok(Self { tensor, by_row: false });
            }
            if dims.first().is_some_and(|rows| *rows > 0) && fits(&dims[1..], rest) {
                return Ok(Self { tensor, by_row: true });
            }
        }
        let dims = dims.iter().map(ToString::to_string).collect::<Vec<_>>().join("x");
        Err(Failure::Input(format!(
            "the input `{}` takes the shape {}, but the slice has {dims}; reshape it",
            spec.name,
            spec.shape_text()
        )))
    }
}
