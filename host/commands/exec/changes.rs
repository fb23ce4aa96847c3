//! The output `changes` of a guest, as changes of its user's files.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::options::ExecArgs;
use crate::print_error;
use compute_files::left_out::first_of;
use compute_files::project::{FormerEntry, Project, ProjectMount, ProjectReader};
use compute_interface::exclude::ExcludePatterns;
use compute_runner::RunResult;
use compute_sandbox::process::{
    LINKS, LONG_STDOUT, MOVED, ORDER, REMOVED, SCRATCH, STDERR, STDOUT, SeparateStreams, WRITTEN,
};
use compute_sandbox::{ArchiveContent, read_archive};

#[derive(Clone, PartialEq, Eq)]
pub enum TreeEntry<'a> {
    File(&'a [u8]),
    Directory,
    Link(Vec<u8>),
}

pub type TreeEntries<'a> = BTreeMap<PathBuf, TreeEntry<'a>>;

/// A path that the guest has written or removed. A file may have the same bytes as before.
pub struct GuestChange<'a> {
    pub mount: &'a ProjectMount,
    pub below: PathBuf,
    pub before: Option<TreeEntry<'a>>,
    pub after: Option<TreeEntry<'a>>,
    /// The real path from which the file has moved here.
    pub source: Option<PathBuf>,
    /// Whether the file has moved to a path whose change is dropped.
    pub is_moved_to_discarded: bool,
}

/// The entries of an output.
pub struct ChangesArchive<'a>(TreeEntries<'a>);

pub struct LastEntries<'p, 'a> {
    /// The state of each changed path at the end; `None` for one that is removed.
    states: BTreeMap<&'p Path, Option<TreeEntry<'a>>>,
    /// The former path of each moved file.
    sources: BTreeMap<&'a Path, &'a Path>,
}

impl<'a> ChangesArchive<'a> {
    pub fn of(result: &'a RunResult) -> anyhow::Result<Self> {
        entries_of(result.output.as_deref().context("the node sent no output")?).map(Self)
    }

    pub fn streams(&self) -> SeparateStreams {
        let [output, error, order] = [STDOUT, STDERR, ORDER].map(|name| self.file(name).to_vec());
        SeparateStreams { output, error, order }
    }

    /// The archive omits an empty file.
    fn file(&self, name: &str) -> &'a [u8] {
        match self.0.get(Path::new(name)) {
            Some(TreeEntry::File(bytes)) => bytes,
            _ => &[],
        }
    }

    /// Returns the entries that the guest has left in its scratch directory.
    fn scratch_paths(&self) -> Vec<String> {
        String::from_utf8_lossy(self.file(SCRATCH))
            .split_terminator('\0')
            .map(|it| format!("tmp/{it}"))
            .collect()
    }

    /// Tells a user who wants the changes of files that look like those of the project.
    pub fn note_scratch(&self, args: &ExecArgs) {
        let paths = self.scratch_paths();
        if !paths.is_empty() && (args.write || args.diff) {
            let remedy = "to keep them, add `--dir DIR::/tmp`";
            let note = format!("files in the scratch directory are dropped: {}", first_of(&paths));
            print_error("note", &format_args!("{note}; {remedy}"));
        }
    }

    /// Returns whether only digests stand for the streams.
    pub fn has_long_streams(&self) -> bool {
        self.0.contains_key(Path::new(LONG_STDOUT))
    }

    /// Returns the state of each path that the output names.
    pub fn last_entries(&self, project: &Project) -> LastEntries<'_, 'a> {
        let mut last: BTreeMap<&Path, Option<TreeEntry<'a>>> = BTreeMap::new();
        for (name, entry) in &self.0 {
            let mut names = name.iter();
            let (top, path) = (names.next().and_then(OsStr::to_str), names.as_path());
            match (top, entry) {
                (Some(WRITTEN), TreeEntry::Directory) if project.is_above_mount(path) => continue,
                (Some(WRITTEN), _) => last.insert(path, Some(entry.clone())),
                // A directory that has only new links is new too.
                (Some(LINKS), TreeEntry::Directory) if !project.is_above_mount(path) => {
                    last.insert(path, Some(TreeEntry::Directory))
                }
                (Some(LINKS), TreeEntry::File(target)) => {
                    last.insert(path, Some(TreeEntry::Link(target.to_vec())))
                }
                (Some(REMOVED), TreeEntry::File(_)) => last.insert(path, None),
                _ => continue,
            };
        }
        let moved = self.file(MOVED).split(|byte| *byte == 0);
        let moved = Vec::from_iter(moved.map(|path| Path::new(OsStr::from_bytes(path))));
        let sources = moved.as_chunks().0.iter().map(|&[from, to]| (to, from)).collect();
        LastEntries { states: last, sources }
    }
}

impl<'a> LastEntries<'_, 'a> {
    /// Returns whether the guest has changed an entry of the start. All that was below a directory
    /// is gone with it.
    fn changes(&self, path: &Path) -> bool {
        let mut above = path.ancestors().skip(1).filter_map(|above| self.states.get(above));
        self.states.contains_key(path) || above.any(|entry| *entry != Some(TreeEntry::Directory))
    }

    /// Returns the entries of the start that the guest has read or changed.
    pub fn former_entries(
        &self,
        reader: &mut ProjectReader,
        discarded: &ExcludePatterns,
    ) -> anyhow::Result<BTreeMap<PathBuf, FormerEntry>> {
        reader.former_entries(|path, below| {
            self.changes(path) && !is_matched(discarded, below, false)
        })
    }

    /// Returns the changes in the order of their paths.
    pub fn compare(
        &self,
        first: &TreeEntries<'a>,
        project: &'a Project,
        discarded: &ExcludePatterns,
    ) -> anyhow::Result<Vec<GuestChange<'a>>> {
        let gone = first.keys().map(PathBuf::as_path).filter(|path| self.changes(path));
        let (mut changes, mut dropped) = (Vec::new(), Vec::new());
        for path in BTreeSet::from_iter(gone.chain(self.states.keys().copied())) {
            let before = first.get(path).cloned();
            let after = self.states.get(path).cloned().flatten();
            if before != after || matches!(after, Some(TreeEntry::File(_))) {
                let outside = || format!("the guest has changed `/{}`", path.display());
                let found = project.mount_of(path).filter(|(it, _)| !it.directory.is_read_only);
                let (mount, below) = found.with_context(outside)?;
                let (below, is_moved_to_discarded) = (below.to_owned(), false);
                let source = self.sources.get(path).and_then(|it| project.mount_of(it));
                let source = source.map(|(mount, below)| mount.real.join(below));
                let change =
                    GuestChange { mount, below, before, after, source, is_moved_to_discarded };
                if is_matched(discarded, &change.below, change.is_of_directory()) {
                    dropped.push(change);
                } else {
                    changes.push(change);
                }
            }
        }
        mark_moves_to(&dropped, &mut changes);
        Ok(changes)
    }
}

/// Marks each removed file whose content only a dropped change has.
fn mark_moves_to<'a>(dropped: &[GuestChange<'a>], changes: &mut [GuestChange<'a>]) {
    let content = |entry: &Option<TreeEntry<'a>>| match entry {
        Some(TreeEntry::File(bytes)) if !bytes.is_empty() => Some(*bytes),
        _ => None,
    };
    let mut lost: BTreeSet<_> = dropped.iter().filter_map(|it| content(&it.after)).collect();
    for kept in changes.iter().filter_map(|it| content(&it.after)) {
        lost.remove(kept);
    }
    for removal in changes.iter_mut().filter(|it| it.after.is_none()) {
        removal.is_moved_to_discarded =
            content(&removal.before).is_some_and(|it| lost.contains(it));
    }
}

/// Returns whether a pattern matches a path below a mount, or a directory above it.
pub fn is_matched(patterns: &ExcludePatterns, below: &Path, is_directory: bool) -> bool {
    let mut paths = below.ancestors().take_while(|path| !path.is_empty());
    paths.any(|path| patterns.excludes(path, is_directory || path != below))
}

pub fn first_entries(former: &BTreeMap<PathBuf, FormerEntry>) -> TreeEntries<'_> {
    let entries = former.iter().map(|(path, former)| {
        let entry = match former {
            FormerEntry::File(bytes) => TreeEntry::File(bytes),
            FormerEntry::Directory => TreeEntry::Directory,
            FormerEntry::Link(target) => TreeEntry::Link(target.clone().into_bytes()),
        };
        (path.clone(), entry)
    });
    entries.collect()
}

impl GuestChange<'_> {
    /// Returns the path as its user knows it.
    pub fn shown(&self) -> PathBuf {
        self.mount.shown(&self.below)
    }

    pub fn is_of_directory(&self) -> bool {
        [&self.before, &self.after].contains(&&Some(TreeEntry::Directory))
    }

    pub fn differs(&self) -> bool {
        self.before != self.after
    }
}

fn entries_of(archive: &[u8]) -> anyhow::Result<TreeEntries<'_>> {
    let mut entries = BTreeMap::new();
    if archive.is_empty() {
        return Ok(entries);
    }
    read_archive(archive, |entry| {
        let names = Path::new(OsStr::from_bytes(&entry.path)).iter().filter(|name| *name != ".");
        let content = match entry.content {
            ArchiveContent::Directory => TreeEntry::Directory,
            ArchiveContent::File(part) => TreeEntry::File(&archive[part]),
            ArchiveContent::Link(target) | ArchiveContent::SameFile(target) => {
                TreeEntry::Link(target)
            }
        };
        entries.insert(names.collect(), content);
        anyhow::Ok(())
    })?;
    Ok(entries)
}

/// Lists the changes on standard error, unless the diff has shown them.
pub fn list(changes: &[GuestChange<'_>], args: &ExecArgs) {
    for change in changes.iter().filter(|change| change.differs() && !args.diff) {
        let (verb, entry) = match (&change.before, &change.after) {
            (None, after) => ("created", after),
            (before, None) => ("removed", before),
            (_, after) => ("changed", after),
        };
        let end = if *entry == Some(TreeEntry::Directory) { "/" } else { "" };
        // A note has told why this directory stays.
        if args.write && change.after.is_none() && change.mount.real.join(&change.below).exists() {
            continue;
        }
        print_error(verb, &format_args!("{}{end}", change.shown().display()));
    }
}
