//! The files that commands have written for their user, by digest. A command may replace these:
//! any other file was made by somebody else.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::storage::if_exists;
use compute_base::{pause, private_file};

/// Length of a line: a digest in hexadecimal digits, and the line's end.
const LINE_BYTES: usize = 65;

/// Longest list, so that a million results are known with their origins. Above that, its older half
/// is forgotten.
const LIST_BYTES_MAX: u64 = 24_576 * LINE_BYTES as u64;

/// Text files with a digest on each line, the newest last. There is a list for each first byte of a
/// digest, so that a lookup reads little.
#[derive(Clone, Debug)]
pub struct MadeFiles {
    directory: PathBuf,
    /// The one list of releases up to 0.6.0, until the first lookup.
    former: PathBuf,
    /// The digests that this command has read.
    known: RefCell<HashSet<Digest>>,
}

impl MadeFiles {
    /// Creates a handle. Reads nothing yet.
    pub fn in_state(state: &Path) -> Self {
        let directory = state.join("made-files");
        Self { directory, former: state.join("made"), known: RefCell::default() }
    }

    /// Adds a file that is about to be written.
    pub fn add(&self, digest: &Digest) -> io::Result<()> {
        self.append(&self.list_of(digest), &format!("{digest}\n"))
    }

    /// A damaged line counts as no file, and so does a list that cannot be read.
    pub fn contains(&self, digest: &Digest) -> bool {
        let mut known = self.known.borrow_mut();
        // Another command may have added the digest since its list was read.
        if !known.contains(digest) {
            // After a failure, the next lookup tries again.
            let _ = self.split_former();
            let list = private_file::read(&self.list_of(digest), 2 * LIST_BYTES_MAX);
            known.extend(digests_in(&list.unwrap_or_default()));
        }
        known.contains(digest)
    }

    /// Waits for the lock of `key`, which lasts until the file is closed. The lists serve as locks,
    /// so a command may hold only one.
    pub(crate) fn lock(&self, key: &Digest) -> io::Result<File> {
        let file = self.open(&self.list_of(key))?;
        file.lock()?;
        Ok(file)
    }

    /// Creates the list from the outputs in the proofs of an earlier release, which kept no list.
    pub fn create(&self, proved: impl Iterator<Item = Digest>) -> io::Result<()> {
        if self.former.exists() || self.directory.exists() {
            return Ok(());
        }
        let lines: String = proved.map(|digest| format!("{digest}\n")).collect();
        if !lines.is_empty() {
            private_file::replace(&self.former, lines.as_bytes())?;
        }
        self.create_directory()
    }

    fn split_former(&self) -> io::Result<()> {
        let former = private_file::read(&self.former, 2 * 256 * LIST_BYTES_MAX);
        let Some(former) = if_exists(former)? else { return Ok(()) };
        let mut lists = HashMap::<PathBuf, String>::new();
        for digest in digests_in(&former) {
            *lists.entry(self.list_of(&digest)).or_default() += &format!("{digest}\n");
        }
        self.create_directory()?;
        lists.iter().try_for_each(|(list, lines)| self.append(list, lines))?;
        private_file::sync_file_system(&self.directory)?;
        fs::remove_file(&self.former)
    }

    fn append(&self, list: &Path, lines: &str) -> io::Result<()> {
        pause::wait_for_backup();
        let mut file = self.open(list)?;
        file.write_all(lines.as_bytes())?;
        if file.metadata()?.len() > LIST_BYTES_MAX {
            let lines = private_file::read(list, u32::MAX.into())?;
            private_file::replace(list, &lines[lines.len() / LINE_BYTES / 2 * LINE_BYTES..])?;
        }
        Ok(())
    }

    fn open(&self, list: &Path) -> io::Result<File> {
        let open = || private_file::open(list, OpenOptions::new().append(true).create(true));
        open().or_else(|_| self.create_directory().and_then(|()| open()))
    }

    /// Fails without a state directory, because a command that only writes a file creates no node.
    fn create_directory(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn list_of(&self, digest: &Digest) -> PathBuf {
        self.directory.join(format!("{:02x}", digest.as_bytes()[0]))
    }
}

fn digests_in(list: &[u8]) -> impl Iterator<Item = Digest> {
    list.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_begins_with_what_was_proved() {
        let directory = tempfile::tempdir().unwrap();
        let made = MadeFiles::in_state(directory.path());
        let digests @ [proved, written, never] = [b"a", b"b", b"c"].map(|bytes| Digest::of(bytes));
        assert!(!made.contains(&written));
        made.create([proved].into_iter()).unwrap();
        MadeFiles::in_state(directory.path()).add(&written).unwrap();
        for made in [made, MadeFiles::in_state(directory.path())] {
            made.create([never].into_iter()).unwrap();
            assert_eq!(digests.map(|digest| made.contains(&digest)), [true, true, false]);
            assert!(!made.former.exists());
        }
    }
}
