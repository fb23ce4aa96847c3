//! The files that commands have written for their user, by digest. A command may replace these:
//! any other file was made by somebody else.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::{pause, private_file};

/// Length of a line: a digest in hexadecimal digits, and the line's end.
const LINE_BYTES: usize = 65;

/// Longest list, so that a million results are known with their origins. Above that, its older half
/// is forgotten.
const LIST_BYTES_MAX: u64 = 24_576 * LINE_BYTES as u64;

/// The length at which the journal is full. Its next reader pays for all of it.
const JOURNAL_BYTES_MAX: u64 = 8_192 * LINE_BYTES as u64;

/// One of so many additions looks at the length of the journal, and waits for a backup.
const CHECK_EVERY: u64 = 32;

/// Text files with a digest on each line, the newest last. There is a list for each first byte of a
/// digest, so that a lookup reads little. New digests first go to one *journal*, so that an
/// addition writes little. A lookup distributes that to the lists, and so does an addition that
/// fills it.
pub struct MadeFiles {
    directory: PathBuf,
    /// Releases up to 0.6.0 had only this file.
    journal: PathBuf,
    /// The journal and the lock of the last result.
    open_files: RefCell<[Option<FileAtPath>; 2]>,
    /// The digests that this command has read.
    known: RefCell<HashSet<Digest>>,
    last_added: RefCell<Vec<Digest>>,
    additions: Cell<u64>,
}

type FileAtPath = (PathBuf, Arc<File>);

/// The use of a locked file, and its index in [`MadeFiles::open_files`].
#[derive(Clone, Copy)]
enum LockUse {
    Journal,
    Result,
}

/// An open file, which is locked until this is dropped.
pub(crate) struct LockedFile(Arc<File>);

impl Drop for LockedFile {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

impl MadeFiles {
    /// Creates a handle. Reads nothing yet.
    pub fn in_state(state: &Path) -> Self {
        Self {
            directory: state.join("made-files"),
            journal: state.join("made"),
            open_files: RefCell::default(),
            known: RefCell::default(),
            last_added: RefCell::default(),
            additions: Cell::new(0),
        }
    }

    /// Adds a file that is about to be written, unless the last addition had it.
    pub fn add(&self, digest: &Digest) -> io::Result<()> {
        let is_added = self.last_added.borrow().contains(digest);
        if is_added { Ok(()) } else { self.add_all(vec![*digest]) }
    }

    pub(crate) fn add_all(&self, digests: Vec<Digest>) -> io::Result<()> {
        if digests.is_empty() {
            return Ok(());
        }
        let checks = self.additions.replace(self.additions.get() + 1).is_multiple_of(CHECK_EVERY);
        if checks {
            pause::wait_for_backup();
        }
        let journal = self.lock_file(LockUse::Journal, &self.journal)?;
        let mut file = &*journal.0;
        file.write_all(lines_of(digests.iter().copied()).as_bytes())?;
        self.last_added.replace(digests);
        let is_full = checks && file.stream_position()? > JOURNAL_BYTES_MAX;
        if is_full { self.distribute(&journal) } else { Ok(()) }
    }

    /// A damaged line counts as no file, and so does a list that cannot be read.
    pub fn contains(&self, digest: &Digest) -> bool {
        let mut known = self.known.borrow_mut();
        // Another command may have added the digest since its list was read.
        if !known.contains(digest) {
            if self.empty_journal().is_err() {
                known.extend(digests_in(&self.read_journal().unwrap_or_default()));
            }
            let list = private_file::read(&self.list_of(digest), 2 * LIST_BYTES_MAX);
            known.extend(digests_in(&list.unwrap_or_default()));
        }
        known.contains(digest)
    }

    /// Waits for the lock of `key`. Keys share 256 files, so a command may hold only one.
    pub(crate) fn lock(&self, key: &Digest) -> io::Result<LockedFile> {
        self.lock_file(LockUse::Result, &self.list_of(key).with_extension("lock"))
    }

    /// Creates the list from the outputs in the proofs of an earlier release, which kept no list.
    pub fn create(&self, proved: impl Iterator<Item = Digest>) -> io::Result<()> {
        if self.journal.exists() || self.directory.exists() {
            return Ok(());
        }
        let lines = lines_of(proved);
        if !lines.is_empty() {
            private_file::replace(&self.journal, lines.as_bytes())?;
        }
        self.create_directory()
    }

    fn lock_file(&self, lock_use: LockUse, path: &Path) -> io::Result<LockedFile> {
        let kept = &mut self.open_files.borrow_mut()[lock_use as usize];
        let file = match kept {
            Some((kept_path, file)) if kept_path.as_os_str() == path.as_os_str() => file.clone(),
            _ => kept.insert((path.to_owned(), Arc::new(self.open(path)?))).1.clone(),
        };
        file.lock().map(|()| LockedFile(file))
    }

    fn read_journal(&self) -> io::Result<Vec<u8>> {
        private_file::read(&self.journal, 2 * 256 * LIST_BYTES_MAX)
    }

    fn empty_journal(&self) -> io::Result<()> {
        if self.journal.metadata()?.len() == 0 {
            return Ok(());
        }
        pause::wait_for_backup();
        self.distribute(&self.lock_file(LockUse::Journal, &self.journal)?)
    }

    /// Moves the digests of the journal to their lists.
    fn distribute(&self, journal: &LockedFile) -> io::Result<()> {
        let lines = self.read_journal()?;
        let mut lists = HashMap::<u8, Vec<Digest>>::new();
        for digest in digests_in(&lines) {
            lists.entry(digest.as_bytes()[0]).or_default().push(digest);
        }
        for digests in lists.into_values() {
            self.append(&self.list_of(&digests[0]), &lines_of(digests.into_iter()))?;
        }
        // So long a journal has all that an earlier release has made.
        if lines.len() as u64 > 2 * JOURNAL_BYTES_MAX {
            private_file::sync_file_system(&self.directory)?;
        }
        journal.0.set_len(0)
    }

    fn append(&self, list: &Path, lines: &str) -> io::Result<()> {
        let mut file = self.open(list)?;
        file.write_all(lines.as_bytes())?;
        if file.stream_position()? > LIST_BYTES_MAX {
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

fn lines_of(digests: impl Iterator<Item = Digest>) -> String {
    digests.map(|digest| format!("{digest}\n")).collect()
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
            assert_eq!(made.read_journal().unwrap(), b"");
        }
    }

    #[test]
    fn each_addition_is_found_while_other_commands_add_more() {
        let directory = tempfile::tempdir().unwrap();
        let digest =
            |command: u8, number: u16| Digest::of(format!("{command} {number}").as_bytes());
        let command = |command: u8| {
            let [adder, finder] = [(); 2].map(|()| MadeFiles::in_state(directory.path()));
            for number in 0..9_000 {
                adder.add(&digest(command, number)).unwrap();
                assert!(command == 0 || number % 499 > 0 || finder.contains(&digest(1, number)));
            }
        };
        std::thread::scope(|scope| [0, 1].map(|it| drop(scope.spawn(move || command(it)))));
        command(0);
        let made = MadeFiles::in_state(directory.path());
        let bytes_max = JOURNAL_BYTES_MAX + CHECK_EVERY * LINE_BYTES as u64;
        assert!(made.read_journal().unwrap().len() as u64 <= bytes_max);
        assert!(
            (0..9_000).all(|it| made.contains(&digest(0, it)) && made.contains(&digest(1, it)))
        );
    }
}
