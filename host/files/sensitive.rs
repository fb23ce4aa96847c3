//! `SensitiveFiles`: the files of a tree that leave the machine only with their owner's consent.
//!
//! A user names a directory, and not each file in it. A file that git ignores, that lies in `.git`,
//! or that other users cannot read, is one that the user does not share otherwise.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use compute_base::text::short_list;
use compute_sandbox::{ArchiveContent, ArchiveError, read_archive};
use serde::{Deserialize, Serialize};

use crate::git::{GitIgnores, from_top, is_git, is_ignored_by, parse_rules};
use crate::listing::{TreeOrigin, WalkedKind};
use crate::privacy::{READ_BY_ALL, is_private};

/// Most names in a short list. The rest is counted.
pub const LISTED_MAX: usize = 30;

/// Most files of an ignored or private directory that are named one by one.
const UNCOLLAPSED_MAX: usize = 5;

/// Each file has the path that makes it sensitive: its own, or that of a directory above it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SensitiveFiles {
    /// Git never tracks the files in `.git`, so they are among these.
    pub ignored: BTreeMap<String, String>,
    pub private: BTreeMap<String, String>,
}

impl SensitiveFiles {
    /// Examines paths below the canonical `top`, whose own mode does not count.
    pub fn among<'a>(top: &Path, paths: impl Iterator<Item = &'a String>) -> Self {
        let mut git = GitIgnores::default();
        let top_is_in_git = top.iter().any(is_git);
        let mut modes = HashMap::new();
        let mut found = Self::default();
        for path in paths.filter(|path| !path.ends_with('/')) {
            let is_ignored =
                |it: &str| top_is_in_git || is_git_directory(it) || git.ignores(top, it);
            let is_private = |it| *modes.entry(it).or_insert_with(|| is_private(&top.join(it)));
            found.examine(path, is_ignored, is_private);
        }
        found
    }

    /// Examines the tree in `archive`. The paths are those by which its user knows the files.
    pub fn of_tree(archive: &[u8], origins: &[TreeOrigin]) -> anyhow::Result<Self> {
        let mut found = Self::default();
        for origin in origins {
            found.add(match origin {
                TreeOrigin::Directory { top, entries } => {
                    let files = entries.iter().filter(|it| it.kind != WalkedKind::Directory);
                    let paths =
                        Vec::from_iter(files.map(|it| it.path.to_string_lossy().into_owned()));
                    Self::among(&top.canonicalize()?, paths.iter()).below(top)
                }
                TreeOrigin::Archive(path) => Self::in_archive(archive).below(path),
            });
        }
        Ok(found)
    }

    /// Examines an archive by its own modes and `.gitignore` files.
    pub fn in_archive(archive: &[u8]) -> Self {
        let mut modes = BTreeMap::new();
        let mut rules = BTreeMap::new();
        // No guest gets a file of a damaged archive, and its run says why.
        let _ = read_archive::<ArchiveError>(archive, |entry| {
            if let ArchiveContent::File(part) = entry.content {
                let path = String::from_utf8_lossy(&entry.path);
                let path = path.trim_start_matches("./").trim_start_matches('/');
                if let Some(directory) = Path::new(path).parent()
                    && Path::new(path).ends_with(".gitignore")
                {
                    let (directory, text) = (Path::new("/").join(directory), &archive[part]);
                    let parsed = parse_rules(&directory, &String::from_utf8_lossy(text));
                    rules.extend(parsed.map(|parsed| (directory, parsed)));
                }
                modes.insert(path.to_owned(), entry.mode);
            }
            Ok(())
        });
        let top = Path::new("/");
        let is_ignored = |path: &str| {
            let whole = top.join(path);
            let above = Vec::from_iter(whole.ancestors().skip(1).filter_map(|it| rules.get(it)));
            is_git_directory(path) || is_ignored_by(above.into_iter().rev(), top, path)
        };
        let is_private = |path| modes.get(path).is_some_and(|it| it & READ_BY_ALL != READ_BY_ALL);
        let mut found = Self::default();
        for path in modes.keys() {
            found.examine(path, is_ignored, is_private);
        }
        found
    }

    /// Adds a file if it, or a directory above it, is ignored or private.
    fn examine<'a>(
        &mut self,
        path: &'a str,
        mut is_ignored: impl FnMut(&'a str) -> bool,
        mut is_private: impl FnMut(&'a str) -> bool,
    ) {
        let entry = |cause: &str| (path.to_owned(), cause.to_owned());
        self.ignored.extend(from_top(path).find(|it| is_ignored(it)).map(entry));
        self.private.extend(from_top(path).find(|it| is_private(it)).map(entry));
    }

    /// Puts the path of their directory or archive before all paths.
    fn below(self, top: &Path) -> Self {
        let top: PathBuf = top.iter().filter(|name| *name != ".").collect();
        let whole = |path: String| top.join(path).to_string_lossy().into_owned();
        let [ignored, private] = [self.ignored, self.private].map(|files| {
            files.into_iter().map(|(path, cause)| (whole(path), whole(cause))).collect()
        });
        Self { ignored, private }
    }

    #[must_use]
    pub fn filter(mut self, keeps: impl Fn(&String) -> bool) -> Self {
        self.ignored.retain(|path, _| keeps(path));
        self.private.retain(|path, _| keeps(path));
        self
    }

    /// Adds files, and returns whether one is new.
    pub fn add(&mut self, other: Self) -> bool {
        let count = self.ignored.len() + self.private.len();
        self.ignored.extend(other.ignored);
        self.private.extend(other.private);
        self.ignored.len() + self.private.len() > count
    }

    pub fn is_empty(&self) -> bool {
        self.ignored.is_empty() && self.private.is_empty()
    }

    /// Refuses to give any of the files to `recipient`, such as "the pack". `remedy` says how to
    /// leave them out.
    pub fn refuse(&self, recipient: &str, remedy: &str) -> anyhow::Result<()> {
        // Each kind is listed apart, because all files are private under umask 077.
        let kinds = [("files that git ignores", &self.ignored), ("private files", &self.private)];
        let kinds = kinds.into_iter().filter(|(_, files)| !files.is_empty());
        let lists = kinds.map(|(kind, files)| format!("{kind} ({})", name_list(files)));
        anyhow::ensure!(
            self.is_empty(),
            "{recipient} would get {}; {remedy}, or add --with-sensitive if none is secret",
            Vec::from_iter(lists).join(" and ")
        );
        Ok(())
    }
}

/// Returns whether a path of [`from_top`] is a directory `.git`.
fn is_git_directory(path: &str) -> bool {
    path.ends_with('/') && Path::new(path).file_name().is_some_and(is_git)
}

/// Names files, or the directory that causes many of them. Rare extensions come first, so that a
/// hundred logs do not displace one key.
pub fn name_list(causes: &BTreeMap<String, String>) -> String {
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
    for name in names.into_iter().take(LISTED_MAX) {
        let count = below.get(name).copied().unwrap_or(1);
        rest = rest.saturating_sub(count);
        shown.push(match count {
            1 => format!("`{name}`"),
            _ => format!("{count} files in `{name}`"),
        });
    }
    short_list(&shown, shown.len() + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_list_counts_all_and_prefers_rare_names() {
        let logs = (10..50).map(|number| format!("{number}.log")).chain(["z.pem".into()]);
        let data = (0..9).map(|number| (format!("data/{number}"), "data/".into()));
        let list = name_list(&logs.map(|it| (it.clone(), it)).chain(data).collect());
        assert!(list.starts_with("`z.pem`, 9 files in `data/`, `10.log`"), "{list}");
        assert!(list.ends_with("`37.log` and 12 more"), "{list}");
    }
}
