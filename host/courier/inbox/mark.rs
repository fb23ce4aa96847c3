//! `MarkedInbox`: the inbox, after a comparison of its mark with the store's.
//!
//! 1. If the marks differ, or the inbox's is a copy, each folder of increments is put in doubt.
//! 2. Both get a new mark.
//! 3. At its next use, such a folder is compared with the files in the inbox.
//! 4. After a loss, its report lets the sender list all files again, with the content that is gone.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_folders::{InboxComparison, InboxCopies, IncrementManifest};
use parking_lot::Mutex;

use super::directory::InboxDirectory;
use crate::Courier;
use crate::base::random::random_bytes;
use crate::increments::HeldFolder;
use crate::key::KeyName;
use crate::storage::warn;
use crate::store::{
    CourierStoreError, FoundMark, InboxDoubt, InboxFolder, InboxMark, MarkOrigin, ReceivedFolder,
    list_of,
};
use crate::wire::{BundleName, CourierFileId};

/// The place of an inbox.
pub struct InboxLocation {
    pub path: PathBuf,
    /// The node's state directory.
    pub state: PathBuf,
    /// Locked while the mark is compared or changed.
    pub marking: Mutex<()>,
}

pub struct MarkedInbox<'a> {
    courier: &'a Courier,
    location: &'a InboxLocation,
    pub directory: InboxDirectory,
}

impl<'a> MarkedInbox<'a> {
    pub fn open(courier: &'a Courier, location: &'a InboxLocation) -> anyhow::Result<Self> {
        let InboxLocation { path, state, marking } = location;
        let _marking = marking.lock();
        let was_used = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
        let directory = InboxDirectory::open(path, state, courier.settings.private_files)?;
        let inbox = Self { courier, location, directory };
        let mark = match courier.store.inbox_mark()? {
            Some(mark) => mark,
            None if was_used => inbox.adopt(InboxDoubt::Adopted)?,
            None => inbox.adopt(InboxDoubt::Lost)?,
        };
        inbox.compare(mark, 0, None)?;
        Ok(inbox)
    }

    /// Raises the counter, because the store is to rely on the files that the inbox has now.
    /// `merged` is a folder whose files have just changed.
    pub fn advance(&self, merged: Option<(ReceivedFolder, InboxFolder)>) -> anyhow::Result<()> {
        let _marking = self.location.marking.lock();
        self.compare(self.courier.store.inbox_mark()?.context("the store has no mark")?, 1, merged)
    }

    /// Records the folders that 0.6.0 has pruned, and returns the store's first mark.
    fn adopt(&self, doubt: fn(u64) -> InboxDoubt) -> anyhow::Result<InboxMark> {
        let store = &self.courier.store;
        let mut mark = InboxMark::new(u64::from_le_bytes(random_bytes()?));
        for folder in store.received_folders()? {
            let increments = store.increments(&folder)?;
            let mut pruned = increments.iter().filter(|(increment, _)| increment.is_pruned);
            if let Some(name) = pruned.find_map(|(it, _)| name_of(&folder, &store.path_of(it)))
                && let Some(peer) = self.courier.peers().of_key(&folder.carrier)
            {
                let record = InboxFolder::new(peer.name.clone(), name);
                let record = InboxFolder { doubt: Some(doubt(1)), ..record };
                store.update_inbox_folder(&folder, |it| *it = Some(record))?;
                mark.counter = 1;
            }
        }
        if mark.counter > 0 {
            mark.write(&self.directory.root).with_context(|| self.cannot_mark())?;
        }
        Ok(mark)
    }

    /// The inbox gets its mark before the store. So after a crash it is newer, and not lost.
    fn compare(
        &self,
        recorded: InboxMark,
        step: u64,
        merged: Option<(ReceivedFolder, InboxFolder)>,
    ) -> anyhow::Result<()> {
        let store = &self.courier.store;
        let root = &self.directory.root;
        let FoundMark { counter: found, origin } =
            recorded.read(root).with_context(|| self.cannot_mark())?;
        let mut mark = recorded.clone();
        mark.set_path(&std::path::absolute(&self.location.path)?);
        mark.counter = mark.counter.saturating_add(step);
        if found != recorded.counter || origin == MarkOrigin::Copy {
            mark.counter = found.max(recorded.counter).saturating_add(1);
            for (folder, _) in store.inbox_folders()? {
                store.update_inbox_folder(&folder, |record| {
                    let Some(InboxFolder { doubt, merged_at, .. }) = record else { return };
                    let kind = if (1..*merged_at).contains(&found) {
                        InboxDoubt::Outdated
                    } else if origin == MarkOrigin::Copy {
                        InboxDoubt::Copied
                    } else if found > recorded.counter {
                        InboxDoubt::Adopted
                    } else {
                        InboxDoubt::Lost
                    };
                    *doubt = (*doubt).max(Some(kind(mark.counter)));
                })?;
            }
            if found == 0 {
                warn(format_args!(
                    "the inbox `{}` is empty or replaced; `node courier save` writes the folders \
                    that the store still has, and so does their peer's `send --again`",
                    self.location.path.display()
                ));
            }
        }
        if mark.counter != recorded.counter || origin == MarkOrigin::Unproven {
            mark.write(root).with_context(|| self.cannot_mark())?;
        }
        if mark != recorded {
            store.set_inbox_mark(&mark, merged)?;
        }
        Ok(())
    }

    fn cannot_mark(&self) -> String {
        format!("cannot use the mark of the inbox `{}`", self.location.path.display())
    }

    /// Lets a folder read its pruned content here, and settles a doubt about it.
    pub fn attach(&self, held: &mut HeldFolder<'_>) -> Result<(), CourierStoreError> {
        let Some(record) = held.records.in_inbox.clone() else { return Ok(()) };
        let peers = self.courier.peers();
        let peer = peers.of_key(&held.folder.carrier).map_or(&record.peer, |peer| &peer.name);
        let copies = self.copies(peer, &record.name);
        held.records.history.use_inbox(Some(copies.map_err(at(&self.location.path))?));
        match record.doubt {
            Some(doubt) => self.settle(held, doubt, &record),
            None => Ok(()),
        }
    }

    fn copies(&self, peer: &KeyName, name: &str) -> io::Result<InboxCopies> {
        Ok(InboxCopies::new(self.directory.root.open("")?, peer.as_str(), name))
    }

    fn settle(
        &self,
        held: &mut HeldFolder<'_>,
        doubt: InboxDoubt,
        record: &InboxFolder,
    ) -> Result<(), CourierStoreError> {
        let store = &self.courier.store;
        let is_adopted = matches!(doubt, InboxDoubt::Adopted(_));
        let comparison =
            if is_adopted { InboxComparison::Metadata } else { InboxComparison::Content };
        let missing = held.records.history.missing_files(comparison, &|| false);
        let is_lost = !is_adopted && !missing.increments.is_empty();
        let files = if is_lost { missing.paths.len() as u64 } else { 0 };
        let is_partial = !is_lost
            && matches!(doubt, InboxDoubt::Copied(_))
            && held.records.history.lacks_stored_file();
        if is_lost {
            warn(format_args!(
                "{}: {}",
                record.loss(&self.location.path, files),
                list_of(&missing)
            ));
        } else if is_partial {
            let InboxFolder { peer, name, .. } = record;
            warn(format_args!(
                "the inbox `{}` is a copy that lacks files of `{peer}/{name}`; the next `node \
                courier send --incremental` on `{peer}` restores them",
                self.location.path.display()
            ));
        }
        if is_lost || is_partial || matches!(doubt, InboxDoubt::Outdated(_)) {
            let newest = held.records.increments.last_key_value().map_or(0, |(id, _)| *id);
            store.update_inbox_folder(&held.folder, |record| {
                let Some(record) = record else { return };
                record.lost_up_to = newest;
                record.lost_files = files;
            })?;
        }
        store.mark_removed(&held.folder, missing.increments)?;
        store.update_inbox_folder(&held.folder, |record| {
            // The inbox may have been replaced once more meanwhile.
            let Some(record) = record else { return };
            record.doubt.take_if(|it| *it == doubt);
        })?;
        held.reload()
    }
}

/// Returns the name of a folder from the manifest of its increment, unless that is damaged.
pub fn name_of(folder: &ReceivedFolder, increment: &Path) -> Option<String> {
    let name = IncrementManifest::read(increment).ok()?.head.name;
    let parsed: BundleName = format!("{name}/").parse().ok()?;
    (CourierFileId::of_name(&parsed) == folder.file).then_some(name)
}

fn at(path: &Path) -> impl Fn(io::Error) -> CourierStoreError {
    move |cause| crate::storage::StorageError::at(path)(cause).into()
}
