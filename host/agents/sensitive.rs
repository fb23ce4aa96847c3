//! `SensitiveFiles`: the files of a session that git ignores, or that other users cannot read.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::file_rules::{FileRules, from_top};
use crate::git::GitIgnores;
use crate::journal::{Journal, write_file};
use crate::listing::Lister;
use compute_base::digest::Digest;
use compute_base::private_file::{open_regular, read_shared};
use compute_base::storage::digest_of;
use compute_base::text::short_list;
use compute_files::privacy::is_private;

/// Most names in a short list. The rest is counted.
pub const LISTED_MAX: usize = 30;

/// Most files of an ignored or private directory that are named one by one.
const UNCOLLAPSED_MAX: usize = 5;

/// Longest record: the names of many times the files of one step.
const RECORD_BYTES_MAX: u64 = 64 << 20;

/// Each file has the path that makes it sensitive: its own, or that of a directory above it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SensitiveFiles {
    pub ignored: BTreeMap<String, String>,
    pub private: BTreeMap<String, String>,
}

impl SensitiveFiles {
    /// Examines paths below the canonical `top`, whose own mode does not count.
    pub(crate) fn among<'a>(top: &Path, paths: impl Iterator<Item = &'a String>) -> Self {
        let mut git = GitIgnores::default();
        let is_private = |path: &&str| is_private(&top.join(path));
        let mut found = Self::default();
        for path in paths.filter(|path| !path.ends_with('/')) {
            let entry = |cause: &str| (path.clone(), cause.to_owned());
            found.ignored.extend(from_top(path).find(|it| git.ignores(top, it)).map(entry));
            found.private.extend(from_top(path).find(is_private).map(entry));
        }
        found
    }

    /// Examines all that any step has read or written, also under another name.
    pub fn of_session(directory: &Path) -> anyhow::Result<Self> {
        let top = directory.canonicalize()?;
        let Some(journal) = Journal::of(&top) else { return Ok(Self::default()) };
        let files = files_of_steps(&journal)?;
        let paths: BTreeSet<_> = files.iter().map(|(path, _)| path).collect();
        let mut found = Self::among(&top, paths.iter().copied());
        found.add(Self::recorded(&top).filter(|path| paths.contains(path)));

        let digests: HashSet<_> = files.iter().map(|(_, digest)| *digest).collect();
        let has_copy = |path: &String| {
            let file = open_regular(&top.join(path)).ok();
            let digest = file.and_then(|mut file| digest_of(&mut file).ok());
            digest.is_some_and(|it| it != Digest::of(b"") && digests.contains(&it))
        };
        let lister = Lister { top: &top, is_of_node: &|_| false, rules: &FileRules::default() };
        let present = lister.list()?.entries;
        let others = present.keys().filter(|path| !paths.contains(path));
        found.add(Self::among(&top, others).filter(has_copy));
        Ok(found)
    }

    fn filter(mut self, keeps: impl Fn(&String) -> bool) -> Self {
        self.ignored.retain(|path, _| keeps(path));
        self.private.retain(|path, _| keeps(path));
        self
    }

    /// Adds files, and returns the new ones.
    pub(crate) fn add(&mut self, mut other: Self) -> Self {
        other.ignored.retain(|path, _| !self.ignored.contains_key(path));
        other.private.retain(|path, _| !self.private.contains_key(path));
        self.ignored.extend(other.ignored.clone());
        self.private.extend(other.private.clone());
        other
    }

    pub fn is_empty(&self) -> bool {
        self.ignored.is_empty() && self.private.is_empty()
    }

    /// The record is no part of the chain, and a session need not have one.
    fn recorded(top: &Path) -> Self {
        let bytes = read_shared(&record_path(top), RECORD_BYTES_MAX).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Records the names in the journal, because a removed file has no mode to examine.
    pub(crate) fn record(&self, top: &Path) -> anyhow::Result<()> {
        let mut all = Self::recorded(top);
        if !all.add(self.clone()).is_empty() {
            write_file(&record_path(top), &serde_json::to_vec(&all)?)?;
        }
        Ok(())
    }

    /// Lists each kind apart, because all files are private under umask 077.
    pub fn describe(&self, names_max: usize) -> String {
        let kinds = [("files that git ignores", &self.ignored), ("private files", &self.private)];
        let kinds = kinds.into_iter().filter(|(_, files)| !files.is_empty());
        let lists = kinds.map(|(kind, files)| format!("{kind} ({})", name_list(files, names_max)));
        lists.collect::<Vec<_>>().join(" and ")
    }
}

fn record_path(top: &Path) -> PathBuf {
    top.join(Journal::DIRECTORY).join("sensitive")
}

/// Returns the path and the digest of each file before and after each step.
pub fn files_of_steps(journal: &Journal) -> anyhow::Result<HashSet<(String, Digest)>> {
    let mut all = HashSet::new();
    for number in 1..=journal.steps()? {
        let step = journal.step(number)?;
        all.extend(step.head.digests());
        let written = step.output().into_iter().flat_map(|it| [it.files, it.strays].concat());
        all.extend(written.map(|(path, content)| (path, Digest::of(content))));
    }
    all.retain(|(path, _)| !path.ends_with('/'));
    Ok(all)
}

/// Names files, and counts those of a full directory.
pub fn describe_files<'a>(paths: impl Iterator<Item = &'a String>) -> String {
    let with_group = |path: &String| {
        (path.clone(), path.rfind('/').map_or(&**path, |end| &path[..=end]).to_owned())
    };
    let groups: BTreeMap<_, _> = paths.map(with_group).collect();
    if groups.is_empty() { "no files".into() } else { name_list(&groups, LISTED_MAX) }
}

/// Names files, or the directory that causes many of them. Rare extensions come first, so that a
/// hundred logs do not displace one key.
pub fn name_list(causes: &BTreeMap<String, String>, names_max: usize) -> String {
    let mut below = HashMap::<_, usize>::new();
    let mut alike = HashMap::<_, usize>::new();
    for cause in causes.values() {
        *below.entry(cause).or_default() += 1;
    }
    let is_collapsed = |cause: &String| below[cause] > UNCOLLAPSED_MAX;
    let names: BTreeSet<_> =
        causes.iter().map(|(path, cause)| if is_collapsed(cause) { cause } else { path }).collect();
    for &name in &names {
        *alike.entry(Path::new(name).extension()).or_default() += 1;
    }
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|&name| (alike[&Path::new(name).extension()], name.matches('/').count()));
    let mut rest = causes.len();
    let mut shown = Vec::new();
    for name in names.into_iter().take(names_max) {
        let count = below.get(name).copied().unwrap_or(1);
        rest = rest.saturating_sub(count);
        shown.push(match count {
            1 => format!("`{name}`"),
            _ => format!("{count} files in `{name}`"),
        });
    }
    short_list(&shown, shown.len() + rest)
}
