//! `FileListing`: the files of a directory that a step gets.
//!
//! If not all fit, those that `.gitignore` names yield first, then the deepest and the largest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;

use ignore::gitignore::Gitignore;

use crate::file_rules::FileRules;
use compute_base::text::short_list;
use compute_base::time::unix_ms;
use compute_files::git::{from_top, is_ignored_by};
use compute_view::session::{FILES_BYTES_MAX, FILES_MAX};
use compute_write_back::GuestView;

/// Most entries of an ignored directory that a step still gets, such as `data/`.
const IGNORED_ENTRIES_MAX: usize = 1_000;

/// Most paths that a note names.
const NAMED_MAX: usize = 10;

/// Paths are relative, and that of a directory ends in `/`.
#[derive(Default)]
pub struct FileListing {
    pub entries: BTreeMap<String, ListedEntry>,
    /// The reason for each path that no step can get.
    pub unusable: BTreeMap<String, String>,
    /// The paths for which there is no room.
    pub surplus: BTreeSet<String>,
    pub rules: FileRules,
}

#[derive(Clone, Copy)]
pub struct ListedEntry {
    pub bytes: u64,
    pub modified_unix_ms: u64,
}

pub struct Lister<'a> {
    pub top: &'a Path,
    pub is_of_node: &'a dyn Fn(&Path) -> bool,
    pub rules: &'a FileRules,
}

type NamedEntry = (String, ListedEntry);

impl Lister<'_> {
    /// Lists the visible files and directories, without following a link.
    pub fn list(&self) -> io::Result<FileListing> {
        Ok(FileListing { rules: self.rules.clone(), ..self.list_within_limits()? })
    }

    fn list_within_limits(&self) -> io::Result<FileListing> {
        let mut listing = self.walk("", FILES_MAX, None)?;
        if listing.surplus.is_empty() && listing.bytes() <= FILES_BYTES_MAX {
            return Ok(listing);
        }
        let mut ignored = Vec::new();
        listing = self.walk("", FILES_MAX, Some(&mut ignored))?;
        listing.drop_largest();
        ignored.sort_by_key(|(_, entry)| entry.bytes);
        let mut bytes = listing.bytes();
        for (path, entry) in ignored {
            let mut below = match path.ends_with('/') {
                true => self.walk(&path, IGNORED_ENTRIES_MAX, None)?,
                false => FileListing::default(),
            };
            if !below.unusable.contains_key(&path) {
                below.entries.insert(path.clone(), entry);
            }
            let fits = listing.entries.len() + below.entries.len() <= FILES_MAX
                && bytes.saturating_add(below.bytes()) <= FILES_BYTES_MAX;
            if fits && below.surplus.is_empty() {
                bytes += below.bytes();
                listing.entries.extend(below.entries);
                listing.unusable.extend(below.unusable);
            } else {
                listing.surplus.insert(path);
            }
        }
        Ok(listing)
    }

    /// Lists breadth first, so a directory that has no room is left out whole; only the top one is
    /// cut. With `ignored`, that gets the entries that a `.gitignore` names.
    fn walk(
        &self,
        start: &str,
        entries_max: usize,
        mut ignored: Option<&mut Vec<NamedEntry>>,
    ) -> io::Result<FileListing> {
        let mut listing = FileListing::default();
        let mut waiting = VecDeque::from([(start.to_owned(), Vec::new())]);
        while let Some((directory, mut rules)) = waiting.pop_front() {
            let room = entries_max - listing.entries.len();
            // Ignored entries take no room, so some more are read.
            let read_max = if directory.is_empty() { usize::MAX } else { room + entries_max };
            let mut entries = match self.read(&directory, read_max, &mut listing) {
                Err(error) if !directory.is_empty() => {
                    listing.leave_out(&directory, &error);
                    continue;
                }
                entries => entries?,
            };
            let is_whole = entries.len() < read_max;
            let file = self.top.join(&directory).join(".gitignore");
            rules.extend((ignored.is_some() && file.is_file()).then(|| Gitignore::new(file).0));
            let is_ignored =
                |(path, _): &mut NamedEntry| is_ignored_by(rules.iter(), self.top, path);
            let skipped: Vec<_> = entries.extract_if(.., is_ignored).collect();
            if !directory.is_empty() && (entries.len() > room || !is_whole) {
                listing.entries.remove(&directory);
                listing.surplus.insert(directory);
                continue;
            }
            if let Some(ignored) = &mut ignored {
                ignored.extend(skipped);
            }
            listing.surplus.extend(entries.drain(room.min(entries.len())..).map(|(path, _)| path));
            let directories = entries.iter().filter(|(path, _)| path.ends_with('/'));
            waiting.extend(directories.map(|(path, _)| (path.clone(), rules.clone())));
            listing.entries.extend(entries);
        }
        Ok(listing)
    }

    /// Returns up to `entries_max` usable entries of a directory, by name.
    fn read(
        &self,
        directory: &str,
        entries_max: usize,
        listing: &mut FileListing,
    ) -> io::Result<Vec<NamedEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.top.join(directory))? {
            let entry = entry?;
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let path = format!("{directory}{}", name.to_string_lossy());
            let slash = if entry.file_type().is_ok_and(|it| it.is_dir()) { "/" } else { "" };
            if self.rules.excludes(&format!("{path}{slash}")) {
                continue;
            }
            match self.describe(&entry, &path) {
                Ok(entry) => entries.push(entry),
                Err(why) => listing.leave_out(&path, &why),
            }
            if entries.len() == entries_max {
                break;
            }
        }
        entries.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(entries)
    }

    fn describe(&self, entry: &DirEntry, path: &str) -> anyhow::Result<NamedEntry> {
        let metadata = entry.metadata()?;
        anyhow::ensure!(entry.file_name().to_str().is_some(), "its name is not UTF-8");
        anyhow::ensure!(metadata.is_dir() || metadata.is_file(), "it is a link or a special file");
        anyhow::ensure!(!(self.is_of_node)(&entry.path()), "it belongs to a node");
        let modified_unix_ms = unix_ms(metadata.modified()?);
        Ok(match metadata.is_dir() {
            true => (format!("{path}/"), ListedEntry { bytes: 0, modified_unix_ms }),
            false => (path.to_owned(), ListedEntry { bytes: metadata.len(), modified_unix_ms }),
        })
    }
}

impl GuestView for FileListing {
    fn hides(&self, path: &str) -> bool {
        from_top(path).any(|path| self.surplus.contains(path) || self.unusable.contains_key(path))
    }

    fn forbids(&self, path: &str) -> Option<String> {
        self.rules.forbids(path)
    }
}

impl FileListing {
    fn bytes(&self) -> u64 {
        self.entries.values().fold(0, |sum, entry| sum.saturating_add(entry.bytes))
    }

    pub fn leave_out(&mut self, path: &str, why: &dyn std::fmt::Display) {
        self.entries.remove(path);
        self.unusable.insert(path.to_owned(), why.to_string());
    }

    /// Leaves out the largest files, until the others fit.
    fn drop_largest(&mut self) {
        let mut files: Vec<_> =
            self.entries.iter().map(|(path, it)| (it.bytes, path.clone())).collect();
        files.sort();
        let mut sum = 0_u64;
        for (bytes, path) in files {
            sum = sum.saturating_add(bytes);
            if sum > FILES_BYTES_MAX {
                self.entries.remove(&path);
                self.surplus.insert(path);
            }
        }
    }

    pub fn surplus_note(&self) -> Option<String> {
        let mut paths: Vec<&String> = self.surplus.iter().collect();
        paths.sort_by_key(|path| path.trim_end_matches('/').matches('/').count());
        let named = paths.iter().take(NAMED_MAX).map(|path| format!("`{path}`"));
        (!paths.is_empty()).then(|| {
            format!(
                "not in the sandbox, which holds {FILES_MAX} files with {} MiB: {}",
                FILES_BYTES_MAX >> 20,
                short_list(named, paths.len())
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing_of(files: impl IntoIterator<Item = (String, u64)>, rules: &str) -> FileListing {
        let top = tempfile::tempdir().unwrap();
        fs::write(top.path().join(".gitignore"), rules).unwrap();
        for (path, bytes) in files {
            let path = top.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::File::create(path).unwrap().set_len(bytes).unwrap();
        }
        Lister { top: top.path(), is_of_node: &|_| false, rules: &FileRules::default() }
            .list()
            .unwrap()
    }

    fn named(files: &[(&str, u64)]) -> Vec<(String, u64)> {
        files.iter().map(|(path, bytes)| ((*path).to_owned(), *bytes)).collect()
    }

    #[test]
    fn ignored_files_stay_out_only_if_they_have_no_room() {
        let modules = (0..FILES_MAX).map(|number| (format!("modules/{}/{number}", number % 9), 0));
        let own = named(&[("a.csv", 1), ("data/b.csv", 1), ("src/deep/c.py", 1)]);
        let listing = listing_of(modules.chain(own), "modules/\ndata/\n*.csv\n");
        let paths: Vec<_> = listing.entries.keys().collect();
        assert_eq!(paths, ["a.csv", "data/", "data/b.csv", "src/", "src/deep/", "src/deep/c.py"]);
        assert!(listing.surplus_note().unwrap().ends_with("MiB: `modules/`"));
        assert!(listing.hides("modules/1/new") && !listing.hides("modules.txt"));
    }

    #[test]
    fn the_ignored_and_then_the_largest_files_yield() {
        let mib = 1 << 20;
        let files =
            [("huge", 900 * mib), ("large", 150 * mib), ("dump.log", 60 * mib), ("small", 1)];
        let listing = listing_of(named(&files), "*.log");
        assert_eq!(listing.entries.keys().collect::<Vec<_>>(), ["large", "small"]);
        assert_eq!(listing.surplus.iter().collect::<Vec<_>>(), ["dump.log", "huge"]);
    }

    #[test]
    fn a_directory_without_room_is_left_out_whole() {
        let many = (0..FILES_MAX).map(|number| (format!("data/images/{number}"), 0));
        let listing = listing_of(many.chain(named(&[("data/sales.csv", 1)])), "");
        assert_eq!(listing.entries.keys().collect::<Vec<_>>(), ["data/", "data/sales.csv"]);
        assert_eq!(listing.surplus.iter().collect::<Vec<_>>(), ["data/images/"]);
    }
}
