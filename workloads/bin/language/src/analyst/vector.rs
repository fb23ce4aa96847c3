//! The vector of a text, as sentence-transformers makes it from those of its tokens.

use std::path::Path;

use serde_json::{Value, json};

use crate::config;
use crate::failure::Failure;
use crate::float::{add, sum};

use super::number;

/// Shorter vectors keep their direction but not their length 1, as in PyTorch.
const LENGTH_MIN: f32 = 1e-12;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pooling {
    Mean,
    First,
    Max,
    Last,
}

/// Keys of the file `1_Pooling/config.json`, which comes as the asset `pooling`.
const POOLINGS: [(&str, Pooling); 4] = [
    ("pooling_mode_mean_tokens", Pooling::Mean),
    ("pooling_mode_cls_token", Pooling::First),
    ("pooling_mode_max_tokens", Pooling::Max),
    ("pooling_mode_lasttoken", Pooling::Last),
];

impl Pooling {
    /// Returns the way that the model's files name, or else the mean.
    pub fn read(assets: &Path) -> Result<Self, Failure> {
        let settings = config::json(assets, "pooling");
        if settings == Value::Null {
            return Ok(Self::Mean);
        }
        let named = POOLINGS.iter().find(|(key, _)| settings[key] == true);
        named.map(|(_, pooling)| *pooling).ok_or_else(|| {
            Failure::Model(
                "the asset `pooling` names no way that is known here; leave it out for the mean"
                    .into(),
            )
        })
    }

    /// Returns the vector of a text, with the length 1.
    pub fn apply(self, rows: &[f32], width: usize) -> Vec<f32> {
        let mut each = rows.chunks_exact(width);
        let mut vector = match self {
            Self::Last => each.next_back().unwrap_or_default().to_vec(),
            _ => each.next().unwrap_or_default().to_vec(),
        };
        match self {
            // The length divides the sum later.
            Self::Mean => each.for_each(|row| add(&mut vector, row)),
            Self::Max => each.for_each(|row| {
                vector.iter_mut().zip(row).for_each(|(most, number)| *most = most.max(*number));
            }),
            Self::First | Self::Last => {}
        }
        let length = sum(&vector, |number| number * number).sqrt().max(LENGTH_MIN);
        vector.iter_mut().for_each(|number| *number /= length);
        vector
    }
}

/// Writes so many vectors as the workload `onnx` does: as a file of numpy.
pub fn in_npy(numbers: &[f32], count: usize) -> Vec<u8> {
    let width = numbers.len() / count.max(1);
    let shape = format!("({count}, {width})");
    let header = format!("{{'descr': '<f4', 'fortran_order': False, 'shape': {shape}, }}");
    // The numbers begin at a multiple of 64 bytes.
    let length = (10 + header.len() + 1).next_multiple_of(64) - 10;
    let mut file = b"\x93NUMPY\x01\0".to_vec();
    file.extend((length as u16).to_le_bytes());
    file.extend(format!("{header:<width$}\n", width = length - 1).into_bytes());
    file.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    file
}

/// Writes the vector of so many tokens as the workload `onnx` does: in the JSON of KServe.
pub fn in_json(vector: &[f32], tokens: usize) -> Vec<u8> {
    let output = json!({
        "name": "sentence_embedding",
        "datatype": "FP32",
        "shape": [1, vector.len()],
        "data": vector.iter().copied().map(number).collect::<Vec<_>>(),
    });
    let answer = json!({
        "model_name": "model", "parameters": { "tokens": tokens }, "outputs": [output],
    });
    format!("{answer}\n").into_bytes()
}
