//! `Wheel`: a pinned file of a Python package.

use std::io::Cursor;

use anyhow::Context as _;
use compute_base::private_file::read_up_to;
use zip::ZipArchive;

/// Most bytes of all files in an archive.
const UNPACKED_BYTES_MAX: u64 = 1 << 30;

pub struct Wheel {
    /// `PACKAGE-VERSION-TAGS.whl`
    pub file: &'static str,
    pub sha256: &'static str,
}

impl Wheel {
    /// Returns the name of the package in an index, and its version.
    pub fn release(&self) -> (String, &'static str) {
        let mut parts = self.file.split('-');
        let package = parts.next().unwrap_or_default().replace('_', "-");
        (package, parts.next().unwrap_or_default())
    }
}

/// Calls `each` with the path and the content of each file in a zip archive.
pub fn read_zip(
    bytes: &[u8],
    mut each: impl FnMut(&str, &[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).context("it is no zip archive")?;
    let mut left = UNPACKED_BYTES_MAX;
    for index in 0..archive.len() {
        let file = archive.by_index(index)?;
        let path = file.name()?.into_owned();
        if !file.is_dir() {
            let content =
                read_up_to(file, left).with_context(|| format!("cannot read `{path}`"))?;
            left -= content.len() as u64;
            each(&path, &content)?;
        }
    }
    Ok(())
}
