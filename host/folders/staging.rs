//! Directories in which new files get the group and the ACL of their final place.
//!
//! Linux applies a directory's setgid bit and default ACL when a file is created, and not when it
//! is renamed. A service cannot set a group to which it does not belong, but a directory that is
//! created in the final place inherits both, and keeps them when it moves to the staging area.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;

use rustix::fs::{Mode, fgetxattr};
use tempfile::TempDir;

use crate::file_tree::{PinnedDirectory, TEMPORARY};

/// The longest value of an extended attribute on Linux.
const ACL_BYTES_MAX: usize = 64 << 10;

pub struct StagingArea<'a> {
    directory: &'a PinnedDirectory,
    own: Inheritance,
    heirs: HashMap<Inheritance, (TempDir, PinnedDirectory)>,
}

/// The access rights that a new file gets from its directory.
#[derive(PartialEq, Eq, Hash)]
struct Inheritance {
    group: Option<u32>,
    acl: Vec<u8>,
}

impl<'a> StagingArea<'a> {
    pub fn new(directory: &'a PinnedDirectory) -> io::Result<Self> {
        Ok(Self { directory, own: Inheritance::of(directory)?, heirs: HashMap::new() })
    }

    /// Returns a directory for the files that are to move to `place`.
    pub fn like(&mut self, place: &PinnedDirectory) -> io::Result<&PinnedDirectory> {
        match self.heirs.entry(Inheritance::of(place)?) {
            entry if *entry.key() == self.own => Ok(self.directory),
            Entry::Occupied(entry) => Ok(&entry.into_mut().1),
            Entry::Vacant(entry) => {
                let (guard, _) = self.directory.create_unique(TEMPORARY)?;
                let (created, heir) = place.create_unique(TEMPORARY)?;
                fs::rename(created.path(), guard.path())?;
                Ok(&entry.insert((guard, heir)).1)
            }
        }
    }
}

impl Inheritance {
    fn of(directory: &PinnedDirectory) -> io::Result<Self> {
        let metadata = directory.0.metadata()?;
        let has_setgid = Mode::from_raw_mode(metadata.mode()).contains(Mode::SGID);
        let mut acl = vec![0; ACL_BYTES_MAX];
        // The directory may have no default ACL, and its file system no ACLs at all.
        let bytes = fgetxattr(&directory.0, "system.posix_acl_default", &mut acl[..]);
        acl.truncate(bytes.unwrap_or(0));
        Ok(Self { group: has_setgid.then_some(metadata.gid()), acl })
    }
}
