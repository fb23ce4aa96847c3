//! Loads the layers of a checkpoint, and quantizes their weights row by row.

use std::ops::Deref;
use std::path::Path;

use hf_model::checkpoint::Checkpoint;
use runtime::Failure;

use crate::math::Norm;
use crate::quantized::{QuantizedMatrix, QuantizedMatrix16};
use crate::tensors::{Tensor, Tensors};

/// Most parameters of a model that runs in the guest. Each takes a little more than a byte.
const PARAMETERS_MAX: u64 = 3_500_000_000;

#[derive(Debug)]
pub struct Weights(Checkpoint);

impl Deref for Weights {
    type Target = Checkpoint;

    fn deref(&self) -> &Checkpoint {
        &self.0
    }
}

impl Weights {
    pub fn open(assets: &Path) -> Result<Self, Failure> {
        let tensors = Tensors::of_safetensors(assets)?;
        let count = |tensor: &Tensor| tensor.shape.iter().product::<u64>();
        let parameters: u64 = tensors.0.values().map(count).sum();
        if parameters > PARAMETERS_MAX {
            return Err(Failure::Input(format!(
                "the model has {parameters} parameters, but one of its type must fit into 4 GiB of \
                 memory, which holds {PARAMETERS_MAX}; use a smaller model"
            )));
        }
        Checkpoint::open(assets).map(Self)
    }

    /// Loads a matrix with 16 bits of precision, for the language-model head.
    pub fn matrix16(&self, name: &str, shape: [usize; 2]) -> Result<QuantizedMatrix16, Failure> {
        let mut matrix = QuantizedMatrix16::new(shape[1], shape[0]);
        self.for_each_row(name, shape, |row| matrix.push(row))?;
        Ok(matrix)
    }

    pub fn linear(
        &self,
        name: &str,
        rows: usize,
        width: usize,
    ) -> Result<QuantizedMatrix, Failure> {
        self.fused(&[(name.to_string(), rows)], width)
    }

    /// Loads linear layers, each given by name and number of rows, as one fused layer. If only some
    /// have a bias, the others get zeros.
    pub fn fused(
        &self,
        parts: &[(String, usize)],
        width: usize,
    ) -> Result<QuantizedMatrix, Failure> {
        let mut matrix = QuantizedMatrix::new(width, parts.iter().map(|(_, rows)| rows).sum());
        let has_bias = parts.iter().any(|(name, _)| self.contains(&format!("{name}.bias")));
        for (name, rows) in parts {
            self.for_each_row(&format!("{name}.weight"), [*rows, width], |row| matrix.push(row))?;
            let bias = format!("{name}.bias");
            if self.contains(&bias) {
                matrix.bias.extend(self.read(&bias, [1, *rows])?);
            } else if has_bias {
                matrix.bias.extend(std::iter::repeat_n(0.0, *rows));
            }
        }
        Ok(matrix)
    }

    pub fn norm(&self, name: &str, width: usize, epsilon: f32) -> Result<Norm, Failure> {
        let weight = self.read(&format!("{name}.weight"), [1, width])?;
        let bias = format!("{name}.bias");
        let bias = self.contains(&bias).then(|| self.read(&bias, [1, width])).transpose()?;
        Ok(Norm { weight, bias, epsilon })
    }
}
