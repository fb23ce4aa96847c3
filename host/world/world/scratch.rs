//! The scratch `/tmp` of a process, whose files are not in the output.

use std::collections::{HashMap, HashSet};

use super::World;
use super::builder::names;
use super::changes::{FileChange, FirstFiles};
use super::tree::Content;
use crate::digest::Digest;

/// Files of the root tree whose content may be only in the scratch directory.
#[derive(Clone, Debug)]
pub struct ScratchLoss {
    pub paths: Vec<String>,
    /// A file of the scratch directory that may have the content of the first.
    pub copy: String,
}

impl World {
    /// Returns the names that the guest has left in its scratch directory, each with a zero byte,
    /// if it can mistake that for a part of its top directory.
    pub(crate) fn new_in_scratch(&self, first: &FirstFiles) -> Vec<u8> {
        let Some(scratch) = first.scratch.filter(|_| first.has_top) else { return Vec::new() };
        let [old, new] = [&first.files, &self.files].map(|it| it.remaining_directory(scratch));
        let names = new.into_iter().flat_map(|new| new.list(0)).map(|(_, entry)| &entry.name[..]);
        let names = names.filter(|name| old.is_none_or(|old| old.find(name).is_none()));
        names.flat_map(|name| [name, b"\0"]).flatten().copied().collect()
    }

    /// Finds each former content that no written file has, and that a scratch file has. For a
    /// removed or emptied file, any scratch file counts, because that may be an archive.
    pub(crate) fn scratch_loss(&self, first: &FirstFiles) -> Option<ScratchLoss> {
        let dropped = self.scratch_files(first);
        let any = dropped.values().min()?;
        let (mut kept, mut displaced) = (HashSet::new(), Vec::new());
        let listed = self.changes(first, None, |path, _, bytes| {
            kept.insert(Digest::of(bytes));
            let former = first.files.find(&names(path.as_bytes()));
            if let Some(Content::File(former)) = former.map(|it| &first.files.node(it).content)
                && !former.is_empty()
            {
                let former = Digest::of(former);
                let copy = dropped.get(&former).or(bytes.is_empty().then_some(any));
                displaced.extend(copy.map(|copy| (path.to_owned(), copy, former)));
            }
        });
        // A run with too many changes has none.
        listed.ok()?;
        displaced.retain(|(_, _, former)| !kept.contains(former));
        displaced.sort();
        let copy = displaced.first()?.1.clone();
        Some(ScratchLoss { paths: displaced.into_iter().map(|(path, ..)| path).collect(), copy })
    }

    /// Returns a path for each content in the scratch directory.
    fn scratch_files(&self, first: &FirstFiles) -> HashMap<Digest, String> {
        let top = Vec::from_iter(first.scratch.map(|scratch| (scratch, "/tmp".to_owned())));
        let given = first.tops.iter().map(|(_, path)| format!("{path}/"));
        let given = Vec::from_iter(given.filter(|path| path.starts_with("/tmp/")));
        let mut files = HashMap::new();
        // Too many files must not change the outcome, so the first ones stand for all.
        let _ = self.changes_below(&top, &first.files, None, |path, change, bytes| {
            let is_given = given.iter().any(|given| path.starts_with(given));
            if change == FileChange::Written && !bytes.is_empty() && !is_given {
                files.insert(Digest::of(bytes), path.to_owned());
            }
        });
        files
    }
}
