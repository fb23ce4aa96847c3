//! `ProjectDisk`: finds the paths that a stranger names. It opens one name at a time, below an open
//! directory. So it follows no link, and it opens only regular files and directories.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use compute_base::node_files::NodeFiles;
use compute_base::storage::if_exists;
use compute_interface::exclude::is_system_file;
use compute_sandbox::process::{ObservedEntry, ObservedListing};
use rustix::fs::{AtFlags, CWD, Dir, DirEntry, FileType, Mode, OFlags, openat, readlinkat, statat};

use super::places::Project;
use crate::git::is_git;
use crate::left_out::LeftOut;

/// Most open directories. A full cache starts anew.
const OPEN_MAX: usize = 128;

pub struct ProjectDisk {
    pub project: Project,
    pub left_out: LeftOut,
    nodes: NodeFiles,
    /// Directories by their paths in the guest; `None` for one that has nothing from the disk.
    open: HashMap<PathBuf, Option<Arc<EnteredDirectory>>>,
}

struct EnteredDirectory {
    handle: OwnedFd,
    /// Whether the files of a node are among those of the user.
    has_node: bool,
    names: OnceLock<HashSet<OsString>>,
}

impl EnteredDirectory {
    fn entries(&self) -> io::Result<Dir> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Dir::new(openat(&self.handle, ".", flags, Mode::empty())?)?)
    }

    /// Returns whether a name that the system has found is the entry's own. Where case does not
    /// matter, `.ENV` would otherwise open a `.env` that is withheld.
    fn has_spelling(&self, name: &OsStr) -> io::Result<bool> {
        let swap = |byte: &u8| if byte.is_ascii_alphabetic() { byte ^ b' ' } else { *byte };
        let swapped = Vec::from_iter(name.as_bytes().iter().map(swap));
        if statat(&self.handle, &swapped[..], AtFlags::SYMLINK_NOFOLLOW).is_err() {
            return Ok(true);
        }
        if self.names.get().is_none() {
            let own = |entry: DirEntry| OsStr::from_bytes(entry.file_name().to_bytes()).to_owned();
            let names = self.entries()?.map(|entry| entry.map(own)).collect::<Result<_, _>>()?;
            self.names.get_or_init(|| names);
        }
        Ok(self.names.get().is_some_and(|names| names.contains(name)))
    }
}

impl ProjectDisk {
    pub fn new(project: Project) -> Self {
        Self {
            project,
            left_out: LeftOut::default(),
            nodes: NodeFiles::default(),
            open: HashMap::new(),
        }
    }

    pub fn entry(&mut self, path: &Path) -> io::Result<Option<ObservedEntry>> {
        let above = path.parent().map(|parent| self.directory(parent)).transpose()?.flatten();
        let on_disk = above.map(|above| self.entry_in(&above, path, FileType::Unknown));
        Ok(self.project.entry_at(path, on_disk.transpose()?.flatten()))
    }

    pub fn listing(&mut self, path: &Path) -> io::Result<ObservedListing> {
        let mut listing = ObservedListing::new();
        if let Some(directory) = self.directory(path)? {
            for entry in directory.entries()? {
                let entry = entry?;
                let name = OsStr::from_bytes(entry.file_name().to_bytes());
                match name.to_str() {
                    Some("." | "..") => {}
                    Some(text) => {
                        let found =
                            self.entry_in(&directory, &path.join(name), entry.file_type())?;
                        listing.extend(found.map(|found| (text.to_owned(), found)));
                    }
                    None => self.left_out.unnamed.push(self.shown(&path.join(name))),
                }
            }
        }
        let below = self.project.places().filter_map(|place| place.strip_prefix(path).ok());
        for name in below.filter_map(|below| below.iter().next()?.to_str()) {
            let entry = self.project.entry_at(&path.join(name), listing.remove(name));
            listing.extend(entry.map(|entry| (name.to_owned(), entry)));
        }
        Ok(listing)
    }

    /// Opens a regular file that the guest has.
    pub fn file(&mut self, path: &Path) -> io::Result<File> {
        let is_file = self.entry(path)? == Some(ObservedEntry::File);
        let above = self.directory(path.parent().unwrap_or(path))?.filter(|_| is_file);
        let (above, name) = above.zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
        // The file may have become a pipe, whose opening must not wait.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(openat(&above.handle, name, flags | OFlags::NOCTTY, Mode::empty())?);
        let metadata = file.metadata()?;
        self.nodes.check_open(&file, &metadata)?;
        if metadata.is_file() { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    pub fn shown(&self, path: &Path) -> String {
        self.project.shown(path).display().to_string()
    }

    /// Opens the directory at a path of the guest, and each one between it and its mount.
    fn directory(&mut self, path: &Path) -> io::Result<Option<Arc<EnteredDirectory>>> {
        if let Some(known) = self.open.get(path) {
            return Ok(known.clone());
        }
        let Some((mount, below)) = self.project.mount_of(path) else { return Ok(None) };
        let mut unknown = Vec::from_iter(path.ancestors().take(below.iter().count() + 1));
        let known = unknown.iter().position(|above| self.open.contains_key(*above));
        let mut directory = match known {
            Some(at) => self.open[unknown[at]].clone(),
            None => Some(self.opened(CWD, &mount.real, &mount.real)?),
        };
        unknown.truncate(known.unwrap_or(unknown.len() - 1));
        for inner in unknown.into_iter().rev() {
            directory = directory.map(|above| self.enter(&above, inner)).transpose()?.flatten();
        }
        if self.open.len() >= OPEN_MAX {
            self.open.clear();
        }
        self.open.insert(path.to_owned(), directory.clone());
        Ok(directory)
    }

    fn enter(
        &mut self,
        above: &EnteredDirectory,
        path: &Path,
    ) -> io::Result<Option<Arc<EnteredDirectory>>> {
        let entry = self.entry_in(above, path, FileType::Unknown)?;
        let name = path.file_name().filter(|name| !is_git(name));
        match (entry, name, self.project.mount_of(path)) {
            (Some(ObservedEntry::Directory(_)), Some(name), Some((mount, below))) => {
                self.opened(&above.handle, name.as_ref(), &mount.real.join(below)).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn opened(
        &self,
        above: impl AsFd,
        name: &Path,
        real: &Path,
    ) -> io::Result<Arc<EnteredDirectory>> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = openat(above, name, flags, Mode::empty())?;
        let has_node = self.nodes.is_data(&real.join("state"));
        Ok(Arc::new(EnteredDirectory { handle, has_node, names: OnceLock::new() }))
    }

    /// Returns the entry at a path of the guest, whose `kind` may be unknown.
    fn entry_in(
        &mut self,
        directory: &EnteredDirectory,
        path: &Path,
        mut kind: FileType,
    ) -> io::Result<Option<ObservedEntry>> {
        let found = self.project.mount_of(path).zip(path.file_name());
        let Some(((mount, below), name)) = found else { return Ok(None) };
        if kind == FileType::Unknown {
            let status = statat(&directory.handle, name, AtFlags::SYMLINK_NOFOLLOW);
            let Some(status) = if_exists(status.map_err(io::Error::from))? else { return Ok(None) };
            if !directory.has_spelling(name)? {
                return Ok(None);
            }
            kind = FileType::from_raw_mode(status.st_mode);
        }
        let real = mount.real.join(below);
        let is_of_node = match kind {
            FileType::Directory if !is_git(name) && self.nodes.is_data(&real) => true,
            FileType::Directory | FileType::RegularFile => {
                directory.has_node && self.nodes.has(&real)
            }
            _ => false,
        };
        let omission = mount.omits(below, kind == FileType::Directory, &self.project.patterns);
        if is_of_node || omission.is_some() || is_system_file(&real) {
            return Ok(None);
        }
        Ok(match kind {
            // In a linked worktree or a submodule, it is a file with a path of the host.
            _ if is_git(name) => Some(self.project.directory_below(mount, below)),
            FileType::Directory => Some(self.project.directory_below(mount, below)),
            FileType::RegularFile => Some(ObservedEntry::File),
            FileType::Symlink => {
                let target = readlinkat(&directory.handle, name, Vec::new());
                let target = if_exists(target.map_err(io::Error::from))?;
                target.map(|target| ObservedEntry::Link(target.to_string_lossy().into_owned()))
            }
            _ => {
                self.left_out.special.push(self.shown(path));
                None
            }
        })
    }
}
