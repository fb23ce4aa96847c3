//! The files that commands write for their user. None of them replaces a file that the command has
//! read or written, or that no command of this node has made. If the user names the file
//! itself, [`NewFiles::replace_only`] decides by its kind instead.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::fs::{self, DirBuilder, File, FileType, Metadata, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file::{self, directory_of};
use compute_base::storage::{digest_of, if_exists};
use compute_proof::SliceProof;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, utimensat};
use tempfile::{NamedTempFile, TempDir};

use super::tree::{self, UNSET_S};
use crate::made_files::MadeFiles;
use crate::origins::{ResultOrigin, proof_at};
use crate::output_directory::TEMPORARY;
use crate::real_paths::RealPaths;
use crate::used_files::UsedFiles;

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
    real: RealPaths,
    kind: Option<ReplacedKind>,
    /// Remedy if a file is in the way.
    remedy: &'static str,
    /// Time of the entries in the archives, in seconds since 1970.
    time_s: u64,
    /// The widest mode of a file or a new directory. The claim of a result narrows it.
    mode_max: Cell<u32>,
    named_directories: HashSet<PathBuf>,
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
        let (mut used, real) = (UsedFiles::default(), RealPaths::default());
        read.into_iter().for_each(|path| used.add_with_directories(path, &real));
        Self {
            used: RefCell::new(used),
            made,
            real,
            kind: None,
            remedy,
            time_s: UNSET_S,
            mode_max: Cell::new(0o777),
            named_directories: HashSet::new(),
        }
    }

    /// Sets the directories of inputs that the user has named. These and the directories below
    /// them [narrow](ResultOrigin::narrow) the results of their files.
    #[must_use]
    pub fn below<'a>(mut self, named: impl IntoIterator<Item = &'a Path>) -> Self {
        self.named_directories.extend(named.into_iter().map(Path::to_owned));
        self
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
    pub fn private_if(self, is_private: bool) -> Self {
        if is_private {
            self.mode_max.set(0o700);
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
        self.used.borrow().has(path, &self.real)
    }

    /// Returns the origin of a result of these files or directories.
    pub fn origin<'a>(&'a self, sources: impl IntoIterator<Item = &'a Path>) -> ResultOrigin<'a> {
        let Self { made, real, mode_max, named_directories, .. } = self;
        ResultOrigin::new(made, real, mode_max, named_directories, Vec::from_iter(sources))
    }

    /// Writes a file, so that no reader sees a part of it.
    pub fn write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        self.put(path, NewContent::File(bytes))
    }

    /// Writes a file or a directory, so that no reader sees a part of it.
    pub fn put(&self, path: &Path, content: NewContent<'_>) -> anyhow::Result<()> {
        self.put_after_look(path, content, path.symlink_metadata().is_ok())
    }

    /// Does the same for a caller that has just looked whether something `exists` at the path.
    pub fn put_after_look(
        &self,
        path: &Path,
        content: NewContent<'_>,
        exists: bool,
    ) -> anyhow::Result<()> {
        match self.put_once(path, content, exists) {
            // Another command has written the path since this one found it free.
            Err(error) if error.downcast_ref().is_some_and(is_occupied) => {
                self.put_once(path, content, true)
            }
            written => written,
        }
    }

    fn put_once(&self, path: &Path, content: NewContent<'_>, exists: bool) -> anyhow::Result<()> {
        let context = || format!("cannot write `{}`", path.display());
        let bytes = match content {
            NewContent::File(bytes) | NewContent::Tree(bytes) => bytes,
        };
        let occupant =
            if exists { self.occupant(path, Some(content)) } else { Ok(Occupant::Nothing) };
        let former = match occupant.with_context(context)? {
            Occupant::SameClaim => return Ok(()),
            Occupant::Stream => {
                let opened = OpenOptions::new().append(true).open(path);
                return opened.and_then(|mut to| to.write_all(bytes)).with_context(context);
            }
            Occupant::Nothing => None,
            Occupant::Former(metadata) => Some(metadata),
        };
        let digest = Digest::of(bytes);
        // If this fails, a later command does not replace the file.
        let _ = self.made.add(&digest);
        let written = match content {
            NewContent::File(_) => {
                self.write_file(path, bytes, former.as_ref()).map_err(Into::into)
            }
            NewContent::Tree(_) if former.is_none() => {
                tree::unpack_new(bytes, path, self.mode_max.get())
            }
            // A replacement would hide the tree for a moment from a command with the same result.
            NewContent::Tree(_) if path.is_dir() && self.keep(path, &digest) => Ok(()),
            NewContent::Tree(_) => tree::unpack(bytes, path, self.mode_max.get()),
        };
        written.with_context(context)?;
        self.used.borrow_mut().add(path, &self.real);
        Ok(())
    }

    /// Writes a file in the place of `former`.
    fn write_file(&self, path: &Path, bytes: &[u8], former: Option<&Metadata>) -> io::Result<()> {
        let mode_max = self.mode_max.get();
        let mut builder = temporary(mode_max);
        // For a relative path, `tempfile` would ask for the working directory each time.
        let real = self.real.directory_of(path);
        let directory = real.as_ref().map_or(directory_of(path), |it| &it.path);
        let mut file: NamedTempFile = builder.tempfile_in(directory)?;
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

    /// Returns the digest of a regular file or a directory that may be an earlier result.
    pub fn digest_of_earlier(&self, path: &Path) -> Option<Digest> {
        self.earlier(path).map(|(digest, _)| digest)
    }

    /// Takes the file or directory at `path` for a new one if it has this digest, and returns
    /// whether it did. It gets the current time, as `make` expects of a target.
    pub fn keep(&self, path: &Path, digest: &Digest) -> bool {
        let is_kept = self.earlier(path).is_some_and(|(found, there)| {
            // A new time would also reach the file's other names.
            let is_alone = there.is_dir() || there.nlink() == 1;
            let is_narrow = there.mode() & 0o777 & !self.mode_max.get() == 0;
            found == *digest && is_alone && is_narrow && touch(path, there.file_type()).is_ok()
        });
        if is_kept {
            if !self.made.contains(digest) {
                // If this fails, a later command does not replace the file.
                let _ = self.made.add(digest);
            }
            self.used.borrow_mut().add(path, &self.real);
        }
        is_kept
    }

    fn earlier(&self, path: &Path) -> Option<(Digest, Metadata)> {
        let there = path.symlink_metadata().ok()?;
        if !(there.is_file() || there.is_dir()) || self.uses(path) {
            return None;
        }
        Some((self.digest_at(path, &there).ok()?, there))
    }

    /// Fails if [`NewFiles::write`] would not replace what is at `path`.
    pub fn check_write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let occupant = self.occupant(path, Some(NewContent::File(bytes)));
        occupant.map(drop).with_context(|| format!("cannot write `{}`", path.display()))
    }

    /// Creates a directory and those above it, unless they exist.
    pub fn create_directory(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(self.mode_max.get()).create(path)
    }

    /// Creates a file that [`NewFiles::place`] moves to `path` when it is finished.
    pub fn begin(&self, path: &Path) -> anyhow::Result<NamedTempFile> {
        let (shown, remedy) = (path.display(), self.remedy);
        // The move would replace a link such as `/dev/stdout`.
        ensure!(!is_stream(path), "cannot write `{shown}`: it is a pipe or a device; {remedy}");
        let directory = directory_of(path);
        self.create_directory(directory)
            .and_then(|()| temporary(self.mode_max.get()).tempfile_in(directory))
            .with_context(|| format!("cannot write `{shown}`"))
    }

    /// Moves a finished file to `path`. `digest` is that of its bytes.
    pub fn place(&self, file: NamedTempFile, path: &Path, digest: &Digest) -> anyhow::Result<()> {
        let context = || format!("cannot write `{}`", path.display());
        let occupant = self.occupant_for(path, digest)?;
        // If this fails, a later command does not replace the file.
        let _ = self.made.add(digest);
        match occupant {
            Occupant::Nothing => private_file::persist_new(file, path).or_else(|error| {
                // Another command may have written the same file meanwhile.
                if self.keep(path, digest) { Ok(()) } else { Err(error) }
            }),
            _ => replace(file, path, self.mode_max.get()),
        }
        .with_context(context)?;
        self.used.borrow_mut().add(path, &self.real);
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
        if let Err(io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename) =
            path.symlink_metadata().map_err(|error| error.kind())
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

    fn digest_at(&self, path: &Path, there: &Metadata) -> io::Result<Digest> {
        if there.is_dir() {
            // An earlier job may have had another time, as each one with `--time now` has.
            let beside = proof_at(&path.with_extension("proof"));
            let time_s = beside.map_or(self.time_s, |it| it.job().world.time_unix_ms / 1_000);
            tree::digest_of_output(vec![(Vec::new(), path.to_owned())], time_s, |_| false)
        } else {
            digest_of(&mut File::open(path)?)
        }
    }

    /// Finds out what is at `path`. It is an error if `new` may not replace it.
    fn occupant(&self, path: &Path, new: Option<NewContent<'_>>) -> anyhow::Result<Occupant> {
        let Some(there) = if_exists(path.symlink_metadata())? else { return Ok(Occupant::Nothing) };
        let (is_directory, remedy) = (there.is_dir(), self.remedy);
        if is_stream(path) {
            return Ok(Occupant::Stream);
        }
        ensure!(!self.uses(path), "this command reads or has written that very file; {remedy}");
        let found = self.digest_at(path, &there);
        let found = found.with_context(|| format!("another file is there; {remedy}"))?;
        let is_known = || self.made.contains(&found);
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

fn is_occupied(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::DirectoryNotEmpty)
}

/// Gives a file, or a directory and all in it, the current time.
fn touch(path: &Path, kind: FileType) -> io::Result<()> {
    if kind.is_dir() {
        for entry in path.read_dir()? {
            let entry = entry?;
            touch(&entry.path(), entry.file_type()?)?;
        }
    }
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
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
    proof_at(path).is_some_and(|there| there.claim_digest() == new.claim_digest())
}

/// Returns the builder for unfinished files.
fn temporary(mode_max: u32) -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(TEMPORARY).permissions(Permissions::from_mode(0o666 & mode_max));
    builder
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
