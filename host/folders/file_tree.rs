//! File operations that follow no symbolic link, for directories whose content others choose.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, mkdirat, openat, renameat_with};
use rustix::io::Errno;
use tempfile::TempDir;

use crate::base::private_file;
use crate::storage::if_exists;

/// Modes of new directories, before the umask.
pub const SHARED: u32 = 0o777;
pub const PRIVATE: u32 = 0o700;

/// Beginning of the names of temporary directories.
pub const TEMPORARY: &str = ".node-";

const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// An open directory. Its paths lead through its descriptor, so a link that takes its name later
/// redirects nothing.
pub struct PinnedDirectory(pub File);

impl PinnedDirectory {
    /// Opens or creates the directory that the owner has named. Only this path may have links.
    pub fn create_all(path: &Path) -> io::Result<Self> {
        if !path.is_dir() {
            fs::create_dir_all(path)?;
            private_file::sync_directory_of(path)?;
        }
        Ok(Self(openat(CWD, path, DIRECTORY, Mode::empty())?.into()))
    }

    /// Opens a directory below this one. `path` consists of names.
    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<Self> {
        let mut directory = self.0.try_clone()?;
        for name in path.as_ref() {
            let flags = DIRECTORY | OFlags::NOFOLLOW;
            directory = openat(&directory, name, flags, Mode::empty())?.into();
        }
        Ok(Self(directory))
    }

    pub fn create(&self, name: impl AsRef<Path>, mode: u32) -> io::Result<()> {
        Ok(mkdirat(&self.0, name.as_ref(), mode.into())?)
    }

    pub fn open_or_create(&self, name: impl AsRef<Path>, mode: u32) -> io::Result<Self> {
        match self.create(&name, mode) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created.and_then(|()| self.flush())?,
        }
        self.open(name)
    }

    /// Creates a private directory with an unused name. Drop its guard before `self`.
    pub fn create_unique(&self, prefix: &str) -> io::Result<(TempDir, Self)> {
        self.create_unique_with(prefix, PRIVATE)
    }

    pub fn create_unique_with(&self, prefix: &str, mode: u32) -> io::Result<(TempDir, Self)> {
        let mut builder = tempfile::Builder::new();
        builder.prefix(prefix).permissions(fs::Permissions::from_mode(mode));
        // The path in the error would mean nothing to its reader.
        let guard = builder.tempdir_in(self.join("")).map_err(|error| error.kind())?;
        let directory = self.open(guard.path().file_name().unwrap_or_default())?;
        Ok((guard, directory))
    }

    /// Returns the path of an entry, which is valid as long as `self` is.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        Path::new("/proc/self/fd").join(self.0.as_raw_fd().to_string()).join(name)
    }

    pub fn flush(&self) -> io::Result<()> {
        private_file::sync_directory(&self.join(""))
    }
}

/// Renames a file or folder, unless `to` exists.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // NFS and some drivers of USB drives lack the flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM) => {}
        renamed => return Ok(renamed?),
    }
    if fs::hard_link(from, to).is_ok() {
        return fs::remove_file(from);
    }
    match if_exists(fs::symlink_metadata(to))? {
        Some(_) => Err(Errno::EXIST.into()),
        None => fs::rename(from, to),
    }
}

/// Visits `path` and all below it. Skips entries that are removed meanwhile.
pub fn walk(
    path: &Path,
    visit: &mut impl FnMut(&Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    walk_named(path, Path::new(""), &mut |path, _, metadata| visit(path, metadata))
}

/// Walks as [`walk`] does. An entry's path is valid only during its visit, so `visit` also gets its
/// names below `path`, after `name`.
pub fn walk_named(
    path: &Path,
    name: &Path,
    visit: &mut impl FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let Some(metadata) = if_exists(fs::symlink_metadata(path))? else { return Ok(()) };
    visit(path, name, &metadata)?;
    if !metadata.is_dir() {
        return Ok(());
    }
    // The whole path may be longer than Linux accepts. The limit of open files bounds the depth.
    let directory = match openat(CWD, path, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(()),
        opened => PinnedDirectory(opened?.into()),
    };
    for entry in fs::read_dir(directory.join(""))? {
        let entry = entry?;
        walk_named(&entry.path(), &name.join(entry.file_name()), visit)?;
    }
    Ok(())
}

/// Result of comparing two files or folders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TreeLikeness {
    Different,
    SameContent,
    /// The modes, and the times of files, are equal too.
    Identical,
}

impl TreeLikeness {
    /// Compares to the depth of `new`. An unreadable entry counts as different.
    pub fn of(new: &Path, old: &Path) -> Self {
        Self::read(new, old).unwrap_or(Self::Different)
    }

    fn read(new: &Path, old: &Path) -> io::Result<Self> {
        let (ours, theirs) = (fs::symlink_metadata(new)?, fs::symlink_metadata(old)?);
        let is_same = if ours.file_type() != theirs.file_type() {
            false
        } else if ours.is_dir() {
            fs::read_dir(new)?.count() == fs::read_dir(old)?.count()
        } else if ours.is_symlink() {
            fs::read_link(new)? == fs::read_link(old)?
        } else {
            ours.len() == theirs.len() && begins_with(old, new)?
        };
        if !is_same {
            return Ok(Self::Different);
        }
        let has_time = !ours.is_file() || ours.modified()? == theirs.modified()?;
        let has_mode = ours.mode() == theirs.mode();
        let mut likeness = if has_time && has_mode { Self::Identical } else { Self::SameContent };
        if ours.is_dir() {
            for entry in fs::read_dir(new)? {
                let name = entry?.file_name();
                likeness = likeness.min(Self::read(&new.join(&name), &old.join(&name))?);
                if likeness == Self::Different {
                    break;
                }
            }
        }
        Ok(likeness)
    }
}

pub(crate) fn begins_with(file: &Path, beginning: &Path) -> io::Result<bool> {
    let open = |path| private_file::open(path, OpenOptions::new().read(true));
    let mut file = open(file)?;
    let mut beginning = BufReader::new(open(beginning)?);
    let mut found = Vec::new();
    loop {
        let expected = beginning.fill_buf()?;
        found.resize(expected.len(), 0);
        file.read_exact(&mut found)?;
        if found.is_empty() || found != expected {
            return Ok(found.is_empty());
        }
        beginning.consume(found.len());
    }
}
