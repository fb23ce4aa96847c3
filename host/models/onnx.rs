//! Names of the files in which a model has its weights. Exporters write them into the model, which
//! is a message of Protocol Buffers. Only the lengths of the fields before them are read.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

/// Longest key or name that is read.
const NAME_BYTES_MAX: u64 = 4096;

/// Most graphs within graphs.
const DEPTH_MAX: u32 = 16;

/// Places of the model in a folder.
pub const MODELS: [&str; 2] = ["model.onnx", "onnx/model.onnx"];

/// Returns the model in ONNX of a folder.
pub fn in_folder(folder: &Path) -> Option<PathBuf> {
    MODELS.iter().map(|name| folder.join(name)).find(|path| path.is_file())
}

/// Returns whether a file is a whole message of Protocol Buffers that has a graph.
pub fn is_model(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    let end = file.metadata()?.len();
    let (mut reader, mut has_graph) = (Reader { file: BufReader::new(file), at: 0 }, false);
    while reader.at < end {
        let Ok((field, length)) = reader.field() else { return Ok(false) };
        has_graph |= OnnxMessage::Model.inner(field).is_some();
        if field == 0 || length > end - reader.at {
            return Ok(false);
        }
        reader.skip(length)?;
    }
    Ok(has_graph)
}

/// Messages of the format ONNX on the way to the names.
#[derive(Clone, Copy)]
enum OnnxMessage {
    Model,
    Graph,
    Operator,
    Attribute,
    Tensor,
    /// A key and a value about the data of a tensor.
    Entry,
}

impl OnnxMessage {
    /// Returns the message in the field with this number, if it can have names in it.
    const fn inner(self, field: u64) -> Option<Self> {
        match (self, field) {
            (Self::Model, 7) | (Self::Attribute, 6 | 11) => Some(Self::Graph),
            (Self::Graph, 1) => Some(Self::Operator),
            (Self::Graph, 5) | (Self::Attribute, 5 | 10) => Some(Self::Tensor),
            (Self::Operator, 5) => Some(Self::Attribute),
            (Self::Tensor, 13) => Some(Self::Entry),
            _ => None,
        }
    }
}

/// Returns the names, relative to the model's folder. What is no model has none: the guest that
/// reads it explains that.
pub fn files(model: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if let Ok(file) = File::open(model) {
        let mut reader = Reader { file: BufReader::new(file), at: 0 };
        // The end of the file is an error at the end of the last field.
        let _ = reader.message(OnnxMessage::Model, u64::MAX, &mut names, 0);
    }
    names
}

struct Reader {
    file: BufReader<File>,
    at: u64,
}

impl Reader {
    /// Reads the message that ends at `end`.
    fn message(
        &mut self,
        message: OnnxMessage,
        end: u64,
        names: &mut BTreeSet<String>,
        depth: u32,
    ) -> io::Result<()> {
        let mut key = Vec::new();
        while self.at < end {
            let (field, length) = self.field()?;
            let field_end = self.at.saturating_add(length).min(end);
            match (message, message.inner(field)) {
                (_, Some(inner)) if depth < DEPTH_MAX => {
                    self.message(inner, field_end, names, depth + 1)?;
                }
                (OnnxMessage::Entry, _) if length <= NAME_BYTES_MAX => {
                    let mut text = Vec::new();
                    self.at += (&mut self.file).take(length).read_to_end(&mut text)? as u64;
                    if field == 1 {
                        key = text;
                    } else if key == b"location" {
                        names.insert(String::from_utf8_lossy(&text).into_owned());
                    }
                }
                _ => self.skip(length)?,
            }
        }
        Ok(())
    }

    /// Reads the number of a field, and the length of the value that follows. Skips an integer.
    fn field(&mut self) -> io::Result<(u64, u64)> {
        let tag = self.varint()?;
        let length = match tag & 7 {
            0 => self.varint().map(|_| 0)?,
            1 => 8,
            2 => self.varint()?,
            5 => 4,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        Ok((tag >> 3, length))
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        self.at = self.at.saturating_add(length);
        self.file.seek_relative(i64::try_from(length).unwrap_or(i64::MAX))
    }

    fn varint(&mut self) -> io::Result<u64> {
        let mut number = 0;
        for place in 0..10 {
            let byte = *self.file.fill_buf()?.first().ok_or(io::ErrorKind::UnexpectedEof)?;
            self.file.consume(1);
            self.at += 1;
            number |= u64::from(byte & 127) << (7 * place);
            if byte < 128 {
                return Ok(number);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}
