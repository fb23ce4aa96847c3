//! Atomic writes of a corpus's files.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use compute_base::private_file::persist_durably;
use tempfile::NamedTempFile;

pub fn replace_file(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let replaced = temporary_beside(path, bytes).and_then(|file| persist_durably(file, path));
    replaced.with_context(|| format!("cannot write `{}`", path.display()))
}

/// The file has the usual mode, because the users of a project may share its corpus.
pub fn temporary_beside(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(path.with_file_name(""))?;
    file.write_all(bytes)?;
    Ok(file)
}
