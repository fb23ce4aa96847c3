//! `FolderMerge`: applies entries to a folder that its owner may change too. No link is followed,
//! and nothing is destroyed that the history cannot restore.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::anyhow;

use crate::attributes::{PrivateAccess, create_file};
use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::base::text::printable;
use crate::databases::{database_of, is_database, is_in_use, journals_of};
use crate::digest::Digest;
use crate::error::{ExtractError, ExtractResult};
use crate::file_tree::{PinnedDirectory, SHARED, begins_with, rename_new, walk_named};
use crate::history::FolderHistory;
use crate::manifest::{EntryChange, FolderEntry, FolderItem, FormerVersion, link_digest};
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
    /// The increment whose entries are applied.
    id: u64,
    restorable: HashSet<Digest>,
    above: &'a PinnedDirectory,
    name: &'a Path,
    staging: &'a PinnedDirectory,
    site: &'a mut dyn MergeSite,
    nodes: NodeFiles,
    kept: Option<Rc<PinnedDirectory>>,
    /// The deleted files that were kept, although they were as their sender had them.
    deleted: Vec<KeptFile>,
    /// The directory of the last entry. This and all other paths begin with `name`.
    last: Option<(PathBuf, Rc<PinnedDirectory>)>,
}

struct KeptFile {
    directory: Rc<PinnedDirectory>,
    path: PathBuf,
    digest: Digest,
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
            id: 0,
            restorable: HashSet::new(),
            above,
            name,
            staging,
            site,
            nodes,
            kept: None,
            deleted: Vec::new(),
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
        let mut area = StagingArea::new(self.staging)?;
        let mut stages = HashMap::new();
        let mut staged = Vec::new();
        let mut successors = Vec::new();
        for (index, (entry, place)) in entries.iter().enumerate() {
            let new = self.stage_for(entry, &mut area, &mut stages).and_then(|stage| {
                let new = stage.join(index.to_string());
                if *place == EntryPlace::Folder {
                    self.check_journals(entry.path())?;
                }
                if *place != EntryPlace::Nowhere {
                    self.stage(entry, &new).inspect_err(|_| drop(fs::remove_file(&new)))?;
                }
                Ok(new)
            });
            successors.extend((new.is_ok() && *place == EntryPlace::Folder).then_some(*entry));
            staged.push(new);
        }
        if staged.iter().all(Result::is_err) {
            return Ok(staged.into_iter().map(|new| new.map(drop)).collect());
        }
        if self.trusts_history {
            let mut parts = PartWriter {
                temporary: self.staging.join("part"),
                access: self.access,
                reserve: &mut |bytes| self.site.reserve(bytes),
            };
            self.restorable = self.history.preserve_versions(&successors, &mut parts);
        }
        rustix::fs::syncfs(&self.staging.0)?;
        let mut results = Vec::new();
        for ((entry, place), new) in entries.iter().zip(staged) {
            results.push(new.and_then(|new| {
                self.place(entry, *place, &new).inspect_err(|_| drop(fs::remove_file(&new)))
            }));
        }
        rustix::fs::syncfs(&self.staging.0)?;
        let written = entries.iter().zip(&results).filter_map(|((entry, place), result)| {
            entry.item()?.file_digest().filter(|_| result.is_ok() && *place == EntryPlace::Folder)
        });
        self.remove_renamed(&written.collect());
        Ok(results)
    }

    /// Removes the kept copies of files that are now on disk under another name. Until then, each
    /// was the only copy of pruned content. `prune` removes a copy that stays.
    fn remove_renamed(&mut self, written: &HashSet<Digest>) {
        for KeptFile { directory, path, digest } in std::mem::take(&mut self.deleted) {
            let remove = |path: &Path, remove: fn(PathBuf) -> io::Result<()>| {
                let (parent, name) = split(path);
                directory.open(parent).and_then(|parent| remove(parent.join(name))).is_ok()
            };
            if self.trusts_history && written.contains(&digest) && remove(&path, fs::remove_file) {
                path.ancestors().skip(1).all(|above| remove(above, fs::remove_dir));
            }
        }
    }

    /// Returns the directory in which to create the file of an entry. `stages` has the known ones.
    fn stage_for(
        &self,
        entry: &FolderEntry,
        area: &mut StagingArea<'_>,
        stages: &mut HashMap<PathBuf, PathBuf>,
    ) -> ExtractResult<PathBuf> {
        let path = self.name.join(entry.path());
        let (parent, _) = split(&path);
        if let Some(stage) = stages.get(parent) {
            return Ok(stage.clone());
        }
        // The directories that the merge creates inherit from the last one that exists.
        let mut place = self.above.open("")?;
        for name in parent {
            let Ok(below) = place.open(name) else { break };
            place = below;
        }
        let stage = area.like(&place)?.join("");
        stages.insert(parent.to_owned(), stage.clone());
        Ok(stage)
    }

    /// Refuses a database, or one of its journals, while a journal has changes of the receiver.
    /// SQLite would apply them to the peer's version, and so corrupt it.
    fn check_journals(&mut self, path: &Path) -> ExtractResult<()> {
        let database = database_of(path).unwrap_or(path);
        let folder = self.above.join(self.name);
        for journal in journals_of(database) {
            let found = folder.join(&journal);
            if is_in_use(&found)
                && is_database(&folder.join(database))
                && self.history.is_of_receiver(&journal, digest_at(&found), self.id)
            {
                let journal = printable(&journal.to_string_lossy());
                let remedy = "end the program that uses the database, or open and close it once";
                return Err(anyhow!("`{journal}` has changes that were made here; {remedy}").into());
            }
        }
        Ok(())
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
                self.displace(old, path, found, entry.former.as_ref())?;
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
        self.displace(old, path, found, entry.former.as_ref())?;
        if let Some(digest) = found
            && let Some(directory) = self.kept.clone()
            && entry.former.as_ref().is_some_and(|former| former.digest == digest)
        {
            self.deleted.push(KeptFile { directory, path: path.to_owned(), digest });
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

    /// Keeps a file or link. That is a conflict unless the peer has sent the digest `found`.
    fn displace(
        &mut self,
        old: &Path,
        path: &Path,
        found: Option<Digest>,
        former: Option<&FormerVersion>,
    ) -> ExtractResult<()> {
        self.keep(old, path)?;
        let below = path.strip_prefix(self.name).unwrap_or(path);
        let is_former = former.is_some_and(|former| Some(former.digest) == found);
        if !is_former && self.history.is_of_receiver(below, found, self.id) {
            self.site.note_conflict(path);
        }
        Ok(())
    }

    /// Keeps a directory. Each file in it that the peer has not sent is a conflict.
    fn displace_directory(&mut self, old: &Path, path: &Path) -> ExtractResult<()> {
        let below = path.strip_prefix(self.name).unwrap_or(path);
        let mut edited = Vec::new();
        walk_named(old, below, &mut |found, name, metadata| {
            if !metadata.is_dir() && self.history.is_of_receiver(name, digest_at(found), self.id) {
                edited.push(self.name.join(name));
            }
            Ok(())
        })?;
        self.keep(old, path)?;
        edited.iter().for_each(|path| self.site.note_conflict(path));
        Ok(())
    }

    /// Moves `from` to `path` in the directory of kept files.
    fn keep(&mut self, from: &Path, path: &Path) -> ExtractResult<()> {
        let kept = match &mut self.kept {
            Some(kept) => kept,
            none => none.insert(Rc::new(self.site.create_kept()?)),
        };
        let (parent, name) = split(path);
        let mut directory = kept.open("")?;
        for name in parent {
            if if_exists(directory.open(name))?.is_none() {
                self.site.reserve(0).map_err(ExtractError::Quota)?;
                directory.create(name, self.access.mode())?;
            }
            directory = directory.open(name)?;
        }
        let to = directory.join(name);
        // A directory can follow the edited files that were deleted from it.
        if to.symlink_metadata().is_ok() {
            self.kept = None;
            return self.keep(from, path);
        }
        rename_new(from, &to).map_err(|error| {
            ExtractError::from(error).context("cannot keep what has its name".into())
        })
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
