//! External tensor data. Large matrices are most of a model's file, and tract repacks each of them.
//! They are therefore treated as external data, and stay in the file until tract loads them one by
//! one.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use tract_onnx::data_resolver::ModelDataResolver;
use tract_onnx::pb::{GraphProto, TensorProto};
use tract_onnx::tract_hir::internal::*;

/// Smaller matrices are loaded with the graph.
const BYTES_MIN: u64 = 1 << 16;

/// The external-data location that stands for the model's own file. No asset has this name.
const OWN_FILE: &str = "/";

/// Protobuf tags of `ModelProto.graph`, `GraphProto.initializer` and the fields of `TensorProto`.
const GRAPH: u64 = 7 << 3 | LENGTH_DELIMITED;
const INITIALIZER: u64 = 5 << 3 | LENGTH_DELIMITED;
const DIMS: u64 = 1 << 3 | VARINT;
const RAW_DATA: u64 = 9 << 3 | LENGTH_DELIMITED;
const EXTERNAL_DATA: u64 = 13 << 3 | LENGTH_DELIMITED;
const DATA_LOCATION: u64 = 14 << 3 | VARINT;

/// Protobuf wire types.
const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

/// Reads a model, and replaces each large matrix with a reference to its offset in the file.
pub fn read_without_matrices(file: &Path) -> io::Result<Vec<u8>> {
    let mut reader = ProtoReader { file: BufReader::new(File::open(file)?), at: 0 };
    let end = std::fs::metadata(file)?.len();
    reader.message(end, |reader, field, copy| {
        if field != GRAPH {
            return reader.copy(field, copy);
        }
        let graph_end = reader.length()?;
        let graph = reader.message(graph_end, |reader, field, copy| {
            if field != INITIALIZER {
                return reader.copy(field, copy);
            }
            let tensor = reader.tensor()?;
            put_bytes(copy, field, &tensor);
            Ok(())
        })?;
        put_bytes(copy, field, &graph);
        Ok(())
    })
}

struct ProtoReader {
    file: BufReader<File>,
    at: u64,
}

impl ProtoReader {
    /// Copies the fields of a message, each by `copy_field`.
    fn message(
        &mut self,
        end: u64,
        mut copy_field: impl FnMut(&mut Self, u64, &mut Vec<u8>) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let mut copy = vec![];
        while self.at < end {
            let field = self.varint()?;
            copy_field(self, field, &mut copy)?;
        }
        Ok(copy)
    }

    fn tensor(&mut self) -> io::Result<Vec<u8>> {
        let (end, mut rank) = (self.length()?, 0);
        self.message(end, |reader, field, copy| {
            rank += usize::from(field == DIMS);
            if field != RAW_DATA || rank != 2 {
                return reader.copy(field, copy);
            }
            let end = reader.length()?;
            let (offset, length) = (reader.at, end.saturating_sub(reader.at));
            if length < BYTES_MIN {
                put_varint(copy, field);
                put_varint(copy, length);
                return reader.take(length, copy);
            }
            let entries = [("location", OWN_FILE.to_string()), ("offset", offset.to_string())];
            for (key, value) in entries.into_iter().chain([("length", length.to_string())]) {
                let mut entry = vec![];
                put_bytes(&mut entry, 1 << 3 | LENGTH_DELIMITED, key.as_bytes());
                put_bytes(&mut entry, 2 << 3 | LENGTH_DELIMITED, value.as_bytes());
                put_bytes(copy, EXTERNAL_DATA, &entry);
            }
            put_varint(copy, DATA_LOCATION);
            put_varint(copy, 1);
            reader.file.seek_relative(length as i64)?;
            reader.at = end;
            Ok(())
        })
    }

    /// Copies a field unchanged.
    fn copy(&mut self, field: u64, copy: &mut Vec<u8>) -> io::Result<()> {
        put_varint(copy, field);
        match field & 7 {
            VARINT => {
                put_varint(copy, self.varint()?);
                Ok(())
            }
            FIXED64 => self.take(8, copy),
            FIXED32 => self.take(4, copy),
            LENGTH_DELIMITED => {
                let length = self.varint()?;
                put_varint(copy, length);
                self.take(length, copy)
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Reads a length prefix, and returns the offset at which the field ends.
    fn length(&mut self) -> io::Result<u64> {
        let length = self.varint()?;
        Ok(self.at.saturating_add(length))
    }

    fn take(&mut self, length: u64, copy: &mut Vec<u8>) -> io::Result<()> {
        let taken = (&mut self.file).take(length).read_to_end(copy)? as u64;
        self.at += taken;
        if taken == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn varint(&mut self) -> io::Result<u64> {
        let mut number = 0;
        for group in 0..10 {
            let mut byte = [0];
            self.file.read_exact(&mut byte)?;
            self.at += 1;
            number |= u64::from(byte[0] & 127) << (7 * group);
            if byte[0] < 128 {
                return Ok(number);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

fn put_varint(copy: &mut Vec<u8>, mut number: u64) {
    while number > 127 {
        copy.push(number as u8 | 128);
        number >>= 7;
    }
    copy.push(number as u8);
}

fn put_bytes(copy: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(copy, field);
    put_varint(copy, bytes.len() as u64);
    copy.extend_from_slice(bytes);
}

/// The files with a model's tensor data: the model itself, and assets that have the file names of
/// its external-data locations.
#[derive(Clone, Debug)]
pub struct ExternalFiles {
    model: PathBuf,
    /// The second asset, if the assets are unnamed and the model has one external file.
    unnamed: Option<PathBuf>,
}

impl ExternalFiles {
    pub fn new(model: &Path, graph: &GraphProto) -> Self {
        let constants = graph.node.iter().flat_map(|node| &node.attribute);
        let constants = constants.filter_map(|attribute| attribute.t.as_ref());
        let others = graph.initializer.iter().chain(constants).filter_map(location);
        let others: BTreeSet<&str> = others.filter(|name| *name != OWN_FILE).collect();
        let second = model.with_file_name("1");
        let is_unnamed = model.ends_with("0") && others.len() == 1 && second.is_file();
        Self { model: model.into(), unnamed: is_unnamed.then_some(second) }
    }

    pub fn is_unnamed(&self) -> bool {
        self.unnamed.is_some()
    }
}

fn location(tensor: &TensorProto) -> Option<&str> {
    let entry = tensor.external_data.iter().find(|entry| entry.key == "location");
    entry.map(|entry| entry.value.as_str())
}

impl ModelDataResolver for ExternalFiles {
    fn read_external(
        &self,
        bytes: &mut Vec<u8>,
        _: &str,
        location: &str,
        offset: usize,
        length: Option<usize>,
    ) -> TractResult<()> {
        let name = Path::new(location).file_name().unwrap_or_default();
        let path = match &self.unnamed {
            _ if location == OWN_FILE => self.model.clone(),
            Some(second) => second.clone(),
            None => self.model.with_file_name(name),
        };
        ensure!(
            path.is_file(),
            "its weights are in the file `{location}`, which is missing; download it beside the \
             model, or send it as an asset with the name `{}`",
            name.display()
        );
        self.read_bytes_from_path(bytes, &path, offset, length)
    }

    fn read_bytes_from_path(
        &self,
        bytes: &mut Vec<u8>,
        path: &Path,
        offset: usize,
        length: Option<usize>,
    ) -> TractResult<()> {
        let mut file = File::open(path)?;
        let rest = (file.metadata()?.len() as usize).saturating_sub(offset);
        let length = length.unwrap_or(rest);
        ensure!(length <= rest, "the weights file `{}` is truncated", path.display());
        file.seek(SeekFrom::Start(offset as u64))?;
        bytes.reserve_exact(length);
        let read = file.take(length as u64).read_to_end(bytes)?;
        ensure!(read == length, "the weights file `{}` is truncated", path.display());
        Ok(())
    }
}
