//! `FolderScan`: compares a folder with its catalog, and packs each difference.

mod drives;
mod files;
mod databases;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{anyhow, ensure};

use crate::attributes::FileAttributes;
use crate::base::node_files::NodeFiles;
use crate::catalog::PathRecord;
use crate::manifest::{ContentExtent, EntryChange, FolderEntry, FolderItem, FormerVersion};
use crate::packer::{IncrementPacker, UnsentEntry, unsent};
use crate::rules::{UNKNOWN_KIND, check_path, check_target};
use crate::stamp::{WriteStamp, keeps_stamps};
use crate::storage::if_exists;

pub struct FolderScan<'a> {
    /// The canonical path of the folder.
    pub root: &'a Path,
    /// Gets a path below the folder, and whether it is a directory.
    pub excludes: &'a dyn Fn(&Path, bool) -> bool,
    /// True if the receiver is to delete what the folder no longer has.
    pub deletes: bool,
    pub nodes: &'a NodeFiles,
    pub is_interrupted: &'a AtomicBool,
    pub packer: IncrementPacker<'a>,
    pub on_note: &'a mut dyn FnMut(&Path, ScanNote),
}

/// A finding about one path below the folder.
#[derive(Debug)]
pub enum ScanNote {
    /// A file or link has an entry.
    Listed,
    Deleted,
    /// A file is no longer sent, and the receiver's copy stays.
    Gone,
    Excluded,
    /// A file is sent with the length that it had when it was opened.
    Grown,
    /// Neither the folder nor, as far as is known, the destination has this file any more.
    Lost,
    Unsent(anyhow::Error),
}

/// A path in the folder, with what is known about it.
#[derive(Clone, Copy)]
struct ScannedPath<'a> {
    path: &'a Path,
    record: Option<&'a PathRecord>,
    within: &'a ScannedDirectory,
    /// True if it is to be listed even if the destination has it.
    is_due: bool,
}

#[derive(Default)]
struct ScannedDirectory {
    records: BTreeMap<OsString, PathRecord>,
    /// Present and former files that are scanned together with their database.
    journals: BTreeSet<OsString>,
    private_above: u128,
    keeps_stamps: bool,
    /// `None` above the folder.
    device: Option<u64>,
}

impl ScannedDirectory {
    fn at<'a>(&'a self, path: &'a Path) -> ScannedPath<'a> {
        let record = self.records.get(path.file_name().unwrap_or_default());
        ScannedPath { path, record, within: self, is_due: false }
    }
}

impl FolderScan<'_> {
    pub fn run(mut self) -> anyhow::Result<()> {
        let records = self.packer.catalog.records_in(None)?;
        let above = ScannedDirectory { records, ..ScannedDirectory::default() };
        self.directory(above.at(Path::new("")), &self.root.metadata()?)?;
        self.packer.finish()
    }

    fn directory(&mut self, at: ScannedPath<'_>, metadata: &Metadata) -> anyhow::Result<()> {
        let from = self.root.join(at.path);
        let names = self.names_in(&from).map_err(unsent)?;
        let is_private = FileAttributes::of(metadata).is_private;
        let private_above =
            at.within.private_above | u128::from(is_private) << at.path.iter().count();
        let records = self.packer.catalog.records_in(Some(at.path))?;
        let is_journal = |name: &&OsString| self.is_journal(&at.path.join(name));
        let journals = names.iter().chain(records.keys()).filter(is_journal).cloned().collect();
        let keeps_stamps = keeps_stamps(&from);
        let device = Some(metadata.dev());
        let within = ScannedDirectory { records, journals, private_above, keeps_stamps, device };
        self.check_drive(at, &within, &names, metadata)?;
        self.put_other(at, FolderItem::Directory { is_private })?;
        // Removals come first: on a receiver that ignores case, `a` may be renamed to `A`.
        for (name, record) in &within.records {
            if !names.contains(name) && !within.journals.contains(name) {
                self.remove(&at.path.join(name), record, self.deletes)?;
            }
        }
        for name in names.difference(&within.journals) {
            let path = &at.path.join(name);
            let scanned = self.entry(within.at(path));
            ensure!(!self.is_interrupted.load(Ordering::Relaxed), "interrupted");
            if let Err(error) = scanned {
                (self.on_note)(path, ScanNote::Unsent(error.downcast::<UnsentEntry>()?.0));
            }
        }
        Ok(())
    }

    fn names_in(&self, directory: &Path) -> io::Result<BTreeSet<OsString>> {
        self.nodes.check(File::open(directory)?)?;
        fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn entry(&mut self, at: ScannedPath<'_>) -> anyhow::Result<()> {
        let from = self.root.join(at.path);
        let mut metadata = if_exists(from.symlink_metadata()).map_err(unsent)?;
        if metadata.take_if(|it| (self.excludes)(at.path, it.is_dir())).is_some() {
            (self.on_note)(at.path, ScanNote::Excluded);
        }
        let Some(metadata) = metadata else {
            return at.record.map_or(Ok(()), |record| self.remove(at.path, record, false));
        };
        check_path(at.path).map_err(unsent)?;
        if metadata.is_dir() {
            return self.directory(at, &metadata);
        }
        if let Some(record) = at.record {
            self.remove_below(at.path, record, self.deletes)?;
        }
        if metadata.is_symlink() {
            let target = fs::read_link(from).map_err(unsent)?.into_os_string().into_vec();
            check_target(at.path, &target).map_err(unsent)?;
            self.put_other(at, FolderItem::Link { target })
        } else if metadata.is_file() {
            self.file(at, &metadata)
        } else {
            Err(unsent(anyhow!(UNKNOWN_KIND)))
        }
    }

    /// Returns the record of a path, if the destination has or gets that version.
    fn delivered<'r>(&self, at: ScannedPath<'r>) -> Option<&'r PathRecord> {
        let record = at.record.filter(|it| it.removal.is_none() && !at.is_due);
        record.filter(|it| !self.packer.destination.doubts(&it.needs))
    }

    /// Lists a directory or a link, unless the destination has it.
    fn put_other(&mut self, at: ScannedPath<'_>, item: FolderItem) -> anyhow::Result<()> {
        if self.delivered(at).is_some_and(|record| record.item == item) {
            return Ok(());
        }
        let continues = at.record.is_some_and(|it| matches!(it.item, FolderItem::Link { .. }));
        self.put(at, item, Vec::new(), continues, None)
    }

    fn put(
        &mut self,
        at: ScannedPath<'_>,
        item: FolderItem,
        extents: Vec<ContentExtent>,
        continues: bool,
        stamp: Option<WriteStamp>,
    ) -> anyhow::Result<()> {
        let mut needs: BTreeSet<u64> = extents.iter().map(|extent| extent.increment).collect();
        let entry = FolderEntry {
            path: at.path.as_os_str().as_bytes().to_vec(),
            private_above: at.within.private_above,
            change: EntryChange::Put(item.clone()),
            extents,
            former: at.record.filter(|_| continues).and_then(version_of),
        };
        needs.insert(self.packer.list(&entry)?);
        if !entry.is_directory() {
            (self.on_note)(at.path, ScanNote::Listed);
        }
        if !continues && at.record.is_some_and(|record| self.is_lost(record)) {
            (self.on_note)(at.path, ScanNote::Lost);
        }
        let record = PathRecord { item, needs: needs.into_iter().collect(), stamp, removal: None };
        self.packer.catalog.replace(at.path, at.record, &record)
    }

    fn is_lost(&self, record: &PathRecord) -> bool {
        record.item.file_digest().is_some() && !self.packer.destination.delivers(&record.needs)
    }

    /// Returns whether the destination has or gets this removal of an item.
    fn knows_of(&self, record: &PathRecord, change: &EntryChange) -> bool {
        let removal = record.removal.as_ref();
        removal
            .is_some_and(|(known, id)| known == change && !self.packer.destination.doubts(&[*id]))
    }

    /// Lists the removal of an item and all below it, unless the destination knows of it.
    fn remove(&mut self, path: &Path, record: &PathRecord, deletes: bool) -> anyhow::Result<()> {
        let is_directory = matches!(record.item, FolderItem::Directory { .. });
        let deletes = deletes && !(self.excludes)(path, is_directory);
        self.remove_below(path, record, deletes)?;
        let was_deleted = record.is_deleted();
        let change = if deletes || was_deleted { EntryChange::Delete } else { EntryChange::Gone };
        let mut needs = record.needs.clone();
        if change == EntryChange::Gone && self.is_lost(record) {
            (self.on_note)(path, ScanNote::Lost);
            needs.clear();
        } else if self.knows_of(record, &change) {
            return Ok(());
        }
        let id = self.packer.list(&FolderEntry {
            path: path.as_os_str().as_bytes().to_vec(),
            private_above: 0,
            change: change.clone(),
            extents: Vec::new(),
            former: version_of(record).filter(|_| change == EntryChange::Delete),
        })?;
        if !is_directory && record.removal.as_ref().is_none_or(|(known, _)| *known != change) {
            (self.on_note)(path, if deletes { ScanNote::Deleted } else { ScanNote::Gone });
        }
        let item = record.item.clone();
        let removed = PathRecord { item, needs, stamp: None, removal: Some((change, id)) };
        self.packer.catalog.replace(path, Some(record), &removed)
    }

    fn remove_below(&mut self, path: &Path, of: &PathRecord, deletes: bool) -> anyhow::Result<()> {
        if matches!(of.item, FolderItem::Directory { .. }) {
            for (name, record) in self.packer.catalog.records_in(Some(path))? {
                self.remove(&path.join(name), &record, deletes)?;
            }
        }
        Ok(())
    }
}

/// Returns `None` for a directory, and for a file that is known to be lost.
fn version_of(record: &PathRecord) -> Option<FormerVersion> {
    Some(FormerVersion { digest: record.item.digest()?, increment: *record.needs.last()? })
}

#[cfg(test)]
mod tests;
