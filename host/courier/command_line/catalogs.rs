//! The files that `send` keeps for each folder and destination: its catalog, its last path, and a
//! mark while the last `send` has not finished.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use compute_folders::FolderCatalog;
use compute_interface::terminal::print_error;

use super::CourierNode;
use crate::base::{file_lock, private_file};
use crate::digest::Digest;
use crate::key::KeyName;
use crate::storage::{StorageError, if_exists};
use crate::{Peer, directory_in};

const DIRECTORY: &str = "catalogs-v1";
const MARK: &str = "unfinished";

pub struct CatalogFiles {
    directory: PathBuf,
    catalog: PathBuf,
    source: PathBuf,
    mark: PathBuf,
}

/// A locked file that has the name of the folder from the start of a `send` until it finishes, and
/// is empty otherwise. The lock keeps one command from clearing the mark of the next.
pub struct SendMark {
    file: File,
    path: PathBuf,
}

impl CatalogFiles {
    pub fn of(state: &Path, to: &Peer, name: &str) -> Self {
        let id = Digest::of(&[&to.public_key.as_bytes()[..], name.as_bytes()].concat());
        let directory = directory_in(state).join(DIRECTORY);
        let catalog = directory.join(id.to_string());
        let source = catalog.with_extension("source");
        let mark = catalog.with_extension(MARK);
        Self { directory, catalog, source, mark }
    }

    /// Waits while another command sends the folder.
    pub fn lock_mark(&self) -> Result<SendMark, StorageError> {
        let file = private_file::make_directory(&self.directory)
            .and_then(|()| file_lock::hold(&self.mark))
            .map_err(StorageError::at(&self.mark))?;
        Ok(SendMark { file, path: self.mark.clone() })
    }

    /// Ends the warning about an unfinished `send`, because the folder was sent whole.
    pub fn clear_mark(&self) -> Result<(), StorageError> {
        if self.mark.exists() { self.lock_mark()?.clear() } else { Ok(()) }
    }

    pub fn open_catalog(&self) -> anyhow::Result<FolderCatalog> {
        FolderCatalog::open(&self.catalog)
    }

    /// Returns the path from which a folder of this name was last sent, whole or as an increment.
    pub fn source(&self) -> Result<Option<PathBuf>, StorageError> {
        let bytes = if_exists(fs::read(&self.source)).map_err(StorageError::at(&self.source))?;
        Ok(bytes.map(|bytes| OsString::from_vec(bytes).into()))
    }

    pub fn set_source(&self, path: &Path) -> Result<(), StorageError> {
        if self.source()?.as_deref() == Some(path) {
            return Ok(());
        }
        private_file::make_directory(&self.directory)
            .and_then(|()| private_file::replace(&self.source, path.as_os_str().as_bytes()))
            .map_err(StorageError::at(&self.source))
    }
}

impl SendMark {
    /// Returns when the mark is on disk, as the increments after it will be.
    pub fn set(&self, name: &str) -> Result<(), StorageError> {
        self.file
            .write_all_at(name.as_bytes(), 0)
            .and_then(|()| self.file.sync_data())
            .and_then(|()| private_file::sync_directory_of(&self.path))
            .map_err(StorageError::at(&self.path))
    }

    pub fn clear(self) -> Result<(), StorageError> {
        self.file.set_len(0).map_err(StorageError::at(&self.path))
    }
}

/// Warns of each folder whose last `send` to any peer, or to this one, has not finished. A failure
/// to find out must not stop a delivery.
pub fn warn_of_unfinished(node: &CourierNode<'_>, to: Option<&KeyName>) {
    let warnings = unfinished(node, to).unwrap_or_else(|error| {
        vec![format!("cannot tell whether each `send` has finished: {error:#}")]
    });
    warnings.iter().for_each(|warning| print_error("warning", warning));
}

fn unfinished(node: &CourierNode<'_>, to: Option<&KeyName>) -> anyhow::Result<Vec<String>> {
    let directory = directory_in(&node.state).join(DIRECTORY);
    let entries = if_exists(fs::read_dir(&directory)).map_err(StorageError::at(&directory))?;
    let mut warnings = Vec::new();
    for entry in entries.into_iter().flatten() {
        let mark = entry.map_err(StorageError::at(&directory))?.path();
        if mark.extension().is_none_or(|it| it != MARK) {
            continue;
        }
        let name = fs::read_to_string(&mark).map_err(StorageError::at(&mark))?;
        if name.is_empty() {
            continue;
        }
        for peer in node.peers()?.list().iter().filter(|it| to.is_none_or(|to| it.name == *to)) {
            let files = CatalogFiles::of(&node.state, peer, &name);
            if files.mark == mark {
                warnings.push(format!(
                    "the last `send` of `{}` to `{}` has not finished, so the peer may lack some \
                    of its files; send it again, or delete `{}` if you no longer send it",
                    files.source()?.unwrap_or_else(|| name.clone().into()).display(),
                    peer.name,
                    mark.display()
                ));
            }
        }
    }
    Ok(warnings)
}
