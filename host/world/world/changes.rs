//! Differences between the files at the end of a run and those at its start.

use serde::{Deserialize, Serialize};

use super::directory::{Directory, Inode};
use super::file_bytes::FileBytes;
use super::tree::{Content, FILE_BYTES_MAX, Files, ROOT};
use super::{OutputSource, World, output_path};

/// Maximum bytes of all changed files. Each hard link counts, and so does a moved file.
const CHANGED_BYTES_MAX: u64 = 2 * FILE_BYTES_MAX;
/// Maximum bytes of their paths, each of which repeats all directories above it.
const CHANGED_PATH_BYTES_MAX: u64 = 32 << 20;

/// The state of a changed path at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileChange {
    Written,
    Link,
    /// A new directory that is empty.
    Directory,
    Removed,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the files that the guest changed have more than {CHANGED_BYTES_MAX} bytes, or their paths \
    more than {CHANGED_PATH_BYTES_MAX}; each hard link counts, so write fewer files and links"
)]
pub struct TooManyChanges;

/// An entry of one tree or of both.
struct EntryPair<'a> {
    /// Length of its directory's path.
    above: usize,
    name: &'a [u8],
    old: Option<Inode>,
    new: Option<Inode>,
}

impl World {
    /// Passes each path that differs from `start` to `each`, with its bytes or a link's target. An
    /// output tree is new as a whole. `taken` is the output if the run has delivered one; the file
    /// that it came from is omitted.
    pub fn changes(
        &self,
        start: &Files,
        taken: Option<&[u8]>,
        mut each: impl FnMut(&str, FileChange, &[u8]),
    ) -> Result<(), TooManyChanges> {
        let source = &self.start.settings.output;
        let output_path = output_path(source);
        let taken = match source {
            OutputSource::File(name) => self.files.find_output(name).zip(taken),
            OutputSource::Stdout | OutputSource::Tree => None,
        };
        let mut waiting = Vec::new();
        add_entries(start.directory(ROOT).ok(), self.files.directory(ROOT).ok(), 0, &mut waiting);
        let mut path = String::new();
        let mut bytes_left = CHANGED_BYTES_MAX;
        let mut path_bytes_left = CHANGED_PATH_BYTES_MAX;
        while let Some(entry) = waiting.pop() {
            path.truncate(entry.above);
            path.push('/');
            path.push_str(&String::from_utf8_lossy(entry.name));
            let mut old = entry.old.map(|inode| &start.node(inode).content);
            let new = entry.new.map(|inode| &self.files.node(inode).content);
            add_entries(writable(old), writable(new), path.len(), &mut waiting);
            if *source == OutputSource::Tree && path.starts_with("/out/") {
                old = None;
            }
            let (change, mut bytes) = state_of(new);
            if let (FileChange::Written, Some((inode, output))) = (change, taken)
                && entry.new == Some(inode)
            {
                if output_path.as_ref() == Some(&path) {
                    continue;
                }
                // Another name of the file whose bytes have moved to the output.
                bytes = output;
            }
            if is_untouched(old, new) || writable(new).is_some_and(|it| !it.is_empty()) {
                continue;
            }
            bytes_left = bytes_left.checked_sub(bytes.len() as u64).ok_or(TooManyChanges)?;
            if old.is_none() || state_of(old) != (change, bytes) {
                path_bytes_left =
                    path_bytes_left.checked_sub(path.len() as u64).ok_or(TooManyChanges)?;
                each(&path, change, bytes);
            }
        }
        Ok(())
    }
}

fn add_entries<'a>(
    old: Option<&'a Directory>,
    new: Option<&'a Directory>,
    above: usize,
    to: &mut Vec<EntryPair<'a>>,
) {
    for (_, entry) in new.into_iter().flat_map(|new| new.list(0)) {
        let old = old.and_then(|old| old.find(&entry.name));
        to.push(EntryPair { above, name: &entry.name, old, new: Some(entry.inode) });
    }
    for (_, entry) in old.into_iter().flat_map(|old| old.list(0)) {
        if new.is_none_or(|new| new.find(&entry.name).is_none()) {
            to.push(EntryPair { above, name: &entry.name, old: Some(entry.inode), new: None });
        }
    }
}

fn writable(content: Option<&Content>) -> Option<&Directory> {
    match content {
        Some(Content::Directory(directory)) if !directory.is_read_only => Some(directory),
        _ => None,
    }
}

/// Returns whether both are the same part of the root tree's archive, without reading it.
fn is_untouched(old: Option<&Content>, new: Option<&Content>) -> bool {
    match (old, new) {
        (
            Some(Content::File(FileBytes::Packed(_, old))),
            Some(Content::File(FileBytes::Packed(_, new))),
        ) => old == new,
        _ => false,
    }
}

fn state_of(content: Option<&Content>) -> (FileChange, &[u8]) {
    match content {
        None => (FileChange::Removed, b""),
        Some(Content::Directory(_)) => (FileChange::Directory, b""),
        Some(Content::File(bytes)) => (FileChange::Written, bytes),
        Some(Content::Link(target)) => (FileChange::Link, target),
        // A special file under a new name counts as a link to its usual place.
        Some(Content::Null) => (FileChange::Link, b"/dev/null"),
        Some(Content::Random) => (FileChange::Link, b"/dev/urandom"),
        Some(Content::Input) => (FileChange::Link, b"/in"),
        Some(Content::Asset(_)) => (FileChange::Link, b"/assets"),
        Some(Content::Output | Content::Log) => (FileChange::Link, b""),
    }
}
