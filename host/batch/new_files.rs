//! The files that commands write for their user. None of them replaces a file that the command has
//! read or written, or that no command of this node has made. If the user names the file
//! itself, [`NewFiles::replace_only`] decides by its kind instead.
//!
//! Several paths can lead to one file: by links, by a directory that is mounted twice, and on a
//! drive where case does not matter (FAT, exFAT, NTFS). So a file in use is recognised by device
//! and inode, and on such a drive also by its name, because it may have an inode for each spelling.

use std::cell::{OnceCell, RefCell};
use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use tempfile::{NamedTempFile, TempDir};

use super::files;
use super::tree::{self, UNSET_S};
use crate::made_files::MadeFiles;
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file;
use compute_base::storage::digest_of;
use compute_proof::{JSON_BYTES_MAX, SliceProof};

/// Beginning of the temporary names beside new files.
const TEMPORARY: &str = ".node-";

/// A regular file at the path of a new one.
pub struct ExistingFile<'a> {
    pub path: &'a Path,
    /// Whether any command of this node has written these bytes.
    pub is_made: bool,
}

/// The only kind of file that a command replaces.
struct ReplacedKind {
    name: &'static str,
    includes: Box<dyn Fn(&ExistingFile<'_>) -> bool>,
}

pub struct NewFiles {
    used: RefCell<UsedFiles>,
    made: MadeFiles,
    /// The files in `made`, which are read when a file is in the way.
    known: OnceCell<HashSet<Digest>>,
    kind: Option<ReplacedKind>,
    /// Remedy if a file is in the way.
    remedy: &'static str,
    /// Time of the entries in the archives, in seconds since 1970.
    time_s: u64,
    /// The widest mode of a file or a new directory.
    mode_max: u32,
}

/// Content of a new file or directory.
#[derive(Clone, Copy)]
pub enum NewContent<'a> {
    File(&'a [u8]),
    /// The archive of a directory.
    Tree(&'a [u8]),
}

/// The file at the path of a new one.
enum Occupant {
    Nothing,
    /// A file, directory or link that may be replaced.
    Former(Metadata),
    /// A proof of the same claim by another node. It is as good, and may be all that its owner has.
    SameClaim,
    /// A device, a pipe or standard output, which is written to.
    Stream,
}

impl NewFiles {
    /// Protects the files that the command reads. `remedy` says how to write elsewhere.
    pub fn new<'a>(
        made: MadeFiles,
        read: impl IntoIterator<Item = &'a Path>,
        remedy: &'static str,
    ) -> Self {
        let mut used = UsedFiles::default();
        for path in read {
            used.add(path);
            used.add_directories_above(path);
        }
        Self {
            used: RefCell::new(used),
            made,
            known: OnceCell::new(),
            kind: None,
            remedy,
            time_s: UNSET_S,
            mode_max: 0o777,
        }
    }

    /// Sets the time of the entries in the archives, in seconds since 1970.
    #[must_use]
    pub fn with_time(mut self, time_s: u64) -> Self {
        self.time_s = time_s;
        self
    }

    /// Closes each file and each new directory to other users, whatever the umask and the file that
    /// it replaces.
    #[must_use]
    pub fn private_if(mut self, is_private: bool) -> Self {
        if is_private {
            self.mode_max = 0o700;
        }
        self
    }

    /// Replaces only files of one kind, such as "a trace". Each command whose user names the new
    /// file needs this, because a mistaken argument is often the result of another command.
    #[must_use]
    pub fn replace_only(
        mut self,
        name: &'static str,
        includes: impl Fn(&ExistingFile<'_>) -> bool + 'static,
    ) -> Self {
        self.kind = Some(ReplacedKind { name, includes: Box::new(includes) });
        self
    }

    /// Returns whether the command reads the file at `path`, or has written it.
    pub fn uses(&self, path: &Path) -> bool {
        self.used.borrow().has(path)
    }

    /// Writes a file, so that no reader sees a part of it.
    pub fn write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        self.put(path, NewContent::File(bytes))
    }

    /// Writes a file or a directory, so that no reader sees a part of it.
    pub fn put(&self, path: &Path, content: NewContent<'_>) -> anyhow::Result<()> {
        let context = || format!("cannot write `{}`", path.display());
        let bytes = match content {
            NewContent::File(bytes) | NewContent::Tree(bytes) => bytes,
        };
        let former = match self.occupant(path, Some(content)).with_context(context)? {
            Occupant::SameClaim => return Ok(()),
            Occupant::Stream => {
                let opened = OpenOptions::new().append(true).open(path);
                return opened.and_then(|mut to| to.write_all(bytes)).with_context(context);
            }
            Occupant::Nothing => None,
            Occupant::Former(metadata) => Some(metadata),
        };
        // If this fails, a later command does not replace the file.
        let _ = self.made.add(&Digest::of(bytes));
        let written = match content {
            NewContent::File(_) => {
                write_file(path, bytes, former.as_ref(), self.mode_max).map_err(Into::into)
            }
            NewContent::Tree(_) => tree::unpack(bytes, path),
        };
        written.with_context(context)?;
        self.used.borrow_mut().add(path);
        Ok(())
    }

    /// Fails if [`NewFiles::write`] would not replace what is at `path`.
    pub fn check_write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let occupant = self.occupant(path, Some(NewContent::File(bytes)));
        occupant.map(drop).with_context(|| format!("cannot write `{}`", path.display()))
    }

    /// Creates a directory and those above it, unless they exist.
    pub fn create_directory(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(self.mode_max).create(path)
    }

    /// Creates a file that [`NewFiles::place`] moves to `path` when it is finished.
    pub fn begin(&self, path: &Path) -> anyhow::Result<NamedTempFile> {
        let (shown, remedy) = (path.display(), self.remedy);
        // The move would replace a link such as `/dev/stdout`.
        ensure!(!is_stream(path), "cannot write `{shown}`: it is a pipe or a device; {remedy}");
        let directory = directory_of(path);
        self.create_directory(directory)
            .and_then(|()| temporary(self.mode_max).tempfile_in(directory))
            .with_context(|| format!("cannot write `{shown}`"))
    }

    /// Moves a finished file to `path`. `digest` is that of its bytes.
    pub fn place(&self, file: NamedTempFile, path: &Path, digest: &Digest) -> anyhow::Result<()> {
        let context = || format!("cannot write `{}`", path.display());
        let occupant = self.occupant_for(path, digest)?;
        // If this fails, a later command does not replace the file.
        let _ = self.made.add(digest);
        match occupant {
            Occupant::Nothing => private_file::persist_new(file, path),
            _ => replace(file, path, self.mode_max),
        }
        .with_context(context)?;
        self.used.borrow_mut().add(path);
        Ok(())
    }

    /// Fails if [`NewFiles::place`] would refuse `path`.
    pub fn check_place(&self, path: &Path, digest: &Digest) -> anyhow::Result<()> {
        self.occupant_for(path, digest).map(drop)
    }

    /// Gives a file that was just written another name, or else makes a copy.
    pub fn link(&self, first: &Path, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let context = || format!("cannot write `{}`", path.display());
        if let Occupant::Stream | Occupant::SameClaim =
            self.occupant(path, Some(NewContent::File(bytes))).with_context(context)?
        {
            return self.write(path, bytes);
        }
        let linked = tempfile::Builder::new()
            .prefix(TEMPORARY)
            .make_in(directory_of(path), |temporary| fs::hard_link(first, temporary));
        match linked {
            Ok(linked) if !path.is_dir() => {
                linked.persist(path).map_err(|error| error.error).with_context(context)
            }
            _ => self.write(path, bytes),
        }
    }

    /// Gives a converted file the modification time of its source, by which viewers sort. A file
    /// system that cannot set it keeps the current time.
    pub fn copy_time(source: &Path, path: &Path) {
        let of_file = source.metadata().ok().filter(|it| it.is_file() && !is_stream(path));
        if let Some(time) = of_file.and_then(|metadata| metadata.modified().ok()) {
            let _ = File::open(path).and_then(|file| file.set_modified(time));
        }
    }

    /// Deletes what an earlier command has written, so that nobody takes it for a new result.
    pub fn remove(&self, path: &Path) -> anyhow::Result<()> {
        // No file has a name that is too long.
        if path
            .symlink_metadata()
            .is_err_and(|error| error.kind() == io::ErrorKind::InvalidFilename)
        {
            return Ok(());
        }
        let context = || format!("cannot delete `{}`", path.display());
        match self.occupant(path, None).with_context(context)? {
            Occupant::Former(there) if there.is_dir() => {
                fs::remove_dir_all(path).with_context(context)
            }
            Occupant::Former(_) => fs::remove_file(path).with_context(context),
            _ => Ok(()),
        }
    }

    /// Finds out what a finished file with this digest would replace.
    fn occupant_for(&self, path: &Path, digest: &Digest) -> anyhow::Result<Occupant> {
        let context = || format!("cannot write `{}`", path.display());
        let found = File::open(path).and_then(|mut file| digest_of(&mut file));
        if found.is_ok_and(|found| found == *digest) && !self.uses(path) {
            return Ok(Occupant::Former(path.symlink_metadata().with_context(context)?));
        }
        self.occupant(path, None).with_context(context)
    }

    /// Finds out what is at `path`. It is an error if `new` may not replace it.
    fn occupant(&self, path: &Path, new: Option<NewContent<'_>>) -> anyhow::Result<Occupant> {
        let there = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Occupant::Nothing),
            there => there?,
        };
        let (is_directory, remedy) = (there.is_dir(), self.remedy);
        if is_stream(path) {
            return Ok(Occupant::Stream);
        }
        ensure!(!self.uses(path), "this command reads or has written that very file; {remedy}");
        let found = if is_directory {
            tree::digest_of_output(vec![(Vec::new(), path.to_owned())], self.time_s, |_| false)
        } else {
            File::open(path).and_then(|mut file| digest_of(&mut file))
        };
        let found = found.with_context(|| format!("another file is there; {remedy}"))?;
        let is_known = || self.known.get_or_init(|| self.made.read()).contains(&found);
        let is_same =
            matches!(new, Some(NewContent::File(new)) if !is_directory && found == Digest::of(new));
        if let Some(ReplacedKind { name, includes }) = &self.kind {
            // A stored module looks like an exported one, and a lock is an empty file.
            ensure!(!NodeFiles::default().has(path), "it belongs to a node; {remedy}");
            let existing = ExistingFile { path, is_made: is_known() };
            let is_of_kind = is_same || !is_directory && includes(&existing);
            ensure!(is_of_kind, "it exists, and is not {name}; {remedy}");
            return Ok(Occupant::Former(there));
        }
        match new {
            _ if is_same || is_known() => {}
            Some(NewContent::File(new)) if is_same_claim(path, new) => {
                return Ok(Occupant::SameClaim);
            }
            _ => bail!("something is there that this node has not made; {remedy}"),
        }
        Ok(Occupant::Former(there))
    }
}

/// Returns whether the path leads to a device, to a pipe, or to an open file as `/dev/stdout` does.
fn is_stream(path: &Path) -> bool {
    let is_in_proc = |path: io::Result<PathBuf>| path.is_ok_and(|path| path.starts_with("/proc"));
    is_in_proc(fs::read_link(path))
        || is_in_proc(directory_of(path).canonicalize())
        || path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

fn is_same_claim(path: &Path, new: &[u8]) -> bool {
    let Ok(new) = SliceProof::read(new) else { return false };
    let there = private_file::read_shared(path, JSON_BYTES_MAX as u64);
    let there = there.ok().and_then(|bytes| SliceProof::read(&bytes).ok());
    there.is_some_and(|there| there.claim_digest() == new.claim_digest())
}

/// Files that a command has read or written.
struct UsedFiles {
    is_case_sensitive: fn(&Path) -> bool,
    /// Device and inode.
    ids: HashSet<[u64; 2]>,
    /// The directory of each, and its case-folded name.
    names: HashSet<([u64; 2], String)>,
}

impl Default for UsedFiles {
    fn default() -> Self {
        let is_case_sensitive = |path: &Path| files::is_case_sensitive(path).unwrap_or(true);
        Self { is_case_sensitive, ids: HashSet::new(), names: HashSet::new() }
    }
}

impl UsedFiles {
    fn add(&mut self, path: &Path) {
        self.ids.extend(id_of(path));
        self.names.extend(Self::name_of(path));
    }

    /// Protects a file from the replacement of an output directory that contains it.
    fn add_directories_above(&mut self, path: &Path) {
        let Ok(path) = path.canonicalize() else { return };
        for id in path.ancestors().skip(1).filter_map(id_of) {
            if !self.ids.insert(id) {
                break;
            }
        }
    }

    fn has(&self, path: &Path) -> bool {
        let Some(id) = id_of(path) else { return false };
        self.ids.contains(&id)
            || Self::name_of(path).is_some_and(|name| self.names.contains(&name))
                && !(self.is_case_sensitive)(directory_of(path))
    }

    fn name_of(path: &Path) -> Option<([u64; 2], String)> {
        let name = path.file_name().and_then(OsStr::to_str)?;
        Some((id_of(directory_of(path))?, files::fold_case(name)))
    }
}

fn id_of(path: &Path) -> Option<[u64; 2]> {
    path.metadata().ok().map(|metadata| [metadata.dev(), metadata.ino()])
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the builder for unfinished files.
fn temporary(mode_max: u32) -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(TEMPORARY).permissions(Permissions::from_mode(0o666 & mode_max));
    builder
}

/// Writes a file in the place of `former`.
fn write_file(
    path: &Path,
    bytes: &[u8],
    former: Option<&Metadata>,
    mode_max: u32,
) -> io::Result<()> {
    let mut builder = temporary(mode_max);
    let mut file: NamedTempFile = builder.tempfile_in(directory_of(path))?;
    file.write_all(bytes)?;
    // A file cannot take the name of a directory. The old one is deleted at the end.
    let mut _old: Option<TempDir> = None;
    match former {
        None => return private_file::persist_new(file, path),
        Some(former) if former.is_dir() => {
            let aside = builder.permissions(Permissions::from_mode(0o700));
            let aside = aside.tempdir_in(directory_of(path))?;
            fs::rename(path, aside.path().join("old"))?;
            _old = Some(aside);
        }
        Some(_) => {}
    }
    replace(file, path, mode_max)
}

/// Moves a file to `path`, with the mode of the file there, which may be private.
fn replace(file: NamedTempFile, path: &Path, mode_max: u32) -> io::Result<()> {
    if let Ok(former) = path.metadata()
        && former.is_file()
    {
        // This fails on a drive without modes.
        let _ = file.as_file().set_permissions(Permissions::from_mode(former.mode() & mode_max));
    }
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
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
        used.add(&photo);
        for name in ["b.jpg", "again/A.JPG", "again/b.jpg"] {
            assert!(used.has(&top.path().join(name)), "{name}");
        }
        assert!(!used.has(&other) && !used.has(&top.path().join("a.jpg")));
        // A drive of a camera, whose driver has an inode for each spelling.
        used.is_case_sensitive = |_| false;
        assert!(used.has(&top.path().join("a.jpg")) && !used.has(&other));
    }
}
