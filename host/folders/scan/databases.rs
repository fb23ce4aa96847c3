//! The scan of an SQLite database. If it or a journal has changed, one increment lists all three
//! files, an absent journal as deleted. The unchanged ones need no content.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use super::files::FileReading;
use super::{FolderScan, ScannedPath};
use crate::databases::{
    DATABASE, SHARED_INDEX, SLOTS, check_unit, database_of, files_of, is_database, is_live_journal,
};
use crate::manifest::{EntryChange, FolderEntry, bytes_of, encoded};
use crate::packer::unsent;
use crate::rules::check_path;
use crate::stamp::{ChangedWhileRead, WriteStamp};

/// More than an entry has beside its path and its extents.
const ENTRY_FRAME_BYTES: usize = 160;

#[derive(Clone, Copy)]
struct DatabaseFile<'a> {
    at: ScannedPath<'a>,
    /// False for the shared index, and for an excluded journal.
    is_sent: bool,
}

impl ScannedPath<'_> {
    pub(super) fn has_journals(&self) -> bool {
        !self.within.journals.is_empty()
            && files_of(self.path)[1..].iter().any(|path| self.has_journal(path))
    }

    fn has_journal(&self, path: &Path) -> bool {
        path.file_name().is_some_and(|name| self.within.journals.contains(name))
    }
}

impl FolderScan<'_> {
    pub(super) fn is_journal(&self, path: &Path) -> bool {
        let Some((database, slot)) = database_of(path) else { return false };
        let is_other = || self.root.join(path).symlink_metadata().is_ok_and(|it| !it.is_file());
        let is_excluded = (self.excludes)(database, false)
            || (self.excludes)(path, false) && !is_live_journal(&self.root.join(path));
        is_database(&self.root.join(database))
            && !(is_excluded || slot == SHARED_INDEX && is_other())
    }

    pub(super) fn database(&mut self, database: ScannedPath<'_>) -> anyhow::Result<()> {
        let travels =
            |it: &Path| it.strip_prefix(self.root).is_ok_and(|it| !(self.excludes)(it, false));
        check_unit(&self.root.join(database.path), travels).map_err(unsent)?;
        let paths = files_of(database.path);
        let files: [_; SLOTS] = std::array::from_fn(|slot| {
            let mut at = database.within.at(&paths[slot]);
            let is_sent = slot != SHARED_INDEX && !(self.excludes)(at.path, false);
            at.record = at.record.filter(|_| is_sent || database.has_journal(at.path));
            DatabaseFile { at, is_sent }
        });
        let readings = self.read_with_retries(|scan| scan.read_database(&files))?;
        let is_listed = readings[DATABASE].as_ref().is_some_and(|it| it.content.is_some());
        if is_listed {
            let contents = readings.iter().flatten().filter_map(|it| it.content.as_ref());
            let extents = contents.map(|content| &content.extents);
            let bytes = SLOTS * (database.path.as_os_str().len() + ENTRY_FRAME_BYTES)
                + extents.clone().map(|it| encoded(it).len()).sum::<usize>();
            self.packer.make_room(SLOTS, bytes, extents.map(|it| bytes_of(it)).sum())?;
        }
        for (slot, (reading, DatabaseFile { at, .. })) in
            readings.into_iter().zip(files).enumerate()
        {
            let is_companion = slot != DATABASE;
            if let Some(mut reading) = reading {
                reading.continues |= is_companion;
                self.record(at, reading)?;
            } else if let Some(record) = at.record.filter(|_| self.needs_deletion(at)) {
                self.remove(at.path, record, is_companion)?;
            } else if is_listed && slot != SHARED_INDEX && check_path(at.path).is_ok() {
                self.packer.list(&FolderEntry {
                    path: at.path.as_os_str().as_bytes().to_vec(),
                    private_above: 0,
                    change: EntryChange::Delete,
                    extents: Vec::new(),
                    former: None,
                })?;
            }
        }
        Ok(())
    }

    fn needs_deletion(&self, absent: ScannedPath<'_>) -> bool {
        absent.record.is_some_and(|record| !self.knows_of(record, &EntryChange::Delete))
    }

    /// A database may not even grow until its journals are read.
    fn read_database(
        &mut self,
        files: &[DatabaseFile<'_>; SLOTS],
    ) -> anyhow::Result<Vec<Option<FileReading>>> {
        let database = self.root.join(files[DATABASE].at.path);
        let stamp = || Some(WriteStamp::of(&database.symlink_metadata().ok()?));
        let before = stamp();
        let mut readings = Vec::new();
        let mut has_changed = false;
        for &DatabaseFile { at, is_sent } in files {
            let reading = if is_sent { self.read(at)? } else { None };
            has_changed |= match &reading {
                Some(reading) => reading.content.is_some(),
                None => self.needs_deletion(at),
            };
            readings.push(reading);
        }
        for (reading, file) in readings.iter_mut().zip(files).filter(|_| has_changed) {
            let Some(unchanged) = reading.as_mut().filter(|it| it.content.is_none()) else {
                continue;
            };
            match self.packer.catalog.content(unchanged.digest)? {
                Some(sent) if self.packer.has_all(&sent.extents) => unchanged.content = Some(sent),
                _ => *reading = self.read(ScannedPath { is_due: true, ..file.at })?,
            }
        }
        if stamp() == before { Ok(readings) } else { Err(unsent(ChangedWhileRead)) }
    }
}
