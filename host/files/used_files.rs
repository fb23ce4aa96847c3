//! `UsedFiles`: the files that a command must not replace, because it reads or has written them.
//!
//! Several paths can lead to one file: by links, by a directory that is mounted twice, and on a
//! drive where case does not matter (FAT, exFAT, NTFS). So a file in use is recognised by device
//! and inode, and on such a drive also by its name, because it may have an inode for each spelling.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::output_directory::{fold_case, is_case_sensitive};
use crate::real_paths::RealPaths;
use compute_base::private_file::directory_of;

/// Files that a command has read or written.
pub struct UsedFiles {
    is_case_sensitive: fn(&Path) -> bool,
    /// A path for each device and inode. Another command may replace the file there, and a new file
    /// then gets the inode.
    ids: HashMap<[u64; 2], PathBuf>,
    /// The directory of each, and its case-folded name.
    names: HashSet<([u64; 2], String)>,
    /// The real paths of the directories in `ids`.
    directories: HashSet<OsString>,
}

impl Default for UsedFiles {
    fn default() -> Self {
        let is_case_sensitive = |path: &Path| is_case_sensitive(path).unwrap_or(true);
        Self {
            is_case_sensitive,
            ids: HashMap::new(),
            names: HashSet::new(),
            directories: HashSet::new(),
        }
    }
}

impl UsedFiles {
    pub fn add(&mut self, path: &Path, real: &RealPaths) {
        self.ids.extend(id_of(path).map(|id| (id, path.to_owned())));
        self.names.extend(Self::name_of(path, real));
    }

    /// Also protects the file from the replacement of an output directory that contains it.
    pub fn add_with_directories(&mut self, path: &Path, real: &RealPaths) {
        let Some(file) = real.file(path) else { return self.add(path, real) };
        self.ids.insert(file.id(), path.to_owned());
        self.names.extend(Self::name_of(path, real));
        for above in file.path.ancestors().skip(1) {
            if !self.directories.insert(above.into()) {
                break;
            }
            self.ids.extend(id_of(above).map(|id| (id, above.to_owned())));
        }
    }

    pub fn has(&self, path: &Path, real: &RealPaths) -> bool {
        let Some(id) = id_of(path) else { return false };
        self.ids.get(&id).is_some_and(|used| id_of(used) == Some(id))
            || Self::name_of(path, real).is_some_and(|name| self.names.contains(&name))
                && !(self.is_case_sensitive)(directory_of(path))
    }

    fn name_of(path: &Path, real: &RealPaths) -> Option<([u64; 2], String)> {
        let name = path.file_name().and_then(OsStr::to_str)?;
        Some((real.directory_of(path).ok()?.id(), fold_case(name)))
    }
}

fn id_of(path: &Path) -> Option<[u64; 2]> {
    path.metadata().ok().map(|metadata| [metadata.dev(), metadata.ino()])
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_file_in_use_is_known_by_each_of_its_names() {
        let top = tempfile::tempdir().unwrap();
        let [photo, linked, other] = ["A.JPG", "b.jpg", "c.jpg"].map(|name| top.path().join(name));
        for path in [&photo, &other] {
            fs::write(path, path.as_os_str().as_encoded_bytes()).unwrap();
        }
        // Another photograph, or the same one where case does not matter.
        fs::write(top.path().join("a.jpg"), "").unwrap();
        fs::hard_link(&photo, &linked).unwrap();
        symlink(top.path(), top.path().join("again")).unwrap();
        let mut used = UsedFiles::default();
        let real = RealPaths::default();
        used.add(&photo, &real);
        for name in ["b.jpg", "again/A.JPG", "again/b.jpg"] {
            assert!(used.has(&top.path().join(name), &real), "{name}");
        }
        assert!(!used.has(&other, &real) && !used.has(&top.path().join("a.jpg"), &real));
        // A drive of a camera, whose driver has an inode for each spelling.
        used.is_case_sensitive = |_| false;
        assert!(used.has(&top.path().join("a.jpg"), &real) && !used.has(&other, &real));
        fs::rename(&other, &photo).unwrap();
        assert!(!used.has(&linked, &real), "the inode has left the path that was used");
    }
}
