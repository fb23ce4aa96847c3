//! The files that `send` keeps for each folder and destination: its catalog, and its last path.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use compute_folders::FolderCatalog;

use crate::base::private_file;
use crate::digest::Digest;
use crate::storage::{StorageError, if_exists};
use crate::wire::BundleName;
use crate::{Peer, directory_in};

pub struct CatalogFiles {
    directory: PathBuf,
    catalog: PathBuf,
    source: PathBuf,
}

impl CatalogFiles {
    pub fn of(state: &Path, to: &Peer, name: &BundleName) -> Self {
        let id = Digest::of(&[&to.public_key.as_bytes()[..], name.file_name().as_bytes()].concat());
        let directory = directory_in(state).join("catalogs-v1");
        let catalog = directory.join(id.to_string());
        Self { source: catalog.with_extension("source"), directory, catalog }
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
