//! GGUF, the file format of llama.cpp: metadata, a list of tensors, and their data. Only the header
//! is read. <https://github.com/ggml-org/ggml/blob/master/docs/gguf.md> is the specification.

mod metadata;
mod header;
mod ollama;

use std::path::Path;

use runtime::Failure;

use crate::tensors::{AssetFile, Tensors};

use header::Header;
pub use metadata::{Metadata, Strings};

/// A model in one file, or split into several.
#[derive(Debug)]
pub struct Gguf {
    /// The namespace of the hyperparameters.
    pub architecture: String,
    pub metadata: Metadata,
    pub tensors: Tensors,
}

impl Gguf {
    /// Returns `None` if no asset has the extension `.gguf`.
    pub fn open(assets: &Path) -> Result<Option<Self>, Failure> {
        let (mut parts, files) = (vec![], AssetFile::all(assets, "gguf"));
        for file in &files {
            let Header { mut metadata, tensors } = Header::read(file, files.len() > 1)?;
            let count = metadata.take::<usize>("split.count")?.unwrap_or(1).max(1);
            if count != files.len() {
                return Err(Failure::Usage(format!(
                    "the model of `{}` consists of {count} GGUF files, but the assets have {}; \
                     pass all files of one model",
                    file.name(),
                    files.len()
                )));
            }
            parts.push((metadata.take::<usize>("split.no")?, metadata, tensors));
        }
        parts.sort_by_key(|(number, ..)| *number);
        let mut parts = parts.into_iter();
        let Some((_, mut metadata, mut all)) = parts.next() else { return Ok(None) };
        parts.for_each(|(.., more)| all.extend(more));
        let mut tensors = Tensors::default();
        for (name, tensor) in all {
            if tensors.0.insert(name.clone(), tensor).is_some() {
                return Err(Failure::Input(format!(
                    "the model has the tensor `{name}` twice; download it again"
                )));
            }
        }
        ollama::translate(&mut metadata, &mut tensors);
        Ok(Some(Self { architecture: metadata.architecture(), metadata, tensors }))
    }

    /// Fails if a tensor or a setting that can affect the output has not been taken.
    pub fn check_all_used(&self) -> Result<(), Failure> {
        self.metadata.check_all_used(&self.architecture)?;
        self.tensors.0.keys().next().map_or(Ok(()), |name| {
            Err(Failure::Input(format!(
                "the model's tensor `{name}` is not supported; use another model"
            )))
        })
    }
}
