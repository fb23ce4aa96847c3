//! The increments that a destination has of a folder. It notices those that are lost or damaged,
//! and reports the others.
//!
//! The records of a folder are read once, and then follow each delivery in memory. So a delivery's
//! cost does not follow their number. They are read again after any rarer change of the store.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::Arc;

use compute_folders::{
    FolderHistory, FolderReport, INDEX_BYTES_MAX, IncrementContent, IncrementSpan, IncrementState,
};
use parking_lot::Mutex;

use super::Courier;
use super::store::{
    CourierStoreError, InboxFolder, ReceivedFolder, StoredIncrement, UnpublishedBundle,
};
use crate::storage::{StorageError, if_exists, warn};

/// Limit on the folders that stay in memory while they are not in use.
const FOLDERS_MAX: usize = 256;

/// Stored increments whose lengths one reply checks, in turn.
const AUDITED_AT_ONCE: usize = 64;

/// The folders in memory. No owner: a carrier that displaces a folder only makes the node read it
/// again, and the folders in use are limited by the delivery slots.
#[derive(Default)]
pub struct HeldFolders(Mutex<HashMap<ReceivedFolder, Arc<Mutex<FolderRecords>>>>);

#[derive(Default)]
pub struct FolderRecords {
    /// The store's revision at which they were read.
    revision: Option<u64>,
    pub increments: BTreeMap<u64, StoredIncrement>,
    pub history: FolderHistory,
    pub in_inbox: Option<InboxFolder>,
    /// The increments that wait for the inbox.
    pub waiting: BTreeMap<u64, UnpublishedBundle>,
    /// The increments that have arrived while the node had no inbox.
    pub without_inbox: Vec<IncrementSpan>,
    /// The increments that have arrived since the last merge. `None` if that is not known.
    pub arrived: Option<BTreeSet<u64>>,
    /// The increments whose last merge has lacked a part of a database, or lost content.
    pub to_list_again: BTreeSet<u64>,
    /// The stored increments that are not known to be complete.
    incomplete: BTreeSet<u64>,
    /// The report without these.
    report: FolderReport,
    /// The last increment whose length was checked.
    audited: u64,
}

/// A folder that no other thread uses meanwhile.
pub struct HeldFolder<'a> {
    pub courier: &'a Courier,
    pub folder: ReceivedFolder,
    pub records: &'a mut FolderRecords,
}

impl HeldFolders {
    /// Returns the records of a folder, which may be outdated. `prune` locks them while it removes
    /// a bundle, because a missing bundle would count as lost.
    pub fn of(&self, folder: &ReceivedFolder) -> Arc<Mutex<FolderRecords>> {
        let mut folders = self.0.lock();
        let records = folders.entry(*folder).or_default().clone();
        let is_idle = |records: &Arc<_>| Arc::strong_count(records) == 1;
        let idle = folders.values().filter(|records| is_idle(records));
        let bytes: usize = idle.map(|records| records.lock().history.memory_bytes()).sum();
        if folders.len() > FOLDERS_MAX || bytes > INDEX_BYTES_MAX {
            folders.retain(|_, records| !is_idle(records));
        }
        records
    }
}

impl Courier {
    /// Does `work` with a folder. `arrived` is an increment that the store may have got just now.
    pub(crate) fn with_folder<T>(
        &self,
        folder: ReceivedFolder,
        arrived: Option<IncrementSpan>,
        work: impl FnOnce(&mut HeldFolder<'_>) -> Result<T, CourierStoreError>,
    ) -> Result<T, CourierStoreError> {
        let records = self.folders.of(&folder);
        let mut held = HeldFolder { courier: self, folder, records: &mut records.lock() };
        let result = held.update(arrived).and_then(|()| work(&mut held));
        held.records.history.use_inbox(None);
        if result.is_err() {
            held.records.revision = None;
        }
        result
    }
}

impl HeldFolder<'_> {
    fn update(&mut self, arrived: Option<IncrementSpan>) -> Result<(), CourierStoreError> {
        let store = &self.courier.store;
        if self.records.revision != Some(store.revision()) {
            return self.reload();
        }
        let Some(span) = arrived.filter(|span| !span.is_empty()) else { return Ok(()) };
        let Some(stored) = store.increment(&self.folder, span.last)? else { return Ok(()) };
        match self.records.increments.get(&span.last) {
            Some(known) if known.receipt == stored.receipt => Ok(()),
            None if !stored.is_pruned => self.add(stored, IncrementContent::Stored),
            _ => self.reload(),
        }
    }

    /// Reads the records again, and forgets each increment whose bundle is gone.
    pub fn reload(&mut self) -> Result<(), CourierStoreError> {
        let store = &self.courier.store;
        let inbox = self.records.history.use_inbox(None);
        *self.records = FolderRecords {
            revision: Some(store.revision()),
            in_inbox: store.inbox_folder(&self.folder)?,
            to_list_again: std::mem::take(&mut self.records.to_list_again),
            ..FolderRecords::default()
        };
        self.records.history.use_inbox(inbox);
        self.records.report.add_fork(self.records.in_inbox.as_ref().map_or(0, |it| it.lost_up_to));
        for (increment, content) in store.increments(&self.folder)? {
            if self.is_present(&increment)? {
                self.add(increment, content)?;
            } else {
                store.verify_received(&increment.bundle)?;
                self.forget(&increment)?;
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        increment: StoredIncrement,
        content: IncrementContent,
    ) -> Result<(), CourierStoreError> {
        let records = &mut *self.records;
        let span = increment.span;
        let id = span.last;
        let earlier = records.increments.range(..id).next_back().map(|(earlier, _)| *earlier);
        let later = records.increments.range(id..).next().map(|(_, later)| later.span);
        // The sender of an increment did not know the earlier ones within its span.
        records.report.add_fork(earlier.filter(|earlier| span.first <= *earlier).unwrap_or(0));
        records.report.add_fork(later.filter(|later| later.first <= id).map_or(0, |_| id));
        records.report.add(span);
        let is_unreachable = increment.is_pruned && self.courier.inbox.is_none();
        if content == IncrementContent::Removed || is_unreachable {
            records.report.add_removed(span);
        }
        records.history.add(id, self.courier.store.path_of(&increment), content);
        records.history.set_state(id, increment.state, &increment.merged);
        if let Some(arrived) = &mut records.arrived {
            arrived.insert(id);
        }
        if !increment.is_pruned {
            records.incomplete.extend((increment.state != IncrementState::Complete).then_some(id));
            records.without_inbox.extend(increment.lacks_inbox.then_some(span));
        }
        records.increments.insert(id, increment);
        self.update_waiting(id)
    }

    /// Reads whether an increment waits for the inbox.
    pub fn update_waiting(&mut self, id: u64) -> Result<(), CourierStoreError> {
        let records = &mut *self.records;
        let increment = &records.increments[&id];
        let waiting = self.courier.store.unpublished(&self.folder.carrier, &increment.receipt)?;
        let is_merged = increment.is_pruned || (waiting.is_none() && !increment.lacks_inbox);
        records.history.set_merged(id, (!is_merged).then(|| increment.merged.clone()));
        match waiting {
            Some(waiting) => records.waiting.insert(id, waiting),
            None => records.waiting.remove(&id),
        };
        Ok(())
    }

    /// Changes the record of an increment, in the store and here.
    pub fn update_increment(
        &mut self,
        id: u64,
        update: impl Fn(&mut StoredIncrement),
    ) -> Result<(), CourierStoreError> {
        let Some(increment) = self.records.increments.get_mut(&id) else { return Ok(()) };
        self.courier.store.update_increment(&self.folder, increment.span, &update)?;
        update(increment);
        self.records.history.set_state(id, increment.state, &increment.merged);
        if increment.state == IncrementState::Complete {
            self.records.incomplete.remove(&id);
        }
        Ok(())
    }

    fn is_present(&self, increment: &StoredIncrement) -> Result<bool, CourierStoreError> {
        let path = self.courier.store.path_of(increment);
        let found = if_exists(path.metadata()).map_err(StorageError::at(&path))?;
        Ok(found.is_some_and(|it| increment.is_pruned || it.len() == increment.bundle.bytes))
    }

    /// Removes an increment from the store, so that it counts as lost. [`Self::reload`] follows.
    fn forget(&self, increment: &StoredIncrement) -> Result<(), CourierStoreError> {
        let Courier { quotas, store, .. } = self.courier;
        quotas.drop_received(store, &self.folder.carrier, &increment.receipt)?;
        store.forget_increment(&self.folder, increment)
    }

    /// Checks that the next increments in turn are still there.
    pub fn audit(&mut self) -> Result<(), CourierStoreError> {
        let FolderRecords { increments, audited, .. } = &*self.records;
        let next = increments.range((Bound::Excluded(audited), Bound::Unbounded));
        let next = next.chain(increments.range(..=audited)).take(AUDITED_AT_ONCE);
        let mut last = 0;
        for (id, increment) in next {
            if !self.is_present(increment)? {
                return self.reload();
            }
            last = *id;
        }
        self.records.audited = last;
        Ok(())
    }

    /// Reads the files of each increment that may have become complete.
    pub fn check(&mut self) -> Result<(), CourierStoreError> {
        self.audit()?;
        while !self.check_due()? {
            self.reload()?;
        }
        Ok(())
    }

    /// Returns false if it has found a loss, and so has changed what the folder holds.
    fn check_due(&mut self) -> Result<bool, CourierStoreError> {
        let mut gone = BTreeSet::new();
        for id in self.records.incomplete.clone() {
            if !self.is_due(id) {
                continue;
            }
            let increment = &self.records.increments[&id];
            let checked = self.records.history.check_noting(id, &mut gone);
            if let Some(error) = checked.as_ref().err().filter(|it| it.raw_os_error().is_none()) {
                warn(format_args!("cannot use the bundle {}: {error}", increment.receipt));
                self.remove_cause(increment)?;
                return Ok(false);
            }
            let state =
                checked.map_err(StorageError::at(&self.courier.store.path_of(increment)))?;
            self.update_increment(id, |it| it.state = state)?;
        }
        gone.retain(|id| self.records.history.holds(*id));
        if !gone.is_empty() {
            self.courier.store.mark_removed(&self.folder, gone.iter().copied())?;
        }
        Ok(gone.is_empty())
    }

    /// Returns whether an increment is unchecked, or has got the last content that it lacked.
    fn is_due(&mut self, id: u64) -> bool {
        let FolderRecords { increments, history, .. } = &mut *self.records;
        let Some(StoredIncrement { state, .. }) = increments.get_mut(&id) else { return false };
        match state {
            IncrementState::Lacks(lacking) if history.holds(*lacking) => {
                let Ok(manifest) = history.cached_manifest(id) else { return true };
                let absent = manifest.entries.iter().find_map(|it| history.absent_source(it));
                *lacking = absent.unwrap_or(*lacking);
                absent.is_none()
            }
            state => *state == IncrementState::Unchecked,
        }
    }

    /// Moves the damaged sources of an increment aside. If there are none, it was sent wrong.
    fn remove_cause(&self, failed: &StoredIncrement) -> Result<(), CourierStoreError> {
        let manifest = self.records.history.manifest(failed.span.last);
        let mut sources = manifest.map(|manifest| manifest.sources()).unwrap_or_default();
        sources.insert(failed.span.last);
        let mut are_intact = true;
        for source in sources.iter().filter_map(|id| self.records.increments.get(id)) {
            are_intact &= source.is_pruned || self.courier.store.verify_received(&source.bundle)?;
        }
        if are_intact { self.forget(failed) } else { Ok(()) }
    }

    /// Returns the report about the folder, and whether a complete increment waits for the inbox.
    pub fn report(&mut self) -> Result<(FolderReport, bool), CourierStoreError> {
        self.check()?;
        let FolderRecords { increments, incomplete, waiting, to_list_again, .. } = &*self.records;
        let mut report = self.records.report.clone();
        // Only a fork makes a sender list the files of an acknowledged increment again.
        report.add_fork(
            to_list_again.iter().rfind(|id| waiting.contains_key(id)).map_or(0, |id| *id),
        );
        for StoredIncrement { span, state, .. } in incomplete.iter().map(|id| &increments[id]) {
            let lacks = if let IncrementState::Lacks(id) = state { *id } else { span.last };
            report.add_incomplete(*span, lacks);
        }
        report.limit();
        Ok((report, waiting.keys().any(|id| !incomplete.contains(id))))
    }
}
