//! `OpenInodes`: the files that programs use, as far as `/proc` and locks show.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::fs::{self, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::process::{Flock, FlockType, fcntl_getlk};

use compute_base::private_file::open_regular;

/// The mode of a link in `/proc/PID/fd` is that of its descriptor.
const OWNER_WRITE: u32 = 0o200;

/// One pass over all processes finds them, when the first is needed.
#[derive(Default)]
pub struct OpenInodes(OnceCell<InodeUses>);

/// For each device and inode, whether it is mapped or open for writing.
type InodeUses = HashMap<(u64, u64), bool>;

impl OpenInodes {
    pub fn has(&self, path: &Path) -> bool {
        self.use_of(path).is_some()
    }

    /// Returns whether a file is locked, mapped or open for writing.
    pub fn protects(&self, path: &Path) -> bool {
        self.use_of(path) == Some(true) || is_locked(path)
    }

    fn use_of(&self, path: &Path) -> Option<bool> {
        let found = path.symlink_metadata().ok()?;
        self.0.get_or_init(scan).get(&(found.dev(), found.ino())).copied()
    }
}

/// A lock also shows a process of another user, container or machine.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = open_regular(path) else { return false };
    matches!(fcntl_getlk(&file, &Flock::from(FlockType::WriteLock)), Ok(Some(_)))
        || matches!(file.try_lock(), Err(TryLockError::WouldBlock))
}

fn scan() -> InodeUses {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let mut inodes = InodeUses::new();
    let mut add = |path: &Path, is_protected: bool| {
        if let Some(inode) = inode_at(path) {
            *inodes.entry(inode).or_default() |= is_protected;
        }
    };
    let mut mapped = HashSet::new();
    for process in entries(Path::new("/proc")) {
        if !process.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        let process = process.path();
        for link in entries(&process.join("fd")) {
            add(&link.path(), link.metadata().is_ok_and(|it| it.mode() & OWNER_WRITE != 0));
        }
        add(&process.join("cwd"), false);
        // On btrfs and overlayfs, the device of a map is not that of `stat`. So its path is used.
        let maps = fs::read(process.join("maps")).unwrap_or_default();
        let maps = String::from_utf8_lossy(&maps);
        mapped.extend(maps.lines().filter_map(|line| Some(line[line.find('/')?..].to_owned())));
    }
    mapped.iter().for_each(|path| add(Path::new(path), true));
    inodes
}

/// Uses cached attributes, because the server of a network file system may be down.
fn inode_at(path: &Path) -> Option<(u64, u64)> {
    let found = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok()?;
    Some((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_lock_shows_without_its_process() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(!super::is_locked(file.path()));
        file.as_file().lock_shared().unwrap();
        assert!(super::is_locked(file.path()));
    }
}
