//! `FolderMerge`: applies entries to a folder that its owner may change too. No link is followed,
//! and nothing is destroyed that the history cannot restore.

mod kept;
mod databases;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::anyhow;

use self::databases::{DatabaseEntries, StagedUnit};
use self::kept::KeptFile;
use crate::attributes::{PrivateAccess, create_file};
use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::connections::PAUSES;
use crate::digest::Digest;
use crate::error::{ExtractError, ExtractResult};
use crate::file_tree::{PinnedDirectory, SHARED, begins_with, rename_new};
use crate::history::FolderHistory;
use crate::manifest::{EntryChange, FolderEntry, FolderItem, link_digest};
use crate::rules::{check_replaceable, is_of_node};
use crate::staging::StagingArea;
use crate::stamp::WriteStamp;
use crate::storage::{digest_of, if_exists};
use crate::versions::PartWriter;

/// The surroundings of a merge.
pub trait MergeSite {
    /// Called before each new file, directory and link.
    fn reserve(&mut self, bytes: u64) -> anyhow::Result<()>;

    /// Creates a directory for what the merge displaces.
    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory>;

    /// Called after a file that the receiver has written was moved to the last such directory.
    fn note_conflict(&mut self, _path: &Path) {}
}

/// The destination of an entry.
#[derive(Clone, Copy, PartialEq)]
pub enum EntryPlace {
    Folder,
    /// Something else has taken its path since.
    Kept,
    /// A later version has continued or deleted it.
    Nowhere,
}

pub struct FolderMerge<'a> {
    pub(crate) history: &'a mut FolderHistory,
    /// Set if the history will keep its former versions, so that the folder need not.
    pub trusts_history: bool,
    pub access: PrivateAccess,
    /// Set if a database waits for files that only a new listing brings. Has the pruned increments
    /// whose content the inbox then lacks.
    pub unpaired: Option<BTreeSet<u64>>,
    /// True if the folder gets a former state, in which each file stands for itself.
    pub(crate) is_restoring: bool,
    /// The increment whose entries are applied.
    id: u64,
    restorable: HashSet<Digest>,
    above: &'a PinnedDirectory,
    name: &'a Path,
    staging: &'a PinnedDirectory,
    site: &'a mut dyn MergeSite,
    nodes: NodeFiles,
    kept: Option<Rc<PinnedDirectory>>,
    /// The kept files that can go when the merge is on disk.
    needless: Vec<KeptFile>,
    /// The remaining pauses for open databases.
    pauses: &'static [Duration],
    /// The directory of the last entry. This and all other paths begin with `name`.
    last: Option<(PathBuf, Rc<PinnedDirectory>)>,
}

/// The directories in which new files are created.
struct Stages<'a> {
    area: StagingArea<'a>,
    /// By the directory that the files move to.
    known: HashMap<PathBuf, PathBuf>,
}

enum StagedChange {
    /// The new file of one entry.
    Entry(PathBuf),
    Unit(Box<StagedUnit>),
}

impl<'a> FolderMerge<'a> {
    /// Merges into the folder `name` in `above`. `staging` is empty, and on the same file system.
    pub fn new(
        history: &'a mut FolderHistory,
        above: &'a PinnedDirectory,
        name: &'a str,
        staging: &'a PinnedDirectory,
        site: &'a mut dyn MergeSite,
    ) -> Self {
        let (name, nodes) = (Path::new(name), NodeFiles::default());
        Self {
            history,
            trusts_history: false,
            access: PrivateAccess::Owner,
            unpaired: None,
            is_restoring: false,
            id: 0,
            restorable: HashSet::new(),
            above,
            name,
            staging,
            site,
            nodes,
            kept: None,
            needless: Vec::new(),
            pauses: &PAUSES,
            last: None,
        }
    }

    /// Returns the result of each entry of the increment `id`, when all are on disk.
    pub(crate) fn apply(
        &mut self,
        id: u64,
        entries: &[(&FolderEntry, EntryPlace)],
    ) -> io::Result<Vec<ExtractResult<()>>> {
        self.id = id;
        let stages = &mut Stages { area: StagingArea::new(self.staging)?, known: HashMap::new() };
        let mut databases = DatabaseEntries::new(entries);
        // Each change has the indexes of its entries.
        let mut changes = Vec::new();
        for (index, (entry, place)) in entries.iter().enumerate() {
            if self.is_restoring || !self.collect(&mut databases, index) {
                changes.push((vec![index], self.stage_entry(entry, *place, index, stages)));
            }
        }
        changes.extend(self.stage_units(databases, stages));
        changes.sort_by_key(|(indexes, _)| indexes[0]);
        let mut successors = Vec::new();
        for (indexes, change) in &changes {
            match (change, entries[indexes[0]]) {
                (Ok(StagedChange::Unit(unit)), _) => successors.extend(unit.entries()),
                (Ok(StagedChange::Entry(_)), (entry, EntryPlace::Folder)) => successors.push(entry),
                _ => {}
            }
        }
        let is_staged = changes.iter().any(|(_, change)| change.is_ok());
        if self.trusts_history && is_staged {
            let mut parts = PartWriter {
                temporary: self.staging.join("part"),
                access: self.access,
                reserve: &mut |bytes| self.site.reserve(bytes),
            };
            self.restorable = self.history.preserve_versions(&successors, &mut parts);
        }
        let staging = self.staging;
        let flush = || if is_staged { rustix::fs::syncfs(&staging.0) } else { Ok(()) };
        flush()?;
        let mut results = Vec::from_iter(entries.iter().map(|_| Ok(())));
        for (indexes, change) in changes {
            let (entry, place) = entries[indexes[0]];
            let placed = change.and_then(|change| match change {
                StagedChange::Unit(unit) => self.place_unit(&unit),
                StagedChange::Entry(new) => {
                    self.place(entry, place, &new).inspect_err(|_| drop(fs::remove_file(&new)))
                }
            });
            let Err(error) = placed else { continue };
            for index in &indexes[1..] {
                results[*index] = Err(error.duplicate());
            }
            results[indexes[0]] = Err(error);
        }
        flush()?;
        let written = entries.iter().zip(&results).filter_map(|((entry, place), result)| {
            entry.item()?.file_digest().filter(|_| result.is_ok() && *place == EntryPlace::Folder)
        });
        self.remove_needless(&written.collect());
        Ok(results)
    }

    fn stage_entry(
        &mut self,
        entry: &FolderEntry,
        place: EntryPlace,
        index: usize,
        stages: &mut Stages<'_>,
    ) -> ExtractResult<StagedChange> {
        let new = self.stage_for(entry.path(), stages)?.join(index.to_string());
        if place != EntryPlace::Nowhere {
            self.stage(entry, &new).inspect_err(|_| drop(fs::remove_file(&new)))?;
        }
        Ok(StagedChange::Entry(new))
    }

    /// Returns the directory in which to create the file of the entry at `path`.
    fn stage_for(&self, path: &Path, stages: &mut Stages<'_>) -> ExtractResult<PathBuf> {
        let path = self.name.join(path);
        let (parent, _) = split(&path);
        if let Some(stage) = stages.known.get(parent) {
            return Ok(stage.clone());
        }
        // The directories that the merge creates inherit from the last one that exists.
        let mut place = self.above.open("")?;
        for name in parent {
            let Ok(below) = place.open(name) else { break };
            place = below;
        }
        let stage = stages.area.like(&place)?.join("");
        stages.known.insert(parent.to_owned(), stage.clone());
        Ok(stage)
    }

    fn stage(&mut self, entry: &FolderEntry, new: &Path) -> ExtractResult<()> {
        match entry.item() {
            Some(FolderItem::File { digest, attributes }) => {
                let content =
                    self.history.content(entry, *digest).map_err(ExtractError::of_content)?;
                self.site.reserve(entry.bytes()).map_err(ExtractError::Quota)?;
                create_file(new, *attributes, self.access, |file| content.copy_to(file))
                    .map_err(ExtractError::of_content)?;
            }
            Some(FolderItem::Link { target }) => {
                self.site.reserve(0).map_err(ExtractError::Quota)?;
                symlink(OsStr::from_bytes(target), new).map_err(ExtractError::of_content)?;
            }
            Some(FolderItem::Directory { .. }) | None => {}
        }
        Ok(())
    }

    fn place(&mut self, entry: &FolderEntry, place: EntryPlace, new: &Path) -> ExtractResult<()> {
        let path = self.name.join(entry.path());
        let (parent, name) = split(&path);
        match (&entry.change, place) {
            (EntryChange::Put(FolderItem::Directory { is_private }), EntryPlace::Folder) => {
                let own = u128::from(*is_private) << entry.path().iter().count();
                let directory = self.create_directory(&path, entry.private_above | own)?;
                let mode = directory.0.metadata()?.permissions().mode();
                let excess = mode & SHARED & !self.access.mode();
                // A needless change would clear the setgid bit, unless we are in the group.
                if *is_private && excess != 0 {
                    // FAT has no modes.
                    let _ = directory.0.set_permissions(Permissions::from_mode(mode & !excess));
                }
            }
            (EntryChange::Put(_), EntryPlace::Folder) => {
                let directory = self.create_directory(parent, entry.private_above)?;
                self.replace(entry, new, &directory.join(name), &path)?;
            }
            (EntryChange::Put(_), EntryPlace::Kept) if !entry.is_directory() => {
                self.keep(new, &path)?
            }
            (EntryChange::Delete, EntryPlace::Folder) => match self.above.open(parent) {
                Err(it) if matches!(it.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
                directory => self.delete(entry, new, &directory?.join(name), &path)?,
            },
            _ => {}
        }
        Ok(())
    }

    fn replace(
        &mut self,
        entry: &FolderEntry,
        new: &Path,
        old: &Path,
        path: &Path,
    ) -> ExtractResult<()> {
        if let Some(metadata) = if_exists(old.symlink_metadata())? {
            check_replaceable(old, &self.nodes)?;
            let found = digest_at(old);
            if self.is_restorable(entry, new, old, found) {
                return Ok(fs::rename(new, old)?);
            }
            if !metadata.is_dir() {
                self.displace(old, path, found, entry.former_digest())?;
            } else if fs::remove_dir(old).is_err() {
                self.displace_directory(old, path)?;
            }
        }
        Ok(rename_new(new, old)?)
    }

    fn delete(
        &mut self,
        entry: &FolderEntry,
        new: &Path,
        old: &Path,
        path: &Path,
    ) -> ExtractResult<()> {
        let Some(metadata) = if_exists(old.symlink_metadata())? else { return Ok(()) };
        check_replaceable(old, &self.nodes)?;
        if metadata.is_dir() {
            self.last = None;
            return match fs::remove_dir(old) {
                // The receiver has put files there.
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
                removed => Ok(removed?),
            };
        }
        let found = digest_at(old);
        if self.is_restorable(entry, new, old, found) {
            return Ok(fs::remove_file(old)?);
        }
        self.displace(old, path, found, entry.former_digest())?;
        if found.is_some()
            && found == entry.former_digest()
            && let Some(directory) = self.kept.clone()
        {
            self.needless.push(KeptFile { directory, path: path.to_owned(), renamed: found });
        }
        Ok(())
    }

    /// Returns whether nothing is lost with `old`: it is the entry's own version, or its former one
    /// and also in the history, or at the beginning of `new`.
    fn is_restorable(
        &self,
        entry: &FolderEntry,
        new: &Path,
        old: &Path,
        found: Option<Digest>,
    ) -> bool {
        let Some(found) = found else { return false };
        let is_former = entry.former.as_ref().is_some_and(|former| former.digest == found);
        entry.item().and_then(FolderItem::digest) == Some(found)
            || (is_former && self.restorable.contains(&found))
            || (is_former && begins_with(new, old).unwrap_or(false))
    }

    /// Opens a directory, and creates what is missing of its path.
    fn create_directory(
        &mut self,
        path: &Path,
        private: u128,
    ) -> ExtractResult<Rc<PinnedDirectory>> {
        if let Some((_, last)) = self.last.as_ref().filter(|(last, _)| last == path) {
            return Ok(last.clone());
        }
        let (mut directory, mut reached) = (self.above.open("")?, PathBuf::new());
        for (depth, name) in path.iter().enumerate() {
            reached.push(name);
            let found = if_exists(directory.join(name).symlink_metadata())?;
            if found.as_ref().is_some_and(|found| !found.is_dir()) {
                let old = directory.join(name);
                check_replaceable(&old, &self.nodes)?;
                self.displace(&old, &reached, digest_at(&old), None)?;
            }
            if !found.is_some_and(|found| found.is_dir()) {
                self.site.reserve(0).map_err(ExtractError::Quota)?;
                let mode = if private >> depth & 1 == 1 { self.access.mode() } else { SHARED };
                directory.create(name, mode)?;
            }
            directory = directory.open(name)?;
            if is_of_node(&directory, &self.nodes) {
                return Err(anyhow!("it is in the data of a node; move that").into());
            }
        }
        Ok(self.last.insert((reached, Rc::new(directory))).1.clone())
    }
}

fn split(path: &Path) -> (&Path, &OsStr) {
    (path.parent().unwrap_or(path), path.file_name().unwrap_or_default())
}

/// Returns the digest of a file or link that can be read, and does not change meanwhile.
pub fn digest_at(path: &Path) -> Option<Digest> {
    let metadata = &path.symlink_metadata().ok()?;
    if metadata.is_symlink() {
        return Some(link_digest(fs::read_link(path).ok()?.as_os_str().as_bytes()));
    }
    let mut file = private_file::open(path, OpenOptions::new().read(true)).ok()?;
    let digest = digest_of(&mut file).ok()?;
    (WriteStamp::of(&path.symlink_metadata().ok()?) == WriteStamp::of(metadata)).then_some(digest)
}
