//! Records of the folders that travel as increments, on their carrier and on their destination.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use compute_folders::{
    IncrementContent, IncrementManifest, IncrementSpan, IncrementState, MergedEntries, SentFolder,
};
use serde::{Deserialize, Serialize};

use super::bundles::Health;
use super::records::Received;
use super::unpublished::UnpublishedBundle;
use super::{CourierChange, CourierStore, CourierStoreError, decode, keys};
use crate::base::private_file;
use crate::key::PublicKey;
use crate::proof::Blob;
use crate::storage::Database;
use crate::wire::{CourierFileId, ReceiptId};

const PRUNED: &str = "pruned";

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ReceivedFolder {
    pub carrier: PublicKey,
    pub file: CourierFileId,
}

impl ReceivedFolder {
    /// Returns `None` unless the bundle is an increment.
    pub fn of(carrier: &PublicKey, received: &Received) -> Option<Self> {
        Some(Self { carrier: *carrier, file: received.increment.and(received.file())? })
    }

    fn key(&self, span: IncrementSpan) -> Vec<u8> {
        self.key_of_id(span.last)
    }

    fn key_of_id(&self, id: u64) -> Vec<u8> {
        [&keys::increments_of(&self.carrier, &self.file)[..], &id.to_be_bytes()].concat()
    }
}

/// An increment with changes. The record outlasts a pruned bundle.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredIncrement {
    pub span: IncrementSpan,
    pub receipt: ReceiptId,
    pub bundle: Blob,
    pub state: IncrementState,
    pub is_pruned: bool,
    /// True if it has arrived without an inbox. It then goes there with the folder's next one.
    pub lacks_inbox: bool,
    /// Counts only while the bundle is unpublished, or the increment is not complete.
    pub merged: MergedEntries,
}

impl StoredIncrement {
    /// Returns the path of the bundle or of its manifest, in the store at `directory`.
    pub fn path_in(directory: &Path, bundle: &Blob, is_pruned: bool) -> PathBuf {
        match is_pruned {
            true => directory.join(PRUNED).join(bundle.blake3.to_string()),
            false => CourierStore::received_path_in(directory, bundle),
        }
    }
}

impl CourierStore {
    /// Makes a change after which the records of folders in memory are outdated.
    pub(super) fn revise<T>(
        &self,
        edit: impl FnOnce(&mut CourierChange<'_>) -> Result<T, CourierStoreError>,
    ) -> Result<T, CourierStoreError> {
        let result = self.change(edit);
        self.note_revision();
        result
    }

    pub(super) fn note_revision(&self) {
        self.revision.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::SeqCst)
    }

    pub(crate) fn path_of(&self, increment: &StoredIncrement) -> PathBuf {
        StoredIncrement::path_in(&self.directory, &increment.bundle, increment.is_pruned)
    }

    /// Keeps the manifest of an increment, so that it does not count as lost without its bundle.
    pub(crate) fn mark_pruned(
        &self,
        folder: &ReceivedFolder,
        span: IncrementSpan,
        bundle: &Blob,
    ) -> Result<(), CourierStoreError> {
        let directory = self.directory.join(PRUNED);
        let path = StoredIncrement::path_in(&self.directory, bundle, true);
        let keep = || {
            private_file::make_directory(&directory)?;
            let (file, name) = private_file::temporary_in(&directory, ".tmp")?.into_parts();
            IncrementManifest::copy(&self.received_path(bundle), file)?.sync_all()?;
            name.persist(&path)?;
            private_file::sync_directory(&directory)
        };
        match keep() {
            Ok(()) => self.update_increment(folder, span, |it| it.is_pruned = true),
            // A missing or damaged bundle is lost in any case.
            Err(_) if !self.verify_received(bundle)? => Ok(()),
            Err(cause) => Err(CourierStoreError::at(&path)(cause)),
        }
    }

    pub(crate) fn sent_folder(
        &self,
        destination: &PublicKey,
        folder: &CourierFileId,
    ) -> Result<Option<SentFolder>, CourierStoreError> {
        self.get(&keys::sent_folder(destination, folder))
    }

    /// Returns the record after the change.
    pub(crate) fn update_sent_folder(
        &self,
        destination: &PublicKey,
        folder: &CourierFileId,
        update: impl FnOnce(&mut SentFolder),
    ) -> Result<SentFolder, CourierStoreError> {
        let key = keys::sent_folder(destination, folder);
        self.change(|change| {
            let former: SentFolder = change.get(&key)?.unwrap_or_default();
            let mut sent = former.clone();
            update(&mut sent);
            if sent != former {
                change.put(key, &sent);
            }
            Ok(sent)
        })
    }

    /// Returns the increments of a folder by id.
    pub(crate) fn increments(
        &self,
        folder: &ReceivedFolder,
    ) -> Result<Vec<(StoredIncrement, IncrementContent)>, CourierStoreError> {
        increments_in(&self.database, folder)
    }

    pub(crate) fn increment(
        &self,
        folder: &ReceivedFolder,
        id: u64,
    ) -> Result<Option<StoredIncrement>, CourierStoreError> {
        self.get(&folder.key_of_id(id))
    }

    /// Records that the inbox does not hold the content of these increments, once they are pruned.
    pub(crate) fn mark_removed(
        &self,
        folder: &ReceivedFolder,
        ids: impl IntoIterator<Item = u64>,
    ) -> Result<(), CourierStoreError> {
        self.revise(|change| {
            for id in ids {
                change.mark(keys::removed(&folder.key_of_id(id)));
            }
            Ok(())
        })
    }

    pub(crate) fn update_increment(
        &self,
        folder: &ReceivedFolder,
        span: IncrementSpan,
        update: impl FnOnce(&mut StoredIncrement),
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            if let Some(mut increment) = change.get(&folder.key(span))? {
                update(&mut increment);
                change.put(folder.key(span), &increment);
            }
            Ok(())
        })
    }

    /// Lets an increment that has arrived without an inbox wait for one.
    pub(crate) fn queue_for_inbox(
        &self,
        folder: &ReceivedFolder,
        span: IncrementSpan,
        record: &UnpublishedBundle,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            let stored = change.get::<StoredIncrement>(&folder.key(span))?;
            if let Some(increment) = stored.filter(|it| !it.is_pruned) {
                change.put(keys::unpublished(&folder.carrier, &increment.receipt), record);
                change.put(folder.key(span), &StoredIncrement { lacks_inbox: false, ..increment });
            }
            Ok(())
        })
    }

    /// Returns whether a received bundle is intact, and moves a damaged one aside.
    pub(crate) fn verify_received(&self, bundle: &Blob) -> Result<bool, CourierStoreError> {
        let health = self.received.verify(&bundle.blake3, bundle.bytes)?;
        if health == Health::Damaged {
            self.received.quarantine(&bundle.blake3)?;
        }
        Ok(health == Health::Intact)
    }

    /// Removes all records of a dropped increment, so that it can arrive again.
    pub(crate) fn forget_increment(
        &self,
        folder: &ReceivedFolder,
        increment: &StoredIncrement,
    ) -> Result<(), CourierStoreError> {
        let (carrier, id) = (&folder.carrier, &increment.receipt);
        let key = keys::received(carrier, id);
        self.revise(|change| {
            if let Some(dropped) = change.get::<Received>(&key)?.filter(|it| !it.is_stored) {
                change.remove(keys::dropped(dropped.wanted_until_ms(), carrier, id));
                change.remove_live(key, &dropped);
            }
            change.remove(keys::removed(&folder.key(increment.span)));
            change.remove(folder.key(increment.span));
            Ok(())
        })
    }
}

pub(super) fn increments_in(
    database: &Database,
    folder: &ReceivedFolder,
) -> Result<Vec<(StoredIncrement, IncrementContent)>, CourierStoreError> {
    let mut increments = Vec::new();
    for pair in database.prefixed(&keys::increments_of(&folder.carrier, &folder.file)) {
        let (key, value) = pair?;
        let increment: StoredIncrement = decode(database, &value)?;
        let content = match increment.is_pruned {
            false => IncrementContent::Stored,
            true if database.get(&keys::removed(&key))?.is_some() => IncrementContent::Removed,
            true => IncrementContent::InInbox,
        };
        increments.push((increment, content));
    }
    Ok(increments)
}

impl CourierChange<'_> {
    /// Adds a received bundle to its folder, if it is an increment with changes.
    pub(super) fn put_increment(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        of: &Received,
        lacks_inbox: bool,
    ) {
        let span = of.increment.filter(|span| !span.is_empty());
        let Some((folder, span)) = ReceivedFolder::of(carrier, of).zip(span) else { return };
        let increment = StoredIncrement {
            span,
            receipt: *id,
            bundle: of.bundle,
            state: IncrementState::Unchecked,
            is_pruned: false,
            lacks_inbox,
            merged: MergedEntries::default(),
        };
        self.put(folder.key(span), &increment);
    }
}
