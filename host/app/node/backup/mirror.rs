//! `Mirror`: a private copy of files that may change meanwhile.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_base::private_file;
use compute_base::storage::if_exists;

use super::DATABASES;

/// The starts of the names of files that get another name when they are complete.
const TEMPORARY: [&str; 2] = [".tmp", ".new-"];

/// More than a record of any log has.
const TAIL_BYTES: u64 = 64 << 10;

pub struct Mirror<'a> {
    from: &'a Path,
    to: &'a Path,
    /// All these paths are relative.
    roots: Vec<PathBuf>,
    left_out: Vec<PathBuf>,
    copied: BTreeMap<PathBuf, EntryStamp>,
}

/// The state of an entry before it was copied.
#[derive(Clone, Copy, PartialEq)]
enum EntryStamp {
    Directory,
    File { inode: u64, bytes: u64, changed: (i64, i64) },
}

impl<'a> Mirror<'a> {
    pub fn new(from: &'a Path, to: &'a Path, roots: Vec<PathBuf>, left_out: Vec<PathBuf>) -> Self {
        Self { from, to, roots, left_out, copied: BTreeMap::new() }
    }

    /// Updates the copy, and returns whether anything has changed since the last pass.
    pub fn pass(&mut self) -> anyhow::Result<bool> {
        let (mut found, mut has_vanished) = (BTreeMap::new(), false);
        let mut pending: Vec<PathBuf> = self.roots.iter().rev().cloned().collect();
        while let Some(path) = pending.pop() {
            let context = || format!("cannot copy `{}`", self.from.join(&path).display());
            match if_exists(self.update(&path, &mut pending)).with_context(context)? {
                Some(stamp) => found.extend(stamp.map(|stamp| (path, stamp))),
                None => has_vanished |= !self.roots.contains(&path),
            }
        }
        let gone = self.copied.iter().rev().filter(|(path, _)| !found.contains_key(*path));
        for (path, stamp) in gone {
            match stamp {
                EntryStamp::Directory => fs::remove_dir_all(self.to.join(path))?,
                EntryStamp::File { .. } => fs::remove_file(self.to.join(path))?,
            }
        }
        let has_changed = has_vanished || found != self.copied;
        self.copied = found;
        Ok(has_changed)
    }

    /// Follows links, by which operators move data to another disk. A socket has no stamp.
    fn update(&self, path: &Path, pending: &mut Vec<PathBuf>) -> io::Result<Option<EntryStamp>> {
        let (from, to) = (self.from.join(path), self.to.join(path));
        let metadata = from.metadata().map_err(|error| match from.is_symlink() {
            true => io::Error::other(format!("it is a broken link: {error}")),
            false => error,
        })?;
        if metadata.is_dir() {
            if from.is_symlink() && self.to.canonicalize()?.starts_with(from.canonicalize()?) {
                return Err(io::Error::other("the backup is inside it; name another directory"));
            }
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                let is_temporary =
                    TEMPORARY.iter().any(|it| name.to_string_lossy().starts_with(it));
                let path = path.join(name);
                if !is_temporary && !self.left_out.contains(&path) {
                    pending.push(path);
                }
            }
            return make_directory(&to).map(|()| Some(EntryStamp::Directory));
        }
        if !metadata.is_file() {
            return Ok(None);
        }
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        let stamp = EntryStamp::File { inode: metadata.ino(), bytes: metadata.len(), changed };
        match self.copied.get(path) {
            Some(known) if *known == stamp => {}
            Some(&EntryStamp::File { bytes, .. })
                if is_log(path)
                    && bytes < metadata.len()
                    && tail(&from, bytes)? == tail(&to, bytes)? =>
            {
                copy(&from, bytes, &metadata, &to)?;
            }
            _ => copy(&from, 0, &metadata, &to)?,
        }
        Ok(Some(stamp))
    }

    /// Makes the copy durable.
    pub fn sync(&self) -> io::Result<()> {
        for (path, stamp) in &self.copied {
            match stamp {
                EntryStamp::Directory => private_file::sync_directory(&self.to.join(path))?,
                EntryStamp::File { .. } => File::open(self.to.join(path))?.sync_all()?,
            }
        }
        private_file::sync_directory(self.to)
    }

    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let files = self.copied.iter().filter(|(_, stamp)| **stamp != EntryStamp::Directory);
        files.map(|(path, _)| path)
    }
}

/// Logs can have gigabytes, and only grow. The check of the backup reads all their records.
fn is_log(path: &Path) -> bool {
    let is_of = |database| path.to_string_lossy().starts_with(&format!("state/{database}/log-"));
    path == "state/ledger" || DATABASES.into_iter().any(is_of)
}

/// Returns the last bytes before `end`. They change if a node has replaced a torn record.
fn tail(file: &Path, end: u64) -> io::Result<Vec<u8>> {
    let start = end.saturating_sub(TAIL_BYTES);
    let mut bytes = vec![0; (end - start) as usize];
    File::open(file)?.read_exact_at(&mut bytes, start).map(|()| bytes)
}

/// Copies the bytes from `start` on.
fn copy(from: &Path, start: u64, metadata: &Metadata, to: &Path) -> io::Result<()> {
    let mut original = File::open(from)?;
    to.parent().map(make_directory).transpose()?;
    let mut options = OpenOptions::new();
    let mut copy = private_file::open(to, options.write(true).create(true).truncate(start == 0))?;
    original.seek(SeekFrom::Start(start))?;
    copy.seek(SeekFrom::Start(start))?;
    io::copy(&mut original.take(metadata.len() - start), &mut copy)?;
    // Some stores evict by this time.
    copy.set_modified(metadata.modified()?)
}

fn make_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
