//! The question in the slice: its form, and the tensor for each input of the model.

use serde_json::Value;
use tract_onnx::prelude::*;

use crate::failure::Failure;
use crate::model::{Declaration, Port, Signature};
use crate::picture::{self, View};
use crate::request::{Form, Request};
use crate::text::{TextReader, TextTokens};
use crate::{json, npy, npz, number};

/// Input that says which pixels are those of a picture, and not of bars beside it.
const MASK: &str = "pixel_mask";

pub struct Question {
    /// `None` is a picture or a text.
    pub form: Option<Form>,
    /// `None` is no text.
    pub tokens: Option<TextTokens>,
    /// `None` is no picture.
    pub view: Option<View>,
    pub id: Option<Value>,
    /// Names of the outputs that are wanted; empty for all.
    pub outputs: Vec<String>,
    inputs: Vec<Input>,
    /// Rows that the model takes one at a time; `None` for a question that it takes as a whole.
    pub rows: Option<usize>,
}

struct Input {
    tensor: Tensor,
    /// Whether each run takes one row.
    by_row: bool,
}

impl Question {
    /// Reads the slice, whose first bytes tell its form. `text` reads what has no other one.
    pub fn read(
        input: &[u8],
        model: &Declaration,
        request: &Request,
        text: Option<&TextReader>,
    ) -> Result<Self, Failure> {
        let (mut id, mut outputs, mut tokens, mut view) = (None, vec![], None, None);
        let (form, tensors) = if input.starts_with(npy::MAGIC) {
            (Some(Form::Npy), vec![(String::new(), npy::read(input)?)])
        } else if input.starts_with(npz::MAGIC) {
            (Some(Form::Npz), npz::read(input)?)
        } else if let Some(text) = text.filter(|_| !json::is_for(input, model)) {
            let (tensors, count) = text.tensors(input, model)?;
            tokens = Some(count);
            (None, tensors)
        } else if json::is_json(input) {
            let question = json::read(input)?;
            (id, outputs) = (question.id, question.outputs);
            (Some(Form::Json), question.tensors)
        } else {
            let (port, mask) = match &model.inputs[..] {
                [port] => (port, None),
                [port, mask] if mask.name == MASK => (port, Some(mask)),
                _ => {
                    return Err(Failure::Slice(format!(
                        "the model has {} inputs, and a picture is only one; send tensors in an .npz, \
                     or for a text the model's tokenizer as the asset `tokenizer`",
                        model.inputs.len()
                    )));
                }
            };
            let (tensor, seen) = picture::tensor(input, port, &request.image, &model.metadata)?;
            view = Some(seen);
            let mask = mask.map(|mask| (mask.name.clone(), whole(mask, seen.size)));
            (None, [(port.name.clone(), tensor)].into_iter().chain(mask).collect())
        };
        let mut inputs = vec![];
        let mut rows = None;
        for (index, port) in model.inputs.iter().enumerate() {
            let tensor =
                named(&tensors, index, model).ok_or_else(|| missing(port, &tensors, model))?;
            let input =
                Input::new(number::converted(tensor.clone(), port.datum, &port.name)?, port)?;
            let length = input.tensor.shape().first().copied().filter(|_| input.by_row);
            if rows.is_some() && length.is_some() && rows != length {
                return Err(Failure::Slice(format!(
                    "the inputs have {rows:?} and {length:?} rows; send as many of each"
                )));
            }
            rows = rows.or(length);
            inputs.push(input);
        }
        Ok(Self { form, tokens, view, id, outputs, inputs, rows })
    }

    pub fn signatures(&self) -> Vec<Signature> {
        let signature = |input: &Input| {
            let mut shape = input.tensor.shape().to_vec();
            if input.by_row {
                shape[0] = 1;
            }
            (input.tensor.datum_type(), shape)
        };
        self.inputs.iter().map(signature).collect()
    }

    /// Returns the inputs of a run: all, or those for one row.
    pub fn inputs(&self, row: usize) -> TractResult<Vec<Tensor>> {
        let input = |input: &Input| match input.by_row {
            true => input.tensor.slice(0, row, row + 1),
            false => Ok(input.tensor.clone()),
        };
        self.inputs.iter().map(input).collect()
    }
}

/// Returns a mask for a picture that fills all of the input.
fn whole(mask: &Port, (width, height): (u32, u32)) -> Tensor {
    let sides = [1, height as usize, width as usize];
    let declared = mask.shape.iter().flatten().zip(sides);
    let sides: Vec<usize> = declared.map(|(declared, side)| declared.unwrap_or(side)).collect();
    Tensor::from_shape(&sides, &vec![1_i64; sides.iter().product()]).unwrap_or_default()
}

/// Finds the tensor for an input: by its name, or by its place if the names say nothing.
fn named<'a>(
    tensors: &'a [(String, Tensor)],
    index: usize,
    model: &Declaration,
) -> Option<&'a Tensor> {
    let port = &model.inputs[index];
    let by_name = tensors.iter().find(|(name, _)| *name == port.name);
    let is_nameless =
        |(name, _): &&(String, Tensor)| name.is_empty() || *name == format!("arr_{index}");
    let only = || tensors.first().filter(|_| tensors.len() == 1 && model.inputs.len() == 1);
    let found = by_name.or_else(|| tensors.get(index).filter(is_nameless)).or_else(only);
    found.map(|(_, tensor)| tensor)
}

fn missing(port: &Port, tensors: &[(String, Tensor)], model: &Declaration) -> Failure {
    let there: Vec<&str> = tensors.iter().map(|(name, _)| name.as_str()).collect();
    let wanted: Vec<&str> = model.inputs.iter().map(|port| port.name.as_str()).collect();
    Failure::Slice(format!(
        "the slice has no tensor `{}`, but {there:?}; the model takes {wanted:?}, \
         in an .npz or in JSON",
        port.name
    ))
}

impl Input {
    /// Checks a tensor against the declared shape. A missing first side of length 1 is added; and
    /// where the model takes one row, several are taken one after another.
    fn new(mut tensor: Tensor, port: &Port) -> Result<Self, Failure> {
        let Some(declared) = &port.shape else { return Ok(Self { tensor, by_row: false }) };
        let fits = |sides: &[usize], declared: &[Option<usize>]| {
            let fits = |(side, declared): (&usize, &Option<usize>)| {
                declared.is_none_or(|one| one == *side)
            };
            sides.len() == declared.len() && sides.iter().zip(declared).all(fits)
        };
        let sides = tensor.shape().to_vec();
        if fits(&sides, declared) {
            return Ok(Self { tensor, by_row: false });
        }
        if let [None | Some(1), rest @ ..] = &declared[..] {
            if fits(&sides, rest) && tensor.insert_axis(0).is_ok() {
                return Ok(Self { tensor, by_row: false });
            }
            if sides.first().is_some_and(|rows| *rows > 0) && fits(&sides[1..], rest) {
                return Ok(Self { tensor, by_row: true });
            }
        }
        let sides = sides.iter().map(ToString::to_string).collect::<Vec<_>>().join("x");
        Err(Failure::Slice(format!(
            "the input `{}` takes the shape {}, and the slice has {sides}; reshape it",
            port.name,
            port.sides()
        )))
    }
}
