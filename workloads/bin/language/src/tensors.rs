//! The place, format and shape of each tensor in a model's files.

mod dequantize;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use hf_model::checkpoint::Checkpoint;
use runtime::Failure;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::graph::{Matrix, VALUE_MAX};

/// The supported formats.
const FORMATS: [TensorFormat; 16] = [
    TensorFormat::new("F32", 0, 1, 4),
    TensorFormat::new("F16", 1, 1, 2),
    TensorFormat::new("BF16", 30, 1, 2),
    TensorFormat::new("Q8_0", 8, 32, 34),
    TensorFormat::new("Q4_0", 2, 32, 18),
    TensorFormat::new("Q4_1", 3, 32, 20),
    TensorFormat::new("Q5_0", 6, 32, 22),
    TensorFormat::new("Q5_1", 7, 32, 24),
    TensorFormat::new("Q2_K", 10, 256, 84),
    TensorFormat::new("Q3_K", 11, 256, 110),
    TensorFormat::new("Q4_K", 12, 256, 144),
    TensorFormat::new("Q5_K", 13, 256, 176),
    TensorFormat::new("Q6_K", 14, 256, 210),
    TensorFormat::new("IQ4_NL", 20, 32, 18),
    TensorFormat::new("IQ4_XS", 23, 256, 136),
    TensorFormat::new("MXFP4", 39, 32, 17),
];

#[derive(Clone, Copy, Debug)]
pub struct TensorFormat {
    name: &'static str,
    /// The number in GGUF.
    number: u32,
    block_weights: u64,
    block_bytes: u64,
}

/// A file in the folder of the assets.
#[derive(Clone, Debug)]
pub struct AssetFile {
    pub index: u32,
    pub path: PathBuf,
}

/// A tensor that lies within its file.
#[derive(Clone, Debug)]
pub struct Tensor {
    pub file: AssetFile,
    pub offset: u64,
    /// The error is the name of an unsupported format.
    pub format: Result<TensorFormat, String>,
    /// The outermost dimension comes first.
    pub shape: Vec<u64>,
}

/// The tensors that are not yet used, by name.
#[derive(Clone, Debug, Default)]
pub struct Tensors(pub BTreeMap<String, Tensor>);

#[derive(Deserialize)]
struct SafetensorsEntry {
    dtype: String,
    shape: Vec<u64>,
    data_offsets: [u64; 2],
}

impl TensorFormat {
    const fn new(name: &'static str, number: u32, block_weights: u64, block_bytes: u64) -> Self {
        Self { name, number, block_weights, block_bytes }
    }

    pub fn of_number(number: u32) -> Option<Self> {
        FORMATS.into_iter().find(|format| format.number == number)
    }

    /// Returns the length of a tensor, or `None` unless its rows are whole blocks.
    pub fn bytes(self, shape: &[u64]) -> Option<u64> {
        let (columns, rest) = shape.split_last()?;
        let blocks =
            columns.is_multiple_of(self.block_weights).then(|| columns / self.block_weights);
        rest.iter().try_fold(blocks?.checked_mul(self.block_bytes)?, |all, it| all.checked_mul(*it))
    }
}

impl AssetFile {
    /// Returns the assets with an extension. The folder lists them in the order of their indices.
    pub fn all(assets: &Path, extension: &str) -> Vec<Self> {
        let entries = std::fs::read_dir(assets).into_iter().flatten().flatten();
        let files = (0..).zip(entries).map(|(index, entry)| Self { index, path: entry.path() });
        // The only safetensors file may have no extension.
        let is_bare = |file: &Self| extension == "safetensors" && file.path.ends_with("model");
        files
            .filter(|it| it.path.extension().is_some_and(|it| it == extension) || is_bare(it))
            .collect()
    }

    pub fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(&self.path)?, vec![0; length]);
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut bytes).map(|()| bytes)
    }
}

impl Tensors {
    /// Finds the tensors of all safetensors files.
    pub fn of_safetensors(assets: &Path) -> Result<Self, Failure> {
        // Validates the files, but does not tell the offsets.
        Checkpoint::open(assets)?;
        let mut tensors = Self::default();
        for file in AssetFile::all(assets, "safetensors") {
            let failed = |error| Failure::Input(format!("cannot read `{}`: {error}", file.name()));
            tensors.add_safetensors(&file).map_err(failed)?;
        }
        Ok(tensors)
    }

    fn add_safetensors(&mut self, file: &AssetFile) -> io::Result<()> {
        let length = u64::from_le_bytes(file.read(0, 8)?.try_into().unwrap_or_default());
        let header: Map<String, Value> = serde_json::from_slice(&file.read(8, length as usize)?)?;
        for (name, entry) in header.into_iter().filter(|(name, _)| name != "__metadata__") {
            let SafetensorsEntry { dtype, shape, data_offsets } = serde_json::from_value(entry)?;
            let format = FORMATS.into_iter().find(|format| format.name == dtype).ok_or(dtype);
            let offset = 8 + length + data_offsets[0];
            self.0.insert(name, Tensor { file: file.clone(), offset, format, shape });
        }
        Ok(())
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Takes a matrix that consists of parts with these numbers of rows, and returns the parts.
    pub fn take_matrices<const N: usize>(
        &mut self,
        name: &str,
        rows: [usize; N],
        columns: usize,
    ) -> Result<[Matrix; N], Failure> {
        let (tensor, format) = self.take(name, &[rows.iter().sum(), columns])?;
        let (asset, mut next) = (tensor.file.index, tensor.offset);
        Ok(rows.map(|rows| {
            let offset = next;
            next += format.bytes(&[rows as u64, columns as u64]).unwrap_or_default();
            Matrix { format: format.number, asset, offset, rows, columns }
        }))
    }

    /// Takes a matrix, or a stack of matrices and returns the first one.
    pub fn take_matrix(&mut self, name: &str, shape: &[usize]) -> Result<Matrix, Failure> {
        let (Tensor { file, offset, .. }, format) = self.take(name, shape)?;
        let [rows, columns] = shape.last_chunk().copied().unwrap_or_default();
        Ok(Matrix { format: format.number, asset: file.index, offset, rows, columns })
    }

    pub fn take_f32_matrix(&mut self, name: &str, shape: &[usize]) -> Result<Matrix, Failure> {
        let matrix = self.take_matrix(name, shape)?;
        let is_f32 = matrix.format == FORMATS[0].number;
        is_f32.then_some(matrix).ok_or_else(|| damaged(name, "is not in F32"))
    }

    /// Takes a vector, and reads its elements.
    pub fn take_vector(&mut self, name: &str, length: usize) -> Result<Vec<f32>, Failure> {
        let elements = self.take_floats(name, length)?;
        match elements.iter().all(|element| element.abs() < VALUE_MAX) {
            true => Ok(elements),
            false => Err(damaged(name, "has a number that is infinite or too large")),
        }
    }

    /// Takes a vector, and reads its elements, which may have any value.
    pub fn take_floats(&mut self, name: &str, length: usize) -> Result<Vec<f32>, Failure> {
        let (tensor, format) = self.take(name, &[length])?;
        let convert: fn(&[u8]) -> f32 = match format.name {
            "F32" => |it| f32::from_le_bytes([it[0], it[1], it[2], it[3]]),
            "F16" => |it| half::f16::from_le_bytes([it[0], it[1]]).to_f32(),
            "BF16" => |it| f32::from_le_bytes([0, 0, it[0], it[1]]),
            other => return Err(damaged(name, &format!("is a vector in {other}"))),
        };
        let size = format.block_bytes as usize;
        let bytes = tensor.file.read(tensor.offset, length * size);
        let bytes = bytes.map_err(|error| damaged(name, &format!("cannot be read: {error}")))?;
        Ok(bytes.chunks_exact(size).map(convert).collect())
    }

    fn take(&mut self, name: &str, shape: &[usize]) -> Result<(Tensor, TensorFormat), Failure> {
        let tensor = self.0.remove(name).ok_or_else(|| damaged(name, "is missing"))?;
        let format = tensor.format.clone().map_err(|format| {
            Failure::Input(format!(
                "the tensor `{name}` has the format {format}, which is not supported; supported \
                 are {}; use the original model, or a GGUF file in Q4_K_M or Q8_0",
                FORMATS.map(|format| format.name).join(", ")
            ))
        })?;
        // As in llama.cpp, outer dimensions of size 1 are optional.
        let implied = shape.iter().map(|size| *size as u64).skip_while(|size| *size == 1);
        if !tensor.shape.iter().copied().skip_while(|size| *size == 1).eq(implied) {
            let found = &tensor.shape;
            let reason = format!("has the shape {found:?}, but the settings imply {shape:?}");
            return Err(damaged(name, &reason));
        }
        Ok((tensor, format))
    }
}

fn damaged(name: &str, reason: &str) -> Failure {
    Failure::Input(format!("the model's tensor `{name}` {reason}; download the model again"))
}
