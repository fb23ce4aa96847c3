//! The entries of a directory that becomes a tree. All are listed before any is read, so that a
//! tree beyond a limit is refused at once.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use compute_base::digest::Digest;
use compute_base::node_files::{self, NodeFiles, read_input};
use compute_base::storage::if_exists;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_sandbox::ArchiveWriter;
use indicatif::HumanBytes;

use crate::left_out::LeftOut;

/// Most entries of an archive, in which each has a header of 512 bytes.
pub const ENTRIES_MAX: usize = (COPIED_BYTES_MAX / 512) as usize;

/// 1981 to 1999: a ZIP file can have these times, and a guest's clock starts after them.
const CONTENT_TIMES_S: Range<u64> = 347_155_200..946_684_800;

/// Subdirectories that a refusal names.
const NAMED_MAX: usize = 3;

pub struct WalkedEntry {
    /// The path below the top directory.
    pub path: PathBuf,
    pub kind: WalkedKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WalkedKind {
    Directory,
    Link,
    File { bytes: u64 },
}

/// Lists a directory without following links; each directory precedes its entries. `skips` gets the
/// path below `top`, and whether it is a directory. An entry that vanishes meanwhile is omitted.
pub fn list(
    top: &Path,
    skips: &mut dyn FnMut(&Path, bool) -> bool,
    left_out: &mut LeftOut,
) -> anyhow::Result<Vec<WalkedEntry>> {
    let nodes = NodeFiles::default();
    nodes.check_path(top)?;
    let context = |path: &Path| format!("`{}`", top.join(path).display());
    let mut listed = Vec::new();
    // Directories to list, below `top`; the next one is the last.
    let mut waiting = vec![PathBuf::new()];
    while let Some(directory) = waiting.pop().filter(|_| listed.len() <= ENTRIES_MAX) {
        let entries = if_exists(fs::read_dir(top.join(&directory)).and_then(Iterator::collect));
        let entries = entries.with_context(|| context(&directory))?;
        let mut entries: Vec<fs::DirEntry> = entries.unwrap_or_default();
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            let path = directory.join(entry.file_name());
            let found = entry.file_type().with_context(|| context(&path))?;
            let kind = if skips(&path, found.is_dir()) {
                continue;
            } else if found.is_dir() && nodes.is_data(&entry.path()) {
                left_out.data.push(path.display().to_string());
                continue;
            } else if found.is_dir() {
                waiting.push(path.clone());
                WalkedKind::Directory
            } else if found.is_symlink() {
                WalkedKind::Link
            } else if found.is_file() {
                let metadata = if_exists(entry.metadata()).with_context(|| context(&path))?;
                WalkedKind::File { bytes: metadata.map_or(0, |metadata| metadata.len()) }
            } else {
                left_out.special.push(path.display().to_string());
                continue;
            };
            listed.push(WalkedEntry { path, kind });
        }
    }
    Ok(listed)
}

/// Refuses listings with more than `entries_max` entries, or with too many bytes. Each listing
/// comes with its top directory.
pub fn check_size(listings: &[(&Path, &[WalkedEntry])], entries_max: usize) -> anyhow::Result<()> {
    // Returns the sum of all weights, and the heaviest entries of the top directories.
    let weigh = |weight: fn(&WalkedEntry) -> u64| {
        let mut weights = BTreeMap::<_, u64>::new();
        for (top, entries) in listings {
            for entry in *entries {
                let sum = weights.entry((*top, entry.path.iter().next())).or_default();
                *sum = sum.saturating_add(weight(entry));
            }
        }
        let total = weights.values().copied().fold(0, u64::saturating_add);
        let mut weights = Vec::from_iter(weights);
        weights.sort_by_key(|(_, weight)| Reverse(*weight));
        let heaviest = weights.into_iter().take(NAMED_MAX);
        (total, heaviest.map(|((top, name), weight)| (top.join(name.unwrap_or_default()), weight)))
    };
    let (entries, most_entries) = weigh(|_| 1);
    let (bytes, most_bytes) = weigh(|entry| match entry.kind {
        WalkedKind::File { bytes } => bytes,
        _ => 0,
    });
    let (limit, largest): (_, Vec<_>) = if entries > entries_max as u64 {
        let named = most_entries.map(|(path, count)| format!("`{}` has {count}", path.display()));
        (format!("{entries_max} files and directories"), named.collect())
    } else if bytes > COPIED_BYTES_MAX {
        let named =
            |(path, bytes): (PathBuf, _)| format!("`{}` has {}", path.display(), HumanBytes(bytes));
        (HumanBytes(COPIED_BYTES_MAX).to_string(), most_bytes.map(named).collect())
    } else {
        return Ok(());
    };
    bail!("a guest gets at most {limit}, and {}; leave some out", largest.join(", "))
}

/// Packs listings. The archive depends only on names, links and contents.
pub struct TreePacker {
    pub archive: ArchiveWriter<Vec<u8>>,
    origins: Vec<TreeOrigin>,
    /// Whether each file gets a time that follows from its content.
    pub has_times: bool,
    nodes: NodeFiles,
}

impl TreePacker {
    pub fn new() -> Self {
        // The time is unknown, so that another copy of the directory gives the same archive.
        let archive = ArchiveWriter::new(Vec::new(), 0);
        Self { archive, origins: Vec::new(), has_times: false, nodes: NodeFiles::default() }
    }

    /// Adds the listing of `top` below the directory `place` of the archive.
    pub fn add(
        &mut self,
        top: &Path,
        entries: &[WalkedEntry],
        place: &Path,
        left_out: &mut LeftOut,
    ) -> anyhow::Result<()> {
        let mut packed = Vec::new();
        for WalkedEntry { path, kind } in entries {
            let source = top.join(path);
            match if_exists(self.add_entry(&source, *kind, &place.join(path))) {
                Ok(Some(())) if *kind != WalkedKind::Link => {
                    packed.push(WalkedEntry { path: path.clone(), kind: *kind })
                }
                Err(error) if node_files::is_refused(&error) => {
                    left_out.data.push(path.display().to_string());
                }
                added => drop(added.with_context(|| format!("`{}`", source.display()))?),
            }
        }
        self.origins.push(TreeOrigin::Directory { top: top.to_owned(), entries: packed });
        Ok(())
    }

    fn add_entry(&mut self, source: &Path, kind: WalkedKind, name: &Path) -> io::Result<()> {
        let name = name.as_os_str().as_bytes();
        match kind {
            WalkedKind::Directory => self.archive.directory(name),
            WalkedKind::Link => {
                self.archive.link(name, fs::read_link(source)?.as_os_str().as_bytes())
            }
            WalkedKind::File { .. } => {
                let left = COPIED_BYTES_MAX.saturating_sub(self.archive.destination().len() as u64);
                let content = read_input(source, left, &self.nodes)?;
                self.archive.set_time(if self.has_times {
                    time_of(&Digest::of(&content))
                } else {
                    0
                });
                self.archive.file(name, &content)?;
                self.archive.set_time(0);
                Ok(())
            }
        }
    }

    pub fn finish(mut self) -> io::Result<PackedDirectory> {
        self.archive.end()?;
        let archive = std::mem::take(self.archive.destination());
        Ok(PackedDirectory { archive, origins: self.origins })
    }
}

/// Returns a time for a content. Tools such as Python take a file with its former time and length
/// for unchanged, so one time for all files would let them use stale caches.
pub fn time_of(content: &Digest) -> u64 {
    let [a, b, c, d, ..] = *content.as_bytes();
    let number = u64::from(u32::from_le_bytes([a, b, c, d]));
    CONTENT_TIMES_S.start + number % (CONTENT_TIMES_S.end - CONTENT_TIMES_S.start)
}

pub struct PackedDirectory {
    pub archive: Vec<u8>,
    pub origins: Vec<TreeOrigin>,
}

/// The user's files from which a tree, or a part of one, is made.
pub enum TreeOrigin {
    /// The entries are the files and directories that the tree has.
    Directory {
        top: PathBuf,
        entries: Vec<WalkedEntry>,
    },
    Archive(PathBuf),
}

impl TreeOrigin {
    /// Returns the path that the user has named, and then that of each entry.
    pub fn sources(&self) -> impl Iterator<Item = PathBuf> {
        let (top, entries) = match self {
            Self::Directory { top, entries } => (top, &entries[..]),
            Self::Archive(path) => (path, &[][..]),
        };
        [top.clone()].into_iter().chain(entries.iter().map(|entry| top.join(&entry.path)))
    }
}

impl PackedDirectory {
    /// Returns the user's files and directories that it has.
    pub fn sources(&self) -> impl Iterator<Item = PathBuf> {
        self.origins.iter().flat_map(TreeOrigin::sources)
    }
}
