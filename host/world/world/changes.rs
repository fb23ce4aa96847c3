//! Differences between the files at the end of a run and those at its start.

use serde::{Deserialize, Serialize};

use super::directory::{Directory, Inode};
use super::file_bytes::FileBytes;
use super::tree::{Content, FILE_BYTES_MAX, Files};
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

/// The files with which a world began, except for the assets and the times.
#[derive(Clone)]
pub struct FirstFiles {
    pub(crate) files: Files,
    /// The directories whose changes count, with their paths.
    pub(crate) tops: Vec<(Inode, String)>,
    /// Whether the root tree has `/` itself.
    pub(crate) has_top: bool,
    /// The scratch `/tmp` of a process.
    pub(crate) scratch: Option<Inode>,
}

/// An entry of one tree or of both.
struct EntryPair<'a> {
    /// Length of its directory's path.
    above: usize,
    name: &'a [u8],
    old: Option<Inode>,
    new: Option<Inode>,
}

impl World {
    /// Passes each path that differs from `first` to `each`, with its bytes or a link's target, and
    /// before the paths below it. An output tree is new as a whole. `taken` is the output if the
    /// run has delivered one; the file that it came from is omitted.
    pub fn changes<'a>(
        &'a self,
        first: &FirstFiles,
        taken: Option<&'a [u8]>,
        each: impl FnMut(&str, FileChange, &'a [u8]),
    ) -> Result<(), TooManyChanges> {
        self.changes_below(&first.tops, &first.files, taken, each)
    }

    pub(super) fn changes_below<'a>(
        &'a self,
        tops: &[(Inode, String)],
        start: &Files,
        taken: Option<&'a [u8]>,
        mut each: impl FnMut(&str, FileChange, &'a [u8]),
    ) -> Result<(), TooManyChanges> {
        let source = &self.start.settings.output;
        let output_path = output_path(source);
        let taken = match source {
            OutputSource::File(name) => self.files.find_output(name).zip(taken),
            OutputSource::Stdout | OutputSource::Tree | OutputSource::Changes => None,
        };
        let mut waiting = Vec::new();
        let mut tops = tops.iter();
        let mut path = String::new();
        let mut bytes_left = CHANGED_BYTES_MAX;
        let mut path_bytes_left = CHANGED_PATH_BYTES_MAX;
        loop {
            let Some(entry) = waiting.pop() else {
                let Some((top, top_path)) = tops.next() else { return Ok(()) };
                path.clone_from(top_path);
                let [old, new] = [start, &self.files].map(|it| it.remaining_directory(*top));
                add_entries(old, new, path.len(), &mut waiting);
                continue;
            };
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
            // A file that was written again with the same bytes needs a new time, for `make`.
            let is_rewritten = *source == OutputSource::Changes && change == FileChange::Written;
            if is_rewritten || old.is_none() || state_of(old) != (change, bytes) {
                path_bytes_left =
                    path_bytes_left.checked_sub(path.len() as u64).ok_or(TooManyChanges)?;
                each(&path, change, bytes);
            }
        }
    }
}

fn add_entries<'a>(
    old: Option<&'a Directory>,
    new: Option<&'a Directory>,
    above: usize,
    to: &mut Vec<EntryPair<'a>>,
) {
    for (_, entry) in new.into_iter().flat_map(|new| new.list(0)) {
        let old = old.and_then(|old| old.find_listed(&entry.name));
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

/// Returns whether both are the same file of the root tree, without reading it.
fn is_untouched(old: Option<&Content>, new: Option<&Content>) -> bool {
    match (old, new) {
        (
            Some(Content::File(FileBytes::Packed(_, old))),
            Some(Content::File(FileBytes::Packed(_, new))),
        ) => old == new,
        (
            Some(Content::File(FileBytes::Given(old))),
            Some(Content::File(FileBytes::Given(new))),
        ) => old.first_inode == new.first_inode,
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
        Some(Content::Output | Content::Log | Content::Pipe(_) | Content::Stdin) => {
            (FileChange::Link, b"")
        }
    }
}
