//! `OpenInodes`: the files that programs use, as far as `/proc` and locks show.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::process::{Flock, FlockType, fcntl_getlk};

/// The mode of a link in `/proc/PID/fd` is that of its descriptor.
const OWNER_READ: u32 = 0o400;
const OWNER_WRITE: u32 = 0o200;

/// One pass over all processes finds them, when the first is needed.
pub struct OpenInodes(Option<OnceCell<InodeUses>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InodeUse {
    Unused,
    Read,
    /// Locked, mapped or open for writing.
    Protected,
}

/// The use of each device and inode.
type InodeUses = HashMap<(u64, u64), InodeUse>;

impl OpenInodes {
    pub const fn of_processes() -> Self {
        Self(Some(OnceCell::new()))
    }

    /// Returns a view for files that no other program uses.
    pub const fn none() -> Self {
        Self(None)
    }

    pub const fn has_others(&self) -> bool {
        self.0.is_some()
    }

    pub fn use_of(&self, inode: (u64, u64)) -> InodeUse {
        let found = self.0.as_ref().and_then(|uses| uses.get_or_init(scan).get(&inode));
        found.copied().unwrap_or(InodeUse::Unused)
    }
}

/// A lock also shows a process of another user, container or machine.
pub fn is_locked(file: &File) -> bool {
    matches!(fcntl_getlk(file, &Flock::from(FlockType::WriteLock)), Ok(Some(_)))
        || matches!(file.try_lock().map(|()| file.unlock()), Err(TryLockError::WouldBlock))
}

fn scan() -> InodeUses {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let mut inodes = InodeUses::new();
    let mut add = |path: &Path, usage: InodeUse| {
        if let Some(inode) = inode_at(path) {
            inodes.entry(inode).and_modify(|it| *it = usage.max(*it)).or_insert(usage);
        }
    };
    let mut mapped = HashSet::new();
    for process in entries(Path::new("/proc")) {
        if !process.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        let process = process.path();
        for link in entries(&process.join("fd")) {
            // A mere handle has neither bit, and those of this process are among them.
            let mode = link.metadata().map_or(0, |it| it.mode());
            if mode & OWNER_WRITE != 0 {
                add(&link.path(), InodeUse::Protected);
            } else if mode & OWNER_READ != 0 {
                add(&link.path(), InodeUse::Read);
            }
        }
        add(&process.join("cwd"), InodeUse::Read);
        // On btrfs and overlayfs, the device of a map is not that of `stat`. So its path is used.
        let maps = fs::read(process.join("maps")).unwrap_or_default();
        let maps = String::from_utf8_lossy(&maps);
        mapped.extend(maps.lines().filter_map(|line| Some(line[line.find('/')?..].to_owned())));
    }
    mapped.iter().for_each(|path| add(Path::new(path), InodeUse::Protected));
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
        assert!(!super::is_locked(&file.reopen().unwrap()));
        file.as_file().lock_shared().unwrap();
        assert!(super::is_locked(&file.reopen().unwrap()));
    }
}
