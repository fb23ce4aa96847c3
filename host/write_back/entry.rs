//! `EntryHandle`: a name in an open directory. No call on it follows a link.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;

use rustix::fs::{
    Access, AtFlags, FileType, Mode, OFlags, RenameFlags, Statx, StatxAttributes, StatxFlags,
    accessat, linkat, makedev, openat, renameat, renameat_with, statx, unlinkat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::open_files::{InodeUse, OpenInodes, is_locked};
use compute_base::digest::Digest;
use compute_base::storage::digest_of;

pub struct OpenDirectory {
    /// Its path in the plan, which is empty for the top.
    pub path: String,
    pub handle: OwnedFd,
    pub status: EntryStatus,
    pub is_writable: bool,
}

pub struct EntryHandle {
    pub directory: Rc<OpenDirectory>,
    pub name: String,
}

#[derive(Clone, Copy)]
pub struct EntryStatus(pub Statx);

/// Tells a file from any other with the same content, and from itself after an edit. It has no
/// device, because a restart can change that number.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileIdentity {
    pub(crate) inode: u64,
    pub(crate) bytes: u64,
    /// Seconds and nanoseconds. A rename keeps this time.
    pub(crate) modified: (i64, u32),
    /// `None` for a file with several names, because a rename of any of them changes this time.
    changed: Option<(i64, u32)>,
}

pub struct ExaminedEntry {
    pub status: EntryStatus,
    /// Only a readable regular file has these two.
    pub file: Option<File>,
    pub digest: Option<Digest>,
    pub usage: InodeUse,
}

impl OpenDirectory {
    pub fn new(path: String, handle: OwnedFd, status: EntryStatus) -> Self {
        let is_writable = status.permits_writing(&handle, ".");
        Self { path, handle, status, is_writable }
    }

    pub fn entry(self: &Rc<Self>, name: impl Into<String>) -> EntryHandle {
        EntryHandle { directory: self.clone(), name: name.into() }
    }

    /// Opens it for more than paths.
    pub fn reopen(self: &Rc<Self>) -> io::Result<File> {
        self.entry(".").open(OFlags::DIRECTORY)
    }
}

impl EntryHandle {
    pub fn status(&self) -> Option<EntryStatus> {
        EntryStatus::at(&self.directory.handle, &self.name).ok()
    }

    pub fn open(&self, flags: OFlags) -> io::Result<File> {
        self.open_with_mode(flags, 0)
    }

    pub fn open_with_mode(&self, flags: OFlags, mode: u32) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(openat(&self.directory.handle, &self.name, flags, Mode::from_raw_mode(mode))?.into())
    }

    /// Looks for the users of a file before it reads the file. So a write shows in the one or in
    /// the other.
    pub fn examine(&self, open: &OpenInodes) -> Option<ExaminedEntry> {
        let status = self.status()?;
        let mut usage = open.use_of(status.inode());
        let is_file = status.kind() == FileType::RegularFile;
        let mut file = is_file.then(|| self.open(OFlags::RDONLY).ok()).flatten();
        if open.has_others() && file.as_ref().is_some_and(is_locked) {
            usage = InodeUse::Protected;
        }
        let digest = file.as_mut().and_then(|file| digest_of(file).ok());
        Some(ExaminedEntry { status, file, digest, usage })
    }

    /// Returns the digest of a regular file.
    pub fn digest(&self) -> Option<Digest> {
        self.examine(&OpenInodes::none())?.digest
    }

    pub fn remove(&self) -> io::Result<()> {
        Ok(unlinkat(&self.directory.handle, &self.name, AtFlags::empty())?)
    }

    /// Renames this entry to a name that no other program uses.
    pub fn hide_as(&self, hidden: &Self) -> io::Result<()> {
        Ok(renameat(&self.directory.handle, &self.name, &hidden.directory.handle, &hidden.name)?)
    }

    /// Renames this hidden entry, unless the other name is taken.
    pub fn reveal_as(&self, other: &Self) -> io::Result<()> {
        if self.rename_with(other, RenameFlags::NOREPLACE)? {
            return Ok(());
        }
        let (from, to) = (&self.directory.handle, &other.directory.handle);
        match linkat(from, &self.name, to, &other.name, AtFlags::empty()) {
            Ok(()) => self.remove(),
            // Some drivers of USB drives have no links either.
            Err(error) if error != Errno::EXIST && other.status().is_none() => self.hide_as(other),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns false if the file system lacks these flags, as NFS does.
    pub fn rename_with(&self, other: &Self, flags: RenameFlags) -> io::Result<bool> {
        let (from, to) = (&self.directory.handle, &other.directory.handle);
        match renameat_with(from, &self.name, to, &other.name, flags) {
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => Ok(false),
            renamed => Ok(renamed.map(|()| true)?),
        }
    }
}

impl EntryStatus {
    /// The empty name means the directory itself.
    pub fn at(directory: impl AsFd, name: &str) -> io::Result<Self> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH;
        Ok(Self(statx(directory, name, flags, StatxFlags::BASIC_STATS)?))
    }

    pub fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.0.stx_mode.into())
    }

    pub fn is_directory(&self) -> bool {
        self.kind() == FileType::Directory
    }

    /// Returns device and inode.
    pub fn inode(&self) -> (u64, u64) {
        (makedev(self.0.stx_dev_major, self.0.stx_dev_minor), self.0.stx_ino)
    }

    pub fn identity(&self) -> FileIdentity {
        let Statx { stx_ino, stx_size, stx_mtime, stx_ctime, stx_nlink, .. } = self.0;
        FileIdentity {
            inode: stx_ino,
            bytes: stx_size,
            modified: (stx_mtime.tv_sec, stx_mtime.tv_nsec),
            changed: (stx_nlink == 1).then_some((stx_ctime.tv_sec, stx_ctime.tv_nsec)),
        }
    }

    /// Returns `None` before Linux 5.8.
    pub fn is_mount_point(&self) -> Option<bool> {
        let is_known = self.0.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT);
        is_known.then(|| self.0.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
    }

    /// Returns whether the entry with this status may be changed. Its mode counts for root too.
    pub fn permits_writing(&self, directory: impl AsFd, name: &str) -> bool {
        self.0.stx_mode & 0o222 != 0
            && !self.0.stx_attributes.contains(StatxAttributes::APPEND)
            && accessat(directory, name, Access::WRITE_OK, AtFlags::empty()).is_ok()
    }
}

impl ExaminedEntry {
    pub fn is_protected(&self) -> bool {
        self.usage == InodeUse::Protected
    }
}
