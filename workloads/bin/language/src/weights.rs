//! Loads the layers of a checkpoint, and quantizes their weights row by row.

use std::cell::RefCell;
use std::path::Path;

use hf_model::checkpoint::Checkpoint;
use runtime::Failure;

use crate::math::Norm;
use crate::quantized::{QuantizedMatrix, QuantizedMatrix16};
use crate::tensors::{Tensor, Tensors};

/// Most parameters of a model that runs in the guest. Each takes a little more than a byte.
const PARAMETERS_MAX: u64 = 3_500_000_000;

#[derive(Debug)]
pub enum Weights {
    Safetensors(Checkpoint),
    /// The tensors that are not yet read.
    Gguf(RefCell<Tensors>),
}

impl Weights {
    pub fn open(assets: &Path) -> Result<Self, Failure> {
        check_size(&Tensors::of_safetensors(assets)?)?;
        Checkpoint::open(assets).map(Self::Safetensors)
    }

    pub fn of_gguf(tensors: Tensors) -> Result<Self, Failure> {
        check_size(&tensors).map(|()| Self::Gguf(tensors.into()))
    }

    /// Returns the tensors of a GGUF file that have not been read.
    pub fn unused(self) -> Tensors {
        if let Self::Gguf(tensors) = self { tensors.into_inner() } else { Tensors::default() }
    }

    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::Safetensors(checkpoint) => checkpoint.contains(name),
            Self::Gguf(tensors) => tensors.borrow().contains(name),
        }
    }

    /// Returns the first of `prefixes` under which the tensor `name` exists. GGUF has none.
    pub fn prefix(&self, prefixes: &[&'static str], name: &str) -> &'static str {
        if let Self::Safetensors(checkpoint) = self {
            checkpoint.prefix(prefixes, name)
        } else {
            ""
        }
    }

    /// Returns the first dimension of a tensor.
    pub fn rows(&self, name: &str) -> Result<usize, Failure> {
        match self {
            Self::Safetensors(checkpoint) => checkpoint.rows(name),
            Self::Gguf(tensors) => tensors.borrow().rows(name),
        }
    }

    /// Reads a whole tensor. A vector is one row.
    pub fn read(&self, name: &str, shape: [usize; 2]) -> Result<Vec<f32>, Failure> {
        let mut elements = vec![];
        self.for_each_row(name, shape, |row| elements.extend_from_slice(row))?;
        Ok(elements)
    }

    pub fn for_each_row(
        &self,
        name: &str,
        shape: [usize; 2],
        consume: impl FnMut(&[f32]),
    ) -> Result<(), Failure> {
        match self {
            Self::Safetensors(checkpoint) => checkpoint.for_each_row(name, shape, consume),
            Self::Gguf(tensors) => tensors.borrow_mut().take_rows(name, shape, consume),
        }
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

fn check_size(tensors: &Tensors) -> Result<(), Failure> {
    let count = |tensor: &Tensor| tensor.shape.iter().copied().fold(1, u64::saturating_mul);
    let parameters = tensors.0.values().map(count).fold(0, u64::saturating_add);
    if parameters > PARAMETERS_MAX {
        return Err(Failure::Input(format!(
            "the model has {parameters} parameters, but one of its type must fit into 4 GiB of \
             memory, which holds {PARAMETERS_MAX}; use a smaller model"
        )));
    }
    Ok(())
}
