//! Tensors of a model in files of the format safetensors. They are read in pieces, so that the
//! memory never has a whole file.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::failure::Failure;
use crate::float::Norm;
use crate::matrix::{FineMatrix, Matrix};

/// Most bytes that are read at once, unless a row has more.
const PIECE_BYTES: usize = 1 << 20;

/// Most bytes of a file's list of tensors, which has some 100 bytes for each.
const HEADER_BYTES_MAX: u64 = 64 << 20;

const ENDING: &str = "safetensors";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Number {
    F32,
    F16,
    Bf16,
}

#[derive(Debug)]
struct Place {
    file: usize,
    offset: u64,
    number: Number,
    shape: Vec<usize>,
}

#[derive(Debug)]
pub struct Tensors {
    files: Vec<File>,
    places: HashMap<String, Place>,
    /// Other types of numbers in the files, for messages.
    unread: HashMap<String, String>,
}

impl Tensors {
    /// Opens all files of weights among the assets. A large model has several.
    pub fn open(assets: &Path) -> Result<Self, Failure> {
        let entries = std::fs::read_dir(assets).into_iter().flatten().flatten();
        let is_file = |path: &PathBuf| {
            path.extension().is_some_and(|ending| ending == ENDING) || path.ends_with("model")
        };
        let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_file).collect();
        files.sort();
        if files.is_empty() {
            return Err(Failure::Request(
                "there are no weights; name the file `model.safetensors` of the model as an asset"
                    .into(),
            ));
        }
        let mut tensors = Self { files: vec![], places: HashMap::new(), unread: HashMap::new() };
        for path in files {
            let name = path.file_name().unwrap_or_default().display().to_string();
            tensors.add(&path).ok_or_else(|| {
                Failure::Model(format!(
                    "the asset `{name}` is no whole file of safetensors; fetch it again"
                ))
            })?;
        }
        tensors.check_parts(assets)?;
        Ok(tensors)
    }

    /// Reads the list at the beginning of a file. Returns `None` if the file is damaged.
    fn add(&mut self, path: &Path) -> Option<()> {
        let mut file = File::open(path).ok()?;
        let bytes = file.metadata().ok()?.len();
        let mut length = [0; 8];
        file.read_exact(&mut length).ok()?;
        let length = u64::from_le_bytes(length);
        let start = length.checked_add(8).filter(|start| *start <= bytes)?;
        let mut header = vec![0; usize::try_from(length.min(HEADER_BYTES_MAX)).ok()?];
        file.read_exact(&mut header).ok()?;
        let header: Value = serde_json::from_slice(&header).ok()?;
        for (name, tensor) in header.as_object()? {
            if name == "__metadata__" {
                continue;
            }
            let (number, width) = match tensor["dtype"].as_str()? {
                "F32" => (Number::F32, 4),
                "F16" => (Number::F16, 2),
                "BF16" => (Number::Bf16, 2),
                other => {
                    self.unread.insert(name.clone(), other.into());
                    continue;
                }
            };
            let side = |side: &Value| usize::try_from(side.as_u64()?).ok();
            let shape: Vec<usize> =
                tensor["shape"].as_array()?.iter().map(side).collect::<Option<_>>()?;
            let [begin, end] = [0, 1].map(|at| tensor["data_offsets"][at].as_u64());
            let (begin, end) = (begin?, end?);
            let numbers = shape
                .iter()
                .try_fold(1, |count: u64, side| count.checked_mul(u64::try_from(*side).ok()?))?;
            let is_whole = end.checked_sub(begin) == numbers.checked_mul(width)
                && start.checked_add(end).is_some_and(|end| end <= bytes);
            if !is_whole {
                return None;
            }
            let place = Place { file: self.files.len(), offset: start + begin, number, shape };
            // Older files have these names.
            let name = name.replace("LayerNorm.gamma", "LayerNorm.weight");
            self.places.insert(name.replace("LayerNorm.beta", "LayerNorm.bias"), place);
        }
        self.files.push(file);
        Some(())
    }

    /// Checks that each file is there that the index of a large model names.
    fn check_parts(&self, assets: &Path) -> Result<(), Failure> {
        let index = std::fs::read(assets.join("model.safetensors.index.json")).unwrap_or_default();
        let index: Value = serde_json::from_slice(&index).unwrap_or_default();
        let files = index["weight_map"].as_object().into_iter().flatten();
        let mut names = files.filter_map(|(_, file)| file.as_str());
        match names.find(|name| !assets.join(name).is_file()) {
            Some(name) => Err(Failure::Request(format!(
                "the model has more weights in `{name}`; name this file as an asset too"
            ))),
            None => Ok(()),
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.places.contains_key(name)
    }

    /// Returns the first of these beginnings with which the files have a tensor of this name.
    pub fn prefix(&self, prefixes: &[&'static str], name: &str) -> &'static str {
        let mut prefixes = prefixes.iter().copied();
        prefixes.find(|prefix| self.has(&format!("{prefix}{name}"))).unwrap_or_default()
    }

    /// Returns the sides of a tensor.
    pub fn shape(&self, name: &str) -> Option<&[usize]> {
        self.places.get(name).map(|place| &place.shape[..])
    }

    /// Passes each row of a tensor of the given shape to `take`.
    pub fn rows(
        &mut self,
        name: &str,
        shape: [usize; 2],
        mut take: impl FnMut(&[f32]),
    ) -> Result<(), Failure> {
        let place = self.places.get(name).ok_or_else(|| {
            Failure::Model(match self.unread.get(name) {
                Some(number) => format!(
                    "the weights `{name}` have the type {number}; take the model's files with \
                     floats of 16 or 32 bits"
                ),
                None => format!("the model's files have no weights `{name}`"),
            })
        })?;
        let [count, width] = shape;
        // A vector is one row, and a filter of sound has its steps in a side of their own.
        let fits = match place.shape[..] {
            [rows, ref columns @ ..] if !columns.is_empty() => {
                rows == count && columns.iter().product::<usize>() == width
            }
            [length] => count == 1 && length == width,
            _ => false,
        };
        if !fits || width == 0 {
            return Err(Failure::Model(format!(
                "the weights `{name}` have the shape {:?}, and by config.json it is {shape:?}",
                place.shape
            )));
        }
        let failed =
            |error| Failure::Model(format!("the weights `{name}` cannot be read: {error}"));
        let file = &mut self.files[place.file];
        file.seek(SeekFrom::Start(place.offset)).map_err(failed)?;
        let row_bytes = width * if place.number == Number::F32 { 4 } else { 2 };
        let rows_max = (PIECE_BYTES / row_bytes).max(1);
        let mut bytes = vec![0; rows_max.min(count) * row_bytes];
        let mut row = Vec::with_capacity(width);
        for first in (0..count).step_by(rows_max) {
            let piece = &mut bytes[..rows_max.min(count - first) * row_bytes];
            file.read_exact(piece).map_err(failed)?;
            for bytes in piece.chunks_exact(row_bytes) {
                row.clear();
                let pairs = || bytes.as_chunks().0.iter().map(|pair| u16::from_le_bytes(*pair));
                match place.number {
                    Number::F32 => {
                        row.extend(
                            bytes.as_chunks().0.iter().map(|four| f32::from_le_bytes(*four)),
                        );
                    }
                    Number::F16 => {
                        row.extend(pairs().map(|bits| half::f16::from_bits(bits).to_f32()));
                    }
                    Number::Bf16 => {
                        row.extend(pairs().map(|bits| f32::from_bits(u32::from(bits) << 16)));
                    }
                }
                take(&row);
            }
        }
        Ok(())
    }

    /// Returns a whole tensor: a vector, or a small matrix.
    pub fn read(&mut self, name: &str, shape: [usize; 2]) -> Result<Vec<f32>, Failure> {
        let mut numbers = Vec::with_capacity(shape[0] * shape[1]);
        self.rows(name, shape, |row| numbers.extend_from_slice(row))?;
        Ok(numbers)
    }

    /// Reads the matrix that gives each word its score.
    pub fn fine_matrix(&mut self, name: &str, shape: [usize; 2]) -> Result<FineMatrix, Failure> {
        let mut matrix = FineMatrix::new(shape[1], shape[0]);
        self.rows(name, shape, |row| matrix.push(row))?;
        Ok(matrix)
    }

    /// Reads matrices as one, each with its number of rows, and what each adds to its product. A
    /// matrix that adds nothing adds zeros beside one that does.
    pub fn matrix(&mut self, parts: &[(String, usize)], width: usize) -> Result<Matrix, Failure> {
        let mut matrix = Matrix::new(width, parts.iter().map(|(_, rows)| rows).sum());
        let has_bias = parts.iter().any(|(name, _)| self.has(&format!("{name}.bias")));
        for (name, rows) in parts {
            self.rows(&format!("{name}.weight"), [*rows, width], |row| matrix.push(row))?;
            let bias = format!("{name}.bias");
            if self.has(&bias) {
                matrix.bias.extend(self.read(&bias, [1, *rows])?);
            } else if has_bias {
                matrix.bias.extend(std::iter::repeat_n(0.0, *rows));
            }
        }
        Ok(matrix)
    }

    pub fn norm(&mut self, name: &str, width: usize, epsilon: f32) -> Result<Norm, Failure> {
        let weight = self.read(&format!("{name}.weight"), [1, width])?;
        let bias = format!("{name}.bias");
        let bias = self.has(&bias).then(|| self.read(&bias, [1, width])).transpose()?;
        Ok(Norm { weight, bias, epsilon })
    }
}
