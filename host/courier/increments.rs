//! The increments that a destination has of a folder. It notices those that are lost or damaged,
//! and reports the others.

use compute_folders::{FolderHistory, FolderReport, IncrementState};

use super::Courier;
use super::store::{CourierStoreError, ReceivedFolder, StoredIncrement};
use crate::storage::{StorageError, if_exists, warn};

impl Courier {
    /// Returns the increments of a folder by id, and forgets each one whose bundle is gone.
    pub(crate) fn held_increments(
        &self,
        folder: &ReceivedFolder,
    ) -> Result<Vec<StoredIncrement>, CourierStoreError> {
        let _no_pruning = self.lock_file(&folder.file);
        let mut held = Vec::new();
        for increment in self.store.increments(folder)? {
            let path = self.store.path_of(&increment);
            let found = if_exists(path.metadata()).map_err(StorageError::at(&path))?;
            if found.is_some_and(|it| increment.is_pruned || it.len() == increment.bundle.bytes) {
                held.push(increment);
            } else {
                self.store.verify_received(&increment.bundle)?;
                self.quotas.drop_received(&self.store, &folder.carrier, &increment.receipt)?;
                self.store.forget_increment(folder, &increment)?;
            }
        }
        Ok(held)
    }

    pub(crate) fn history_of(&self, held: &[StoredIncrement]) -> FolderHistory {
        let mut history = FolderHistory::default();
        for increment in held {
            history.add(increment.span.last, self.store.path_of(increment), increment.is_pruned);
        }
        history
    }

    /// Returns the held increments, after reading the files of each that may have become complete.
    pub(crate) fn checked_increments(
        &self,
        folder: &ReceivedFolder,
    ) -> Result<Vec<StoredIncrement>, CourierStoreError> {
        loop {
            let mut held = self.held_increments(folder)?;
            match self.check_due(folder, &mut held)? {
                Some(failed) => self.remove_cause(folder, &failed, &held)?,
                None => return Ok(held),
            }
        }
    }

    /// Ends at the first increment that meets damage, and returns it.
    fn check_due(
        &self,
        folder: &ReceivedFolder,
        held: &mut [StoredIncrement],
    ) -> Result<Option<StoredIncrement>, CourierStoreError> {
        let mut history = self.history_of(held);
        for increment in held.iter_mut().filter(|increment| !increment.is_pruned) {
            let checked = match increment.state {
                IncrementState::Complete => continue,
                IncrementState::Lacks(id) if !history.has(id) => continue,
                _ => history.check(increment.span.last),
            };
            if let Some(error) = checked.as_ref().err().filter(|it| it.raw_os_error().is_none()) {
                warn(format_args!("cannot use the bundle {}: {error}", increment.receipt));
                return Ok(Some(increment.clone()));
            }
            increment.state = checked.map_err(StorageError::at(&self.store.path_of(increment)))?;
            self.store.update_increment(folder, increment.span, |it| it.state = increment.state)?;
        }
        Ok(None)
    }

    /// Moves the damaged sources of an increment aside. If there are none, it was sent wrong.
    fn remove_cause(
        &self,
        folder: &ReceivedFolder,
        failed: &StoredIncrement,
        held: &[StoredIncrement],
    ) -> Result<(), CourierStoreError> {
        let manifest = self.history_of(held).manifest(failed.span.last);
        let mut sources = manifest.map(|manifest| manifest.sources()).unwrap_or_default();
        sources.insert(failed.span.last);
        let mut are_intact = true;
        for source in held.iter().filter(|it| !it.is_pruned && sources.contains(&it.span.last)) {
            are_intact &= self.store.verify_received(&source.bundle)?;
        }
        if are_intact {
            self.quotas.drop_received(&self.store, &folder.carrier, &failed.receipt)?;
            self.store.forget_increment(folder, failed)?;
        }
        Ok(())
    }

    /// Returns the report about a folder, and whether a complete increment waits for the inbox.
    pub(crate) fn report_on(
        &self,
        folder: &ReceivedFolder,
    ) -> Result<(FolderReport, bool), CourierStoreError> {
        let (mut report, mut is_unpublished) = (FolderReport::default(), false);
        for increment in self.checked_increments(folder)? {
            let lacks = match increment.state {
                IncrementState::Lacks(id) => Some(id),
                IncrementState::Unchecked => Some(increment.span.last),
                IncrementState::Complete => None,
            };
            report.add(increment.span, increment.is_pruned, lacks);
            let waits = self.store.unpublished(&folder.carrier, &increment.receipt)?.is_some();
            is_unpublished |= waits && lacks.is_none();
        }
        Ok((report, is_unpublished))
    }
}
