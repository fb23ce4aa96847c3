//! The large matrices of a model. They are most of its file, and the library keeps a copy of each
//! in a form of its own. So they stay in the file until the library wants them, one after another.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use tract_onnx::data_resolver::ModelDataResolver;
use tract_onnx::pb::{GraphProto, TensorProto};
use tract_onnx::tract_hir::internal::*;

/// Smaller matrices are read with the model.
const BYTES_MIN: u64 = 1 << 16;

/// The name by which a matrix refers to the model's own file. No other file has it.
const OWN_FILE: &str = "/";

/// Fields of the format, with their types: the graph of a model, the constants of a graph, and the
/// sides and numbers of a tensor.
const GRAPH: u64 = 7 << 3 | BYTES;
const INITIALIZER: u64 = 5 << 3 | BYTES;
const SIDE: u64 = 1 << 3 | VARINT;
const NUMBERS: u64 = 9 << 3 | BYTES;
const EXTERNAL_DATA: u64 = 13 << 3 | BYTES;
const DATA_LOCATION: u64 = 14 << 3 | VARINT;

/// Types of fields in Protocol Buffers.
const VARINT: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const BYTES: u64 = 2;
const FOUR_BYTES: u64 = 5;

/// Reads a model. Each large matrix becomes a reference to its place in the file.
pub fn read_without(file: &Path) -> io::Result<Vec<u8>> {
    let mut source = Source { file: BufReader::new(File::open(file)?), at: 0 };
    let end = std::fs::metadata(file)?.len();
    source.message(end, |source, field, copy| {
        if field != GRAPH {
            return source.copy(field, copy);
        }
        let graph_end = source.length()?;
        let graph = source.message(graph_end, |source, field, copy| {
            if field != INITIALIZER {
                return source.copy(field, copy);
            }
            let tensor = source.tensor()?;
            put_bytes(copy, field, &tensor);
            Ok(())
        })?;
        put_bytes(copy, field, &graph);
        Ok(())
    })
}

struct Source {
    file: BufReader<File>,
    at: u64,
}

impl Source {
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
        let (end, mut sides) = (self.length()?, 0);
        self.message(end, |source, field, copy| {
            sides += usize::from(field == SIDE);
            if field != NUMBERS || sides != 2 {
                return source.copy(field, copy);
            }
            let end = source.length()?;
            let (offset, length) = (source.at, end.saturating_sub(source.at));
            if length < BYTES_MIN {
                put(copy, field);
                put(copy, length);
                return source.take(length, copy);
            }
            let place = [("location", OWN_FILE.to_string()), ("offset", offset.to_string())];
            for (key, value) in place.into_iter().chain([("length", length.to_string())]) {
                let mut entry = vec![];
                put_bytes(&mut entry, 1 << 3 | BYTES, key.as_bytes());
                put_bytes(&mut entry, 2 << 3 | BYTES, value.as_bytes());
                put_bytes(copy, EXTERNAL_DATA, &entry);
            }
            put(copy, DATA_LOCATION);
            put(copy, 1);
            source.file.seek_relative(length as i64)?;
            source.at = end;
            Ok(())
        })
    }

    /// Copies a field as it is.
    fn copy(&mut self, field: u64, copy: &mut Vec<u8>) -> io::Result<()> {
        put(copy, field);
        match field & 7 {
            VARINT => {
                put(copy, self.varint()?);
                Ok(())
            }
            EIGHT_BYTES => self.take(8, copy),
            FOUR_BYTES => self.take(4, copy),
            BYTES => {
                let length = self.varint()?;
                put(copy, length);
                self.take(length, copy)
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Reads the length of a field, and returns where the field ends.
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
        for place in 0..10 {
            let mut byte = [0];
            self.file.read_exact(&mut byte)?;
            self.at += 1;
            number |= u64::from(byte[0] & 127) << (7 * place);
            if byte[0] < 128 {
                return Ok(number);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

fn put(copy: &mut Vec<u8>, mut number: u64) {
    while number > 127 {
        copy.push(number as u8 | 128);
        number >>= 7;
    }
    copy.push(number as u8);
}

fn put_bytes(copy: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put(copy, field);
    put(copy, bytes.len() as u64);
    copy.extend_from_slice(bytes);
}

/// The files with the numbers of a model: its own, and assets with the names that the model has for
/// them, without their folders.
#[derive(Clone, Debug)]
pub struct Files {
    model: PathBuf,
    /// The second asset, if the assets have no names and the model has one other file.
    nameless: Option<PathBuf>,
}

impl Files {
    pub fn new(model: &Path, graph: &GraphProto) -> Self {
        let constants = graph.node.iter().flat_map(|node| &node.attribute);
        let constants = constants.filter_map(|attribute| attribute.t.as_ref());
        let others = graph.initializer.iter().chain(constants).filter_map(location);
        let others: BTreeSet<&str> = others.filter(|name| *name != OWN_FILE).collect();
        let second = model.with_file_name("1");
        let is_nameless = model.ends_with("0") && others.len() == 1 && second.is_file();
        Self { model: model.into(), nameless: is_nameless.then_some(second) }
    }

    pub fn is_nameless(&self) -> bool {
        self.nameless.is_some()
    }
}

fn location(tensor: &TensorProto) -> Option<&str> {
    let entry = tensor.external_data.iter().find(|entry| entry.key == "location");
    entry.map(|entry| entry.value.as_str())
}

impl ModelDataResolver for Files {
    fn read_external(
        &self,
        numbers: &mut Vec<u8>,
        _: &str,
        location: &str,
        offset: usize,
        length: Option<usize>,
    ) -> TractResult<()> {
        let name = Path::new(location).file_name().unwrap_or_default();
        let path = match &self.nameless {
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
        self.read_bytes_from_path(numbers, &path, offset, length)
    }

    fn read_bytes_from_path(
        &self,
        numbers: &mut Vec<u8>,
        path: &Path,
        offset: usize,
        length: Option<usize>,
    ) -> TractResult<()> {
        let mut file = File::open(path)?;
        let rest = (file.metadata()?.len() as usize).saturating_sub(offset);
        let length = length.unwrap_or(rest);
        ensure!(length <= rest, "the file `{}` with its weights ends too early", path.display());
        file.seek(SeekFrom::Start(offset as u64))?;
        numbers.reserve_exact(length);
        let read = file.take(length as u64).read_to_end(numbers)?;
        ensure!(read == length, "the file `{}` with its weights ends too early", path.display());
        Ok(())
    }
}
