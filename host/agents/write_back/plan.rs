//! `WritePlan`: the changes of one transaction. The path of a directory ends in `/`.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use super::access::FileAccess;
use crate::journal::Journal;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_view::session::{StepHead, StepOutput, is_visible_path};

#[derive(Serialize, Deserialize)]
pub struct WritePlan {
    pub purpose: PlanPurpose,
    pub changes: BTreeMap<String, PathChange>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanPurpose {
    Step(u64),
    UncommittedRestore,
    Restore { after_step: u64 },
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct PathChange {
    pub before: Option<Digest>,
    pub after: Option<Digest>,
    pub modified_unix_ms: Option<u64>,
    pub former_access: Option<FileAccess>,
    /// `None` leaves the mode to the umask.
    pub access: Option<FileAccess>,
    /// Permission bits that are cleared, because a possible source lacks them.
    pub withheld: u32,
    /// Whether the former content moves to another path, and whether the new one comes from one.
    pub is_source: bool,
    pub is_destination: bool,
    pub staged: Option<StagedName>,
}

/// The place of a new content until its rename.
#[derive(Clone, Serialize, Deserialize)]
pub struct StagedName {
    pub directory: String,
    pub id: u64,
}

/// The contents of a step's output. All others are in the journal.
#[derive(Default)]
pub struct NewContents<'a>(HashMap<Digest, &'a [u8]>);

impl WritePlan {
    pub fn of_step(number: u64, head: &StepHead, output: &StepOutput<'_>) -> Self {
        let before = head.digests();
        let change = |path: &str, after| PathChange {
            before: before.get(path).copied(),
            after,
            modified_unix_ms: output.modified_unix_ms.get(path).copied(),
            ..PathChange::default()
        };
        let mut changes = BTreeMap::new();
        for path in output.removed.iter().filter(|path| before.contains_key(*path)) {
            changes.insert(path.clone(), change(path, None));
        }
        for (path, content) in output.files.iter().filter(|(path, _)| is_visible_path(path)) {
            if !(path.ends_with('/') && before.contains_key(path)) {
                changes.insert(path.clone(), change(path, Some(Digest::of(content))));
            }
        }
        Self { purpose: PlanPurpose::Step(number), changes }
    }

    pub fn changed_files(&self) -> impl Iterator<Item = (&String, &PathChange)> {
        self.changes.iter().filter(|(path, it)| !path.ends_with('/') && it.before != it.after)
    }

    pub fn removes(&self, path: &str) -> bool {
        self.changes.get(path).is_some_and(|it| it.after.is_none())
    }

    pub fn creates(&self, path: &str) -> bool {
        self.changes.get(path).is_some_and(|it| it.before.is_none())
    }
}

impl PathChange {
    /// Returns the place of the former content in the journal, unless that is empty.
    pub fn former_copy(&self) -> Option<String> {
        self.before.filter(|it| *it != Digest::of(b"")).map(|it| Journal::place_of(&it))
    }
}

impl<'a> NewContents<'a> {
    pub fn of(output: &StepOutput<'a>) -> Self {
        Self(output.files.iter().map(|(_, content)| (Digest::of(content), *content)).collect())
    }

    pub fn bytes(&self, digest: &Digest) -> usize {
        self.0.get(digest).map_or(0, |content| content.len())
    }

    pub fn open(&self, digest: &Digest, journal: &Journal) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self.0.get(digest) {
            Some(content) => Box::new(*content),
            None if *digest == Digest::of(b"") => Box::new(io::empty()),
            None => Box::new(open_regular(&journal.copy_path(digest))?),
        })
    }
}

/// Returns the directories above a path, the nearest first, without the top one.
pub fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.trim_end_matches('/').rmatch_indices('/').map(|(at, _)| &path[..=at])
}

pub fn parent_of(path: &str) -> &str {
    parents(path).next().unwrap_or_default()
}

pub fn name_of(path: &str) -> &str {
    &path[parent_of(path).len()..]
}

/// Returns the path of a directory in the place of a file, or the reverse.
pub fn as_other_kind(path: &str) -> String {
    path.strip_suffix('/').map_or_else(|| format!("{path}/"), str::to_owned)
}
