//! A proof with all its files, as a ZIP file or a page. docs/design/packs.md has the format.

mod unpacked;
mod archive;
mod page;
mod contents;

use std::path::Path;

use anyhow::anyhow;

pub use self::contents::{EntryContent, PackContents, PackEntry, PackOptions};
pub use self::unpacked::UnpackedFiles;
use crate::job_parts::JobParts;
use crate::sniff::PathKind;

/// Extracts a pack or a page, and adds the parts of its jobs to `parts`.
pub fn unpack(path: &Path, kind: PathKind, parts: &mut JobParts) -> anyhow::Result<UnpackedFiles> {
    let mut files = if path.is_dir() {
        UnpackedFiles::at(path.to_owned(), None)
    } else {
        UnpackedFiles::new()?
    };
    let read = match kind {
        PathKind::Page => files.read_page(path, parts),
        _ if path.is_dir() => files.read_extracted(parts),
        _ => files.read_pack(path, parts),
    };
    let named = |error| files.with_names(&format!("cannot read `{}`: {error:#}", path.display()));
    read.map_err(|error| anyhow!(named(error)))?;
    Ok(files)
}
