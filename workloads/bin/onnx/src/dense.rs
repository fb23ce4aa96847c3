//! The layer `Dense` of sentence-transformers, which gives a vector another length. Its weights are
//! in a file of their own.

use std::path::Path;

use serde_json::Value;

use crate::failure::Failure;
use crate::model::settings;

type Activation = fn(f32) -> f32;

/// The last part of the name of each activation in PyTorch, and its function.
const ACTIVATIONS: [(&str, Activation); 4] =
    [("Tanh", f32::tanh), ("Identity", |x| x), ("ReLU", |x| x.max(0.0)), ("Sigmoid", sigmoid)];

fn sigmoid(x: f32) -> f32 {
    1.0 / (1.0 + (-x).exp())
}

#[derive(Debug)]
pub struct Dense {
    /// A row for each number of the result.
    weights: Vec<f32>,
    terms: Vec<f32>,
    activation: Activation,
}

impl Dense {
    /// Reads `config.json` and `model.safetensors` of a module's folder.
    pub fn read(assets: &Path, folder: &str) -> Result<Self, Failure> {
        let refused = |reason: &str| {
            Failure::Request(format!(
                "the vectors of this model need its layer `{folder}`, and {reason}; `text tokens` \
                 answers with the vectors of the tokens"
            ))
        };
        let settings = settings(assets, folder);
        let name = settings["activation_function"].as_str().unwrap_or("Tanh").rsplit('.').next();
        let activation = ACTIVATIONS.iter().find(|(known, _)| Some(*known) == name);
        let has_input = [Value::Null, "sentence_embedding".into()];
        let is_known =
            settings["use_residual"] != true && has_input.contains(&settings["module_input_name"]);
        let activation = activation.map(|(_, function)| *function).filter(|_| is_known);
        let activation =
            activation.ok_or_else(|| refused("it is of a kind that is unknown here"))?;
        let file = std::fs::read(assets.join(format!("{folder}.safetensors"))).map_err(|_| {
            refused(&format!("its weights are missing: download `{folder}/model.safetensors`"))
        })?;
        let weights = tensor(&file, "linear.weight")
            .ok_or_else(|| refused("its weights are no numbers of 32 bits"))?;
        let terms = tensor(&file, "linear.bias").unwrap_or_default();
        Ok(Self { weights, terms, activation })
    }

    pub fn apply(&self, vector: &[f32]) -> Result<Vec<f32>, Failure> {
        if vector.is_empty() || !self.weights.len().is_multiple_of(vector.len()) {
            let length = vector.len();
            let message = format!("a layer `Dense` does not fit vectors of {length} numbers");
            return Err(Failure::Model(message));
        }
        let rows = self.weights.chunks_exact(vector.len()).enumerate();
        let number = |(at, row): (usize, &[f32])| {
            let sum: f32 = row.iter().zip(vector).map(|(weight, one)| weight * one).sum();
            (self.activation)(sum + self.terms.get(at).copied().unwrap_or_default())
        };
        Ok(rows.map(number).collect())
    }
}

/// Reads a tensor of 32-bit numbers from a file in the format safetensors: the length of a header,
/// the header in JSON, and all numbers.
fn tensor(file: &[u8], name: &str) -> Option<Vec<f32>> {
    let (length, rest) = file.split_first_chunk()?;
    let (header, numbers) = rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
    let header: Value = serde_json::from_slice(header).ok()?;
    let tensor = header.get(name).filter(|tensor| tensor["dtype"] == "F32")?;
    let place = |at: usize| usize::try_from(tensor["data_offsets"][at].as_u64()?).ok();
    let numbers = numbers.get(place(0)?..place(1)?)?.as_chunks().0;
    Some(numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect())
}
