//! The files that commands have written for their user, by digest. A command may replace these:
//! any other file was made by somebody else.

use std::collections::HashSet;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::private_file;

/// Length of a line: a digest in hexadecimal digits, and the line's end.
const LINE_BYTES: usize = 65;

/// Most files that are known. Above that, the older half is forgotten.
const FILES_MAX: usize = 2_000_000;

/// A text file with a digest on each line, the newest last.
#[derive(Clone, Debug)]
pub struct MadeFiles {
    path: PathBuf,
}

impl MadeFiles {
    /// Creates a handle. Reads nothing yet.
    pub fn in_state(state: &Path) -> Self {
        Self { path: state.join("made") }
    }

    /// Adds a file that is about to be written.
    pub fn add(&self, digest: &Digest) -> io::Result<()> {
        let options = &mut OpenOptions::new();
        let mut file = private_file::open(&self.path, options.append(true).create(true))?;
        file.write_all(format!("{digest}\n").as_bytes())?;
        if file.metadata()?.len() > (FILES_MAX * LINE_BYTES) as u64 {
            let lines = self.bytes()?;
            private_file::replace(&self.path, &lines[lines.len() / LINE_BYTES / 2 * LINE_BYTES..])?;
        }
        Ok(())
    }

    /// Returns all of them. A damaged line counts as none, and so does a file that cannot be read.
    pub fn read(&self) -> HashSet<Digest> {
        let bytes = self.bytes().unwrap_or_default();
        String::from_utf8_lossy(&bytes).lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Creates the list from the outputs in the proofs of an earlier release, which kept no list.
    pub fn create(&self, proved: impl Iterator<Item = Digest>) -> io::Result<()> {
        if self.path.exists() {
            return Ok(());
        }
        let lines: String = proved.map(|digest| format!("{digest}\n")).collect();
        match private_file::create(&self.path, lines.as_bytes()) {
            // A command beside the running node was first.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn bytes(&self) -> io::Result<Vec<u8>> {
        private_file::read(&self.path, 2 * (FILES_MAX * LINE_BYTES) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_begins_with_what_was_proved() {
        let directory = tempfile::tempdir().unwrap();
        let made = MadeFiles::in_state(directory.path());
        let [proved, written, never] = [b"a", b"b", b"c"].map(|bytes| Digest::of(bytes));
        assert!(made.read().is_empty());
        made.create([proved].into_iter()).unwrap();
        made.add(&written).unwrap();
        made.create([never].into_iter()).unwrap();
        assert_eq!(made.read(), HashSet::from([proved, written]));
    }
}
