//! Reads safetensors files in small pieces, so that memory never holds a whole file.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use runtime::Failure;
use safetensors::Dtype;
use serde_json::{Map, Value};

use crate::assets;

/// Maximum size of one read, unless a single row is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// Maximum size of a header, which has about 100 bytes for each tensor.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// The tensors of one or more safetensors files.
#[derive(Debug, Default)]
pub struct Checkpoint {
    shards: Vec<File>,
    tensors: HashMap<String, TensorEntry>,
}

/// One tensor of a header. `safetensors::tensor::Metadata` cannot take its place: it counts bits in
/// `usize`, so on wasm32 it rejects any tensor of 512 MiB or more, such as Qwen3-1.7B's embeddings.
#[derive(Debug)]
struct TensorEntry {
    shard: usize,
    offset: u64,
    dtype: Dtype,
    shape: Vec<usize>,
}

impl Checkpoint {
    /// Opens all safetensors files among the assets.
    pub fn open(assets: &Path) -> Result<Self, Failure> {
        let entries = std::fs::read_dir(assets).into_iter().flatten().flatten();
        let is_shard = |path: &PathBuf| {
            path.extension().is_some_and(|extension| extension == "safetensors")
                || path.ends_with("model")
        };
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_shard).collect();
        if paths.is_empty() {
            return Err(Failure::usage(
                "the model's weights are missing; pass `model.safetensors` as an asset",
            ));
        }
        paths.sort();
        let checkpoint = Self::open_files(&paths)?;
        let index = assets::json(assets, "model.safetensors.index")?;
        let shards = index["weight_map"].as_object().into_iter().flat_map(Map::values);
        match shards.filter_map(Value::as_str).find(|name| !assets.join(name).is_file()) {
            Some(name) => Err(Failure::Usage(format!(
                "the model's shard `{name}` is missing; pass it as an asset too"
            ))),
            None => Ok(checkpoint),
        }
    }

    pub fn open_files(paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut checkpoint = Self::default();
        for path in paths {
            checkpoint.add_shard(path).ok_or_else(|| {
                Failure::Input(format!(
                    "the asset `{}` is truncated or not a safetensors file; download it again",
                    path.file_name().unwrap_or_default().display()
                ))
            })?;
        }
        Ok(checkpoint)
    }

    /// Reads the header of a file. Returns `None` if the file is corrupt.
    fn add_shard(&mut self, path: &Path) -> Option<()> {
        let mut file = File::open(path).ok()?;
        let mut length = [0; 8];
        file.read_exact(&mut length).ok()?;
        let length = Some(u64::from_le_bytes(length)).filter(|bytes| *bytes <= HEADER_BYTES_MAX)?;
        let data_start = 8 + length;
        let data_bytes = file.metadata().ok()?.len().checked_sub(data_start)?;
        let mut header = vec![0; length as usize];
        file.read_exact(&mut header).ok()?;
        let header: Map<String, Value> = serde_json::from_slice(&header).ok()?;
        for (name, mut info) in header.into_iter().filter(|(name, _)| name != "__metadata__") {
            let mut field = |key| info.get_mut(key).map(Value::take);
            let dtype: Dtype = serde_json::from_value(field("dtype")?).ok()?;
            let shape: Vec<usize> = serde_json::from_value(field("shape")?).ok()?;
            let (start, end): (u64, u64) = serde_json::from_value(field("data_offsets")?).ok()?;
            let multiply = |bits: u64, size: &usize| bits.checked_mul(*size as u64);
            let bits = shape.iter().try_fold(dtype.bitsize() as u64, multiply)?;
            if end.checked_sub(start)? != bits / 8 || end > data_bytes {
                return None;
            }
            // Checkpoints converted from TensorFlow have these names.
            let name = name.replace("LayerNorm.gamma", "LayerNorm.weight");
            let name = name.replace("LayerNorm.beta", "LayerNorm.bias");
            let (shard, offset) = (self.shards.len(), data_start + start);
            self.tensors.insert(name, TensorEntry { shard, offset, dtype, shape });
        }
        self.shards.push(file);
        Some(())
    }

    pub fn contains(&self, name: &str) -> bool {
        self.tensors.contains_key(name)
    }

    /// Returns the first of `prefixes` under which the tensor `name` exists.
    pub fn prefix(&self, prefixes: &[&'static str], name: &str) -> &'static str {
        let mut prefixes = prefixes.iter().copied();
        prefixes.find(|prefix| self.contains(&format!("{prefix}{name}"))).unwrap_or_default()
    }

    /// Returns the first dimension of a tensor, such as the number of outputs of a linear layer.
    pub fn rows(&self, name: &str) -> Result<usize, Failure> {
        Ok(self.entry(name)?.shape.first().copied().unwrap_or_default())
    }

    pub fn elements(&self, name: &str) -> Result<usize, Failure> {
        Ok(self.entry(name)?.shape.iter().product())
    }

    /// Reads a whole tensor. Use [`Self::for_each_row`] for large ones.
    pub fn read(&self, name: &str, shape: [usize; 2]) -> Result<Vec<f32>, Failure> {
        let mut elements = Vec::with_capacity(shape[0] * shape[1]);
        self.for_each_row(name, shape, |row| elements.extend_from_slice(row))?;
        Ok(elements)
    }

    /// Converts each row of a tensor to f32, and passes it to `consume`. A vector is one row, and
    /// all dimensions after the first are flattened.
    pub fn for_each_row(
        &self,
        name: &str,
        shape: [usize; 2],
        mut consume: impl FnMut(&[f32]),
    ) -> Result<(), Failure> {
        let entry = self.entry(name)?;
        let convert = converter(entry.dtype).ok_or_else(|| {
            Failure::Input(format!(
                "the tensor `{name}` has the dtype {}; use a checkpoint in F32, F16 or BF16",
                entry.dtype
            ))
        })?;
        let [rows, columns] = shape;
        let actual = match entry.shape[..] {
            [] => [0, 0],
            [length] => [1, length],
            [first, ref rest @ ..] => [first, rest.iter().product()],
        };
        if actual != shape || columns == 0 {
            return Err(Failure::Input(format!(
                "the tensor `{name}` has the shape {:?}, but `config.json` implies {shape:?}",
                entry.shape
            )));
        }
        let failed = |error| Failure::Input(format!("cannot read the tensor `{name}`: {error}"));
        let mut file = &self.shards[entry.shard];
        file.seek(SeekFrom::Start(entry.offset)).map_err(failed)?;
        let row_bytes = columns * (entry.dtype.bitsize() / 8);
        let batch_rows = (READ_BYTES_MAX / row_bytes).max(1);
        let mut buffer = vec![0; batch_rows.min(rows) * row_bytes];
        let mut row = Vec::with_capacity(columns);
        for first in (0..rows).step_by(batch_rows) {
            let batch = &mut buffer[..batch_rows.min(rows - first) * row_bytes];
            file.read_exact(batch).map_err(failed)?;
            for bytes in batch.chunks_exact(row_bytes) {
                row.clear();
                convert(bytes, &mut row);
                consume(&row);
            }
        }
        Ok(())
    }

    fn entry(&self, name: &str) -> Result<&TensorEntry, Failure> {
        let missing = || Failure::Input(format!("the checkpoint has no tensor `{name}`"));
        self.tensors.get(name).ok_or_else(missing)
    }
}

/// Appends little-endian elements to a row as f32.
type Converter = fn(&[u8], &mut Vec<f32>);

fn converter(dtype: Dtype) -> Option<Converter> {
    fn halves(bytes: &[u8]) -> impl Iterator<Item = u16> {
        bytes.as_chunks().0.iter().map(|bytes| u16::from_le_bytes(*bytes))
    }
    Some(match dtype {
        Dtype::F32 => |bytes, row| {
            row.extend(bytes.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)));
        },
        Dtype::F16 => |bytes, row| {
            row.extend(halves(bytes).map(|bits| half::f16::from_bits(bits).to_f32()));
        },
        Dtype::BF16 => |bytes, row| {
            row.extend(halves(bytes).map(|bits| f32::from_bits(u32::from(bits) << 16)));
        },
        _ => return None,
    })
}
