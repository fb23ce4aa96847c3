//! `WritePlan`: the changes of one transaction. The path of a directory ends in `/`.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use super::access::FileAccess;
use super::entry::FileIdentity;
use crate::target::TargetDirectory;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct WritePlan {
    pub changes: BTreeMap<String, PathChange>,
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
    /// The path from which the guest is known to have moved the file.
    #[serde(skip)]
    pub source: Option<String>,
    pub staged: Option<StagedName>,
    /// The file that has had the content `before`.
    #[serde(default)]
    pub examined: Option<FileIdentity>,
    /// Whether a program reads that file, and may expect it to grow.
    #[serde(skip)]
    pub is_followed: bool,
}

/// The place of a slot.
#[derive(Clone, Serialize, Deserialize)]
pub struct StagedName {
    pub directory: String,
    pub id: u64,
}

/// The contents that are in memory. All others are among the copies of the target.
#[derive(Default)]
pub struct NewContents<'a>(HashMap<Digest, &'a [u8]>);

impl WritePlan {
    pub fn changed_files(&self) -> impl Iterator<Item = (&String, &PathChange)> {
        self.changes.iter().filter(|(path, it)| !path.ends_with('/') && it.before != it.after)
    }

    pub fn removes(&self, path: &str) -> bool {
        self.changes.get(path).is_some_and(|it| it.after.is_none())
    }

    pub fn creates(&self, path: &str) -> bool {
        self.changes.get(path).is_some_and(|it| it.before.is_none())
    }

    /// Returns whether this plan leaves the same files as another, and makes its directories.
    pub(crate) fn has_effect_of(&self, other: &Self) -> bool {
        let files = |plan: &Self| {
            Vec::from_iter(plan.changed_files().map(|(path, it)| (path.clone(), it.after)))
        };
        let mut created = other.changes.keys().filter(|path| other.creates(path));
        files(self) == files(other) && created.all(|path| self.creates(path))
    }

    /// Returns whether a removed path must go before the new ones can be made.
    pub(crate) fn makes_room(&self, path: &str) -> bool {
        self.creates(&as_other_kind(path)) || self.replaced_directory_above(path).is_some()
    }

    /// Returns the directory above a path whose name a new file takes.
    pub(crate) fn replaced_directory_above<'a>(&self, path: &'a str) -> Option<&'a str> {
        let mut removed = parents(path).take_while(|it| self.removes(it));
        removed.find(|it| self.creates(it.trim_end_matches('/')))
    }
}

impl<'a> FromIterator<&'a [u8]> for NewContents<'a> {
    fn from_iter<T: IntoIterator<Item = &'a [u8]>>(contents: T) -> Self {
        Self(contents.into_iter().map(|content| (Digest::of(content), content)).collect())
    }
}

impl<'a> NewContents<'a> {
    pub fn bytes(&self, digest: &Digest) -> usize {
        self.0.get(digest).map_or(0, |content| content.len())
    }

    pub(crate) fn open(
        &self,
        digest: &Digest,
        target: &TargetDirectory,
    ) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self.0.get(digest) {
            Some(content) => Box::new(*content),
            None if *digest == Digest::of(b"") => Box::new(io::empty()),
            None => Box::new(open_regular(&target.copy_path(digest)?)?),
        })
    }
}

/// Returns the directories above a path, the nearest first, without the top one.
pub fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.trim_end_matches('/').rmatch_indices('/').map(|(at, _)| &path[..=at])
}

pub(crate) fn parent_of(path: &str) -> &str {
    parents(path).next().unwrap_or_default()
}

pub(crate) fn name_of(path: &str) -> &str {
    &path[parent_of(path).len()..]
}

/// Returns the path of a directory in the place of a file, or the reverse.
pub fn as_other_kind(path: &str) -> String {
    path.strip_suffix('/').map_or_else(|| format!("{path}/"), str::to_owned)
}
