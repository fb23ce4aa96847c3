//! The merge of an SQLite database and its companions as one unit.
//!
//! 1. The entries of a unit are collected, and completed from the history.
//! 2. The unit waits while a program has the database open.
//! 3. If the database is as its sender has it, only its journals change.
//! 4. Otherwise all its files move to the kept ones. The database leaves first and returns last,
//!    and an empty directory has its name meanwhile. So neither a kill nor a program that opens it
//!    pairs files of two versions.
//! 5. The displaced files are examined. They stay together if one is edited.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::anyhow;

use super::{EntryPlace, FolderMerge, KeptFile, StagedChange, Stages, split};
use crate::connections::ClosedDatabase;
use crate::databases::{DATABASE, SHARED_INDEX, SLOTS, database_of, files_of, is_database};
use crate::digest::Digest;
use crate::digest_at;
use crate::error::{ExtractError, ExtractResult};
use crate::file_tree::rename_new;
use crate::history::{DatabaseVersion, IncrementEntry};
use crate::manifest::{EntryChange, FolderEntry, FolderItem};
use crate::rules::check_replaceable;
use crate::stamp::WriteStamp;
use crate::unit_move::{is_file_or_link, move_unit, reserve_name};

const UNPAIRED: &str = "a database appears only with its journal of the same moment, and one of \
    them is not here; send the folder again";

/// The entries of one merge that belong to databases.
pub(super) struct DatabaseEntries<'e> {
    entries: &'e [(&'e FolderEntry, EntryPlace)],
    /// The entries that change the folder.
    by_path: HashMap<&'e Path, &'e FolderEntry>,
    units: BTreeMap<&'e Path, ListedUnit>,
}

#[derive(Default)]
struct ListedUnit {
    /// The slot of each entry, by its index.
    slots: BTreeMap<usize, usize>,
    /// False for what may be journals of a database that only the history has.
    is_certain: bool,
}

pub(super) struct StagedUnit {
    /// The path of the database, which begins with the folder's name.
    path: PathBuf,
    slots: [Option<IncrementEntry>; SLOTS],
    /// The staged files.
    new: [PathBuf; SLOTS],
    /// True if the folder may have this database already, so that it is not staged yet.
    is_repeated: bool,
}

/// The origin of a file that a unit replaces.
#[derive(Clone, Copy, PartialEq)]
enum ReplacedFile {
    /// The file is absent, has no data, or can be restored.
    Needless,
    OfSender(Option<Digest>),
    OfReceiver,
}

impl<'e> DatabaseEntries<'e> {
    pub fn new(entries: &'e [(&'e FolderEntry, EntryPlace)]) -> Self {
        let changes = entries.iter().filter(|(entry, place)| changes_folder(entry, *place));
        let by_path = changes.map(|(entry, _)| (entry.path(), *entry)).collect();
        Self { entries, by_path, units: BTreeMap::new() }
    }
}

impl StagedUnit {
    pub fn entries(&self) -> impl Iterator<Item = &FolderEntry> {
        self.slots.iter().flatten().map(|listed| &listed.entry)
    }

    fn entry(&self, slot: usize) -> Option<&FolderEntry> {
        self.slots[slot].as_ref().map(|listed| &listed.entry)
    }

    fn item(&self, slot: usize) -> Option<&FolderItem> {
        self.entry(slot)?.item()
    }

    fn remove_staged(&self) {
        for new in &self.new {
            drop(fs::remove_file(new));
        }
    }
}

impl FolderMerge<'_> {
    /// Returns whether an entry belongs to a unit, and then adds it to that.
    pub(super) fn collect(&mut self, listed: &mut DatabaseEntries<'_>, index: usize) -> bool {
        let (entry, place) = listed.entries[index];
        if !changes_folder(entry, place) {
            return false;
        }
        let path = entry.path();
        let companion = database_of(path);
        let mut candidates = companion.into_iter().chain([(path, DATABASE)]);
        let certain = candidates.find(|(database, _)| self.has_database(listed, database));
        // A killed merge may have left no database, and SQLite then creates an empty one.
        let has_data = |found: fs::Metadata| found.is_file() && found.len() > 0;
        let possible = companion.filter(|(database, _)| {
            !listed.by_path.contains_key(database)
                && !self.found_at(database).metadata().is_ok_and(has_data)
        });
        let Some((database, slot)) = certain.or(possible) else { return false };
        let unit = listed.units.entry(database).or_default();
        unit.slots.insert(index, slot);
        unit.is_certain |= certain.is_some();
        true
    }

    /// Returns whether the folder has a database at `path`, or gets one.
    fn has_database(&mut self, listed: &DatabaseEntries<'_>, path: &Path) -> bool {
        let has_journal =
            || files_of(path)[1..].iter().any(|it| listed.by_path.contains_key(&**it));
        let new = listed.by_path.get(path);
        new.is_some_and(|entry| self.history.is_database(entry).unwrap_or_else(has_journal))
            || is_database(&self.found_at(path))
    }

    /// This path may lead through links, so it serves only to recognise a database.
    fn found_at(&self, path: &Path) -> PathBuf {
        self.above.join(self.name).join(path)
    }

    /// Stages the units, and returns each with the indexes of its entries.
    pub(super) fn stage_units(
        &mut self,
        DatabaseEntries { entries, units, .. }: DatabaseEntries<'_>,
        stages: &mut Stages<'_>,
    ) -> Vec<(Vec<usize>, ExtractResult<StagedChange>)> {
        let is_partial = |unit: &ListedUnit| {
            (0..SHARED_INDEX).any(|it| !unit.slots.values().any(|at| *at == it))
        };
        let partial = units.iter().filter(|(_, unit)| is_partial(unit)).map(|(path, _)| *path);
        let mut versions = self.history.database_versions(partial);
        let mut changes = Vec::new();
        for (database, unit) in units {
            let found = versions.remove(database);
            let is_listed_whole = found.is_none();
            let mut version = found.unwrap_or_default();
            for (&index, &slot) in &unit.slots {
                if is_listed_whole || slot == SHARED_INDEX {
                    let entry = entries[index].0.clone();
                    version.slots[slot] = Some(IncrementEntry { increment: self.id, entry });
                }
            }
            let listed = version.slots[DATABASE].as_ref();
            let indexes = Vec::from_iter(unit.slots.into_keys());
            if unit.is_certain
                || listed.is_some_and(|it| self.history.is_database(&it.entry) != Some(false))
            {
                let staged = self.stage_unit(database, version, indexes[0], stages);
                changes.push((indexes, staged.map(|unit| StagedChange::Unit(Box::new(unit)))));
            } else {
                for index in indexes {
                    let (entry, place) = entries[index];
                    changes.push((vec![index], self.stage_entry(entry, place, index, stages)));
                }
            }
        }
        changes
    }

    fn stage_unit(
        &mut self,
        database: &Path,
        version: DatabaseVersion,
        index: usize,
        stages: &mut Stages<'_>,
    ) -> ExtractResult<StagedUnit> {
        let Some(listed) = version.slots[DATABASE].as_ref().filter(|_| !version.is_doubtful) else {
            return Err(self.note_unpaired(None));
        };
        // A database can wait for days, so no retry may copy it in vain.
        if let Ok(directory) = self.above.open(split(&self.name.join(database)).0) {
            self.hold(&directory.join(split(database).1))?;
        }
        let unit = StagedUnit {
            path: self.name.join(database),
            new: files_of(&self.stage_for(database, stages)?.join(index.to_string())),
            is_repeated: self.history.has_read(listed),
            slots: version.slots,
        };
        for slot in usize::from(unit.is_repeated)..SLOTS {
            self.stage_slot(&unit, slot).inspect_err(|_| unit.remove_staged())?;
        }
        Ok(unit)
    }

    fn stage_slot(&mut self, unit: &StagedUnit, slot: usize) -> ExtractResult<()> {
        let Some(IncrementEntry { increment, entry }) = &unit.slots[slot] else { return Ok(()) };
        match self.stage(entry, &unit.new[slot]) {
            // The report tells the sender only of the content that this increment lacks itself.
            Err(error) if error.is_final() && *increment != self.id => {
                Err(self.note_unpaired(Some(entry)))
            }
            staged => staged,
        }
    }

    /// `lacking` is an entry whose content is not here.
    fn note_unpaired(&mut self, lacking: Option<&FolderEntry>) -> ExtractError {
        if self.history.ends_with_scan() {
            let gone = self.unpaired.get_or_insert_default();
            let lacking = lacking.filter(|entry| self.history.absent_source(entry).is_none());
            let sources = lacking.into_iter().flat_map(FolderEntry::sources);
            gone.extend(sources.filter(|id| self.history.is_pruned(*id)));
        }
        anyhow!(UNPAIRED).into()
    }

    pub(super) fn place_unit(&mut self, unit: &StagedUnit) -> ExtractResult<()> {
        self.replace_unit(unit).inspect_err(|_| unit.remove_staged())
    }

    fn replace_unit(&mut self, unit: &StagedUnit) -> ExtractResult<()> {
        let (parent, name) = split(&unit.path);
        let directory = match unit.entries().find(|entry| entry.item().is_some()) {
            Some(entry) => self.create_directory(parent, entry.private_above)?,
            None => match self.above.open(parent) {
                Err(it) if matches!(it.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    return Ok(());
                }
                directory => directory?.into(),
            },
        };
        let old = files_of(&directory.join(name));
        for old in old.iter().filter(|old| is_file_or_link(old)) {
            check_replaceable(old, &self.nodes)?;
        }
        if unit.is_repeated && unit.item(DATABASE).is_some() {
            if self.replace_companions(unit, &old)? {
                return Ok(());
            }
            self.history.forget_files();
            self.stage_slot(unit, DATABASE)?;
            rustix::fs::syncfs(&self.staging.0).map_err(io::Error::from)?;
        }
        self.replace_all(unit, &old)
    }

    fn hold(&mut self, database: &Path) -> io::Result<Option<ClosedDatabase>> {
        self.history.close_file();
        ClosedDatabase::hold(database, &mut self.pauses)
    }

    /// Returns false, and changes nothing, unless the database can stay.
    fn replace_companions(
        &mut self,
        unit: &StagedUnit,
        old: &[PathBuf; SLOTS],
    ) -> ExtractResult<bool> {
        let stamp = old[DATABASE].symlink_metadata().ok().map(|found| WriteStamp::of(&found));
        let has_directory = unit.entries().any(FolderEntry::is_directory)
            || old.iter().any(|old| old.symlink_metadata().is_ok_and(|found| found.is_dir()));
        if has_directory
            || digest_at(&old[DATABASE]) != unit.item(DATABASE).and_then(FolderItem::digest)
        {
            return Ok(false);
        }
        // A program that opens the database meanwhile waits for the lease, and finds a whole unit.
        let Some(held) = self.hold(&old[DATABASE])? else { return Ok(false) };
        if !held.is_leased || Some(WriteStamp::of(&held.file.metadata()?)) != stamp {
            return Ok(false);
        }
        let slots = DATABASE + 1..SLOTS;
        let examine = |slot| (slot, self.examine(unit, slot, &old[slot], &unit.new[slot]));
        let former = Vec::from_iter(slots.rev().map(examine));
        if former.iter().any(|(_, former)| *former == ReplacedFile::OfReceiver) {
            return Ok(false);
        }
        for (slot, former) in former {
            if former != ReplacedFile::Needless {
                let path = &files_of(&unit.path)[slot];
                let kept = self.kept_directory(std::slice::from_ref(path))?;
                let to = kept.join(split(path).1);
                // With a link, the database is at no moment without its journal.
                fs::hard_link(&old[slot], &to).or_else(|_| rename_new(&old[slot], &to))?;
            }
            if unit.item(slot).is_some() {
                fs::rename(&unit.new[slot], &old[slot])?;
            } else if is_file_or_link(&old[slot]) {
                fs::remove_file(&old[slot])?;
            }
        }
        Ok(true)
    }

    fn replace_all(&mut self, unit: &StagedUnit, old: &[PathBuf; SLOTS]) -> ExtractResult<()> {
        if !old.iter().any(|old| is_file_or_link(old)) {
            return self.insert_unit(unit, old);
        }
        let held = self.hold(&old[DATABASE])?;
        let directory = self.kept_directory(&files_of(&unit.path))?;
        let kept = self.kept.clone();
        let displaced = files_of(&directory.join(split(&unit.path).1));
        move_unit(old, &displaced, held)?;
        let inserted = self.insert_unit(unit, old);

        let former: [_; SLOTS] =
            std::array::from_fn(|slot| self.examine(unit, slot, &displaced[slot], &old[slot]));
        if former.contains(&ReplacedFile::OfReceiver) {
            let first = displaced.iter().position(|it| is_file_or_link(it)).unwrap_or(DATABASE);
            self.site.note_conflict(&files_of(&unit.path)[first]);
        } else if let Some(directory) = kept.filter(|_| inserted.is_ok()) {
            let keeps_database = former[DATABASE] != ReplacedFile::Needless;
            for (slot, path) in files_of(&unit.path).into_iter().enumerate() {
                let renamed = match former[slot] {
                    ReplacedFile::Needless if slot == SHARED_INDEX || !keeps_database => None,
                    ReplacedFile::OfSender(Some(digest)) if unit.item(DATABASE).is_none() => {
                        Some(digest)
                    }
                    _ => continue,
                };
                self.needless.push(KeptFile { directory: directory.clone(), path, renamed });
            }
        }
        inserted
    }

    /// Fails if a program has created the database meanwhile, because that removes its journals.
    fn insert_unit(&mut self, unit: &StagedUnit, at: &[PathBuf; SLOTS]) -> ExtractResult<()> {
        if (DATABASE + 1..SLOTS).any(|slot| unit.item(slot).is_some()) {
            reserve_name(&at[DATABASE])?;
        }
        for slot in (0..SLOTS).rev() {
            if slot == DATABASE {
                // This fails for a directory with files, which `place` keeps.
                drop(fs::remove_dir(&at[DATABASE]));
            }
            let Some(entry) = unit.entry(slot) else { continue };
            if entry.is_directory() || at[slot].symlink_metadata().is_ok_and(|it| it.is_dir()) {
                self.place(entry, EntryPlace::Folder, &unit.new[slot])?;
            } else if entry.item().is_some() {
                rename_new(&unit.new[slot], &at[slot])?;
            }
        }
        Ok(())
    }

    fn examine(&mut self, unit: &StagedUnit, slot: usize, old: &Path, new: &Path) -> ReplacedFile {
        if slot == SHARED_INDEX || !old.symlink_metadata().is_ok_and(|found| found.len() > 0) {
            return ReplacedFile::Needless;
        }
        let found = digest_at(old);
        let entry = unit.entry(slot);
        if entry.is_some_and(|entry| self.is_restorable(entry, new, old, found)) {
            ReplacedFile::Needless
        } else if self.is_edit(
            &files_of(&unit.path)[slot],
            found,
            entry.and_then(FolderEntry::former_digest),
        ) {
            ReplacedFile::OfReceiver
        } else {
            ReplacedFile::OfSender(found)
        }
    }
}

fn changes_folder(entry: &FolderEntry, place: EntryPlace) -> bool {
    place == EntryPlace::Folder && entry.change != EntryChange::Gone
}
