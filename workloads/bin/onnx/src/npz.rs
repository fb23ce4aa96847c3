//! NumPy's .npz format: a ZIP archive of named .npy files.

use std::io::{Cursor, Read as _, Write as _};

use runtime::Failure;

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, DateTime, ZipArchive, ZipWriter};

use crate::dtype::NamedTensor;
use crate::npy;

pub const MAGIC: &[u8] = b"PK\x03\x04";

pub fn read(bytes: &[u8]) -> Result<Vec<NamedTensor>, Failure> {
    let corrupt = |error: &dyn std::error::Error| {
        Failure::Input(format!("the .npz file is corrupt: {error}; write it with numpy.savez"))
    };
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(|error| corrupt(&error))?;
    let mut tensors = vec![];
    for index in 0..archive.len() {
        let mut file = archive.by_index(index).map_err(|error| corrupt(&error))?;
        let name = file.name().map_err(|error| corrupt(&error))?.into_owned();
        let Some(name) = name.strip_suffix(".npy") else {
            return Err(Failure::Input(format!(
                "the archive's entry `{name}` is not an array; write it with numpy.savez"
            )));
        };
        let mut array = vec![];
        file.read_to_end(&mut array).map_err(|error| corrupt(&error))?;
        tensors.push((name.to_string(), npy::read(&array)?));
    }
    Ok(tensors)
}

pub fn write(tensors: &[NamedTensor]) -> Result<Vec<u8>, Failure> {
    let failed =
        |error: &dyn std::error::Error| Failure::Input(format!("cannot write an output: {error}"));
    let mut archive = ZipWriter::new(Cursor::new(vec![]));
    let options = SimpleFileOptions::default()
        .compression_method(CompressionMethod::Stored)
        .last_modified_time(DateTime::default());
    for (name, tensor) in tensors {
        archive.start_file(format!("{name}.npy"), options).map_err(|error| failed(&error))?;
        archive.write_all(&npy::write(tensor)?).map_err(|error| failed(&error))?;
    }
    Ok(archive.finish().map_err(|error| failed(&error))?.into_inner())
}
