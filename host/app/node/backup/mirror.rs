//! `Mirror`: a private copy of files that may change meanwhile.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_base::private_file;
use compute_base::storage::{SyncGroup, if_exists};

use super::DATABASES;
use super::stamps::{CopiedEntry, EntryStamp, StampList};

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
    copied: StampList,
}

impl<'a> Mirror<'a> {
    pub fn new(
        from: &'a Path,
        to: &'a Path,
        roots: Vec<PathBuf>,
        left_out: Vec<PathBuf>,
    ) -> io::Result<Self> {
        Ok(Self { from, to, roots, left_out, copied: StampList::new_in(to)? })
    }

    /// Updates the copy, and returns whether anything has changed since the last pass. All passes
    /// have one order, so the entries of the last one are compared as they come.
    pub fn pass(&mut self) -> anyhow::Result<bool> {
        let (mut found, mut has_changed) = (StampList::new_in(self.to)?, false);
        let mut former = self.copied.entries()?;
        let mut next = former.next().transpose()?;
        for (root, top) in self.roots.iter().enumerate() {
            let mut pending = vec![top.clone()];
            while let Some(path) = pending.pop() {
                while let Some(gone) = next.take_if(|it| (it.root, &it.path) < (root, &path)) {
                    self.remove(&gone)?;
                    has_changed = true;
                    next = former.next().transpose()?;
                }
                let is_known = |it: &&CopiedEntry| (it.root, &it.path) == (root, &path);
                let known = next.as_ref().filter(is_known).map(|it| it.stamp);
                let context = || format!("cannot copy `{}`", self.from.join(&path).display());
                match if_exists(self.update(&path, known, &mut pending)).with_context(context)? {
                    Some(Some(stamp)) => {
                        has_changed |= known != Some(stamp);
                        found.push(&CopiedEntry { root, path, stamp })?;
                        if known.is_some() {
                            next = former.next().transpose()?;
                        }
                    }
                    Some(None) => {}
                    None => has_changed |= path != *top,
                }
            }
        }
        for gone in next.map(Ok).into_iter().chain(former) {
            self.remove(&gone?)?;
            has_changed = true;
        }
        self.copied = found;
        Ok(has_changed)
    }

    /// An entry may be gone with its directory already.
    fn remove(&self, entry: &CopiedEntry) -> io::Result<()> {
        let removed = match entry.stamp {
            EntryStamp::Directory => fs::remove_dir_all(self.to.join(&entry.path)),
            EntryStamp::File { .. } => fs::remove_file(self.to.join(&entry.path)),
        };
        if_exists(removed).map(drop)
    }

    /// Follows links, by which operators move data to another disk. A socket has no stamp.
    fn update(
        &self,
        path: &Path,
        known: Option<EntryStamp>,
        pending: &mut Vec<PathBuf>,
    ) -> io::Result<Option<EntryStamp>> {
        let (from, to) = (self.from.join(path), self.to.join(path));
        let metadata = from.metadata().map_err(|error| match from.is_symlink() {
            true => io::Error::other(format!("it is a broken link: {error}")),
            false => error,
        })?;
        if metadata.is_dir() {
            if from.is_symlink() && self.to.canonicalize()?.starts_with(from.canonicalize()?) {
                return Err(io::Error::other("the backup is inside it; name another directory"));
            }
            let mut names = Vec::new();
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                let is_temporary =
                    TEMPORARY.iter().any(|it| name.to_string_lossy().starts_with(it));
                if !is_temporary && !self.left_out.contains(&path.join(&name)) {
                    names.push(name);
                }
            }
            names.sort_unstable();
            pending.extend(names.iter().rev().map(|name| path.join(name)));
            return make_directory(&to).map(|()| Some(EntryStamp::Directory));
        }
        if !metadata.is_file() {
            return Ok(None);
        }
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        let stamp = EntryStamp::File { inode: metadata.ino(), bytes: metadata.len(), changed };
        match known {
            Some(known) if known == stamp => {}
            Some(EntryStamp::File { bytes, .. })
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
    pub fn sync(&mut self) -> anyhow::Result<()> {
        let mut unsynced = SyncGroup::default();
        for entry in self.copied.entries()? {
            let CopiedEntry { path, stamp, .. } = entry?;
            let path = self.to.join(path);
            unsynced.add_name(&path);
            if stamp != EntryStamp::Directory {
                unsynced.add_file(&path, File::open(&path)?)?;
            }
        }
        unsynced.sync()?;
        Ok(private_file::sync_directory(self.to)?)
    }

    pub fn files(&mut self) -> io::Result<impl Iterator<Item = io::Result<PathBuf>> + use<>> {
        let is_directory = |entry: &CopiedEntry| entry.stamp == EntryStamp::Directory;
        let files = self.copied.entries()?.filter(move |it| !it.as_ref().is_ok_and(is_directory));
        Ok(files.map(|entry| Ok(entry?.path)))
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use compute_base::digest::Digest;

    use super::*;

    /// Returns the content of each file below `top`.
    fn tree(top: &Path, below: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let Ok(entries) = fs::read_dir(top.join(below)) else {
            return BTreeMap::from([(below.to_owned(), fs::read(top.join(below)).unwrap())]);
        };
        entries.flat_map(|entry| tree(top, &below.join(entry.unwrap().file_name()))).collect()
    }

    #[test]
    fn each_pass_leaves_the_files_of_the_original() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (from, to) = (from.path(), to.path());
        let mut mirror = Mirror::new(from, to, vec!["z".into(), "y".into()], Vec::new()).unwrap();
        for step in 0..200_usize {
            let random = Digest::of(&step.to_le_bytes());
            let pick = |at: usize, names: &[&'static str]| {
                names[usize::from(random.as_bytes()[at]) % names.len()]
            };
            // As text, `a.b` comes before `a/f`; as a path, after it.
            let directory = from.join(pick(0, &["z", "y"])).join(pick(1, &["a", "a.b", "a/a"]));
            let file = directory.join(pick(2, &["f", "f-", "0"]));
            match pick(3, &["write", "write", "write", "file", "directory"]) {
                "write" => {
                    fs::create_dir_all(directory).and(fs::write(file, vec![7; step])).unwrap()
                }
                "file" => drop(fs::remove_file(file)),
                _ => drop(fs::remove_dir_all(directory)),
            }
            if step % 4 == 3 {
                let (before, expected) = (tree(to, Path::new("")), tree(from, Path::new("")));
                assert!(mirror.pass().unwrap() || before == expected, "step {step}");
                assert_eq!(tree(to, Path::new("")), expected, "step {step}");
                assert_eq!(mirror.files().unwrap().count(), expected.len());
                assert!(!mirror.pass().unwrap());
            }
        }
    }
}
