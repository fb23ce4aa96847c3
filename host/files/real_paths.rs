//! `RealPaths`: paths without links. Each directory is resolved once for all its files.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use compute_base::private_file::directory_of;

use crate::acl::has_denying_acl;

/// Most directories in memory. A full cache starts anew.
const DIRECTORIES_MAX: usize = 1_024;

/// A file or a directory, by its absolute path without links.
pub struct RealFile {
    pub path: PathBuf,
    pub metadata: Metadata,
    has_denying_acl: OnceLock<bool>,
}

/// The directories of one command, by the paths that it has for them.
#[derive(Default)]
pub struct RealPaths(RefCell<HashMap<OsString, Arc<RealFile>>>);

impl RealFile {
    const fn new(path: PathBuf, metadata: Metadata) -> Self {
        Self { path, metadata, has_denying_acl: OnceLock::new() }
    }

    fn at(path: &Path) -> io::Result<Self> {
        Ok(Self::new(path.canonicalize()?, path.metadata()?))
    }

    pub fn has_denying_acl(&self) -> bool {
        *self.has_denying_acl.get_or_init(|| has_denying_acl(&self.path, &self.metadata))
    }

    /// Returns the device and the inode.
    pub fn id(&self) -> [u64; 2] {
        [self.metadata.dev(), self.metadata.ino()]
    }
}

impl RealPaths {
    pub fn directory_of(&self, path: &Path) -> io::Result<Arc<RealFile>> {
        let (directory, mut known) = (directory_of(path), self.0.borrow_mut());
        if let Some(real) = known.get(directory.as_os_str()) {
            return Ok(real.clone());
        }
        if known.len() >= DIRECTORIES_MAX {
            known.clear();
        }
        let real = Arc::new(RealFile::at(directory)?);
        known.insert(directory.into(), real.clone());
        Ok(real)
    }

    /// Resolves the directories of a path, but not its last name, which need not exist.
    pub fn entry(&self, path: &Path) -> io::Result<PathBuf> {
        match path.file_name() {
            Some(name) => Ok(self.directory_of(path)?.path.join(name)),
            None => path.canonicalize(),
        }
    }

    pub fn file(&self, path: &Path) -> Option<RealFile> {
        let metadata = path.symlink_metadata().ok()?;
        match metadata.is_file() {
            true => Some(RealFile::new(self.entry(path).ok()?, metadata)),
            false => RealFile::at(path).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn each_path_is_resolved_as_by_the_system(
            paths in prop::collection::vec("((a|b|down|\\.\\.|\\.)/){0,3}(f|link|a|down|\\.\\.)/?", 30),
        ) {
            let top = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(top.path().join("a/b")).unwrap();
            for directory in ["", "a", "a/b"].map(|it| top.path().join(it)) {
                std::fs::write(directory.join("f"), "").unwrap();
                symlink(top.path().join("a/f"), directory.join("link")).unwrap();
                symlink(top.path().join("a/b"), directory.join("down")).unwrap();
            }
            let real = RealPaths::default();
            for path in paths.iter().map(|it| top.path().join(it)) {
                prop_assert_eq!(real.file(&path).map(|it| it.path), path.canonicalize().ok());
            }
        }
    }
}
