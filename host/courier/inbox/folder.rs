//! `FolderPublisher`: merges the waiting increments of one folder into the inbox.

use std::path::Path;

use anyhow::Context as _;
use compute_folders::{
    ExtractError, ExtractResult, FolderMerge, IncrementState, MergeSite, WaitingEntries,
};
use parking_lot::RwLockReadGuard;

use super::directory::{InboxDirectory, InboxPlace};
use super::space::InboxReservation;
use super::{CourierInbox, InboxPass, NO_PEER};
use crate::Courier;
use crate::extract::TEMPORARY;
use crate::file_tree::PinnedDirectory;
use crate::key::KeyName;
use crate::store::{CourierStoreError, ReceivedFolder, StoredIncrement, UnpublishedBundle};

pub struct FolderPublisher<'a> {
    pub courier: &'a Courier,
    pub inbox: &'a CourierInbox,
    pub peer: KeyName,
    pub folder: ReceivedFolder,
    /// True if the peer has sent this name under a later key.
    pub has_successor: bool,
    pub no_pruning: Option<RwLockReadGuard<'a, ()>>,
}

struct InboxSite<'a> {
    place: &'a InboxPlace<'a>,
    reservation: InboxReservation<'a>,
    now_ms: u64,
}

impl FolderPublisher<'_> {
    pub fn run(&self, pass: InboxPass) -> Result<(), CourierStoreError> {
        let mut held = self.courier.held_increments(&self.folder)?;
        let record = UnpublishedBundle { peer: self.peer.clone(), problem: None, is_final: false };
        for increment in held.iter().filter(|it| it.lacks_inbox && !it.is_pruned) {
            self.courier.store.queue_for_inbox(&self.folder, increment.span, &record)?;
        }
        self.merge_all(&mut held, |record| pass == InboxPass::All || !record.is_final)?;
        // A later increment may have replaced the entries that an earlier one cannot write.
        self.merge_all(&mut held, |record| pass == InboxPass::All && record.is_final)
    }

    fn merge_all(
        &self,
        held: &mut [StoredIncrement],
        is_due: impl Fn(&UnpublishedBundle) -> bool,
    ) -> Result<(), CourierStoreError> {
        let (courier, carrier) = (self.courier, &self.folder.carrier);
        for at in 0..held.len() {
            let id = held[at].receipt;
            if let Some(former) = courier.store.unpublished(carrier, &id)?.filter(&is_due) {
                let former = UnpublishedBundle { peer: self.peer.clone(), ..former };
                courier
                    .write_and_record(self.inbox, carrier, &id, former, || self.merge(held, at))?;
            }
        }
        Ok(())
    }

    fn merge(&self, held: &mut [StoredIncrement], at: usize) -> ExtractResult<()> {
        let (store, carrier) = (&self.courier.store, &self.folder.carrier);
        let StoredIncrement { span, mut merged, .. } = held[at].clone();
        let mut history = self.courier.history_of(held);
        let manifest = history.manifest(span.last)?;
        let mut waiting = WaitingEntries::new(&manifest, &mut merged);
        for later in &held[at + 1..] {
            let merged = store.unpublished(carrier, &later.receipt)?.map(|_| &later.merged);
            if !merged.is_some_and(|merged| merged.is_empty()) {
                waiting.yield_to(&history.manifest(later.span.last)?, merged);
            }
        }
        if self.has_successor || self.is_replaced(&held[at])? {
            waiting.yield_all();
        }

        let (peers, name) = (self.courier.peers(), &manifest.head.name);
        peers.named(&self.peer).context(NO_PEER)?;
        let directory = InboxDirectory::open(&self.inbox.path, &self.inbox.state)?;
        let place = &directory.place(&self.peer, name)?;
        let (_guard, staging) = directory.staging.create_unique(TEMPORARY)?;
        let reservation = self.inbox.space.begin(&directory.root, &peers, &self.peer)?;
        if manifest.sources().iter().any(|id| !history.has(*id))
            && let Ok(folder) = place.directory.open(name)
        {
            history.use_copies_in(folder, span.last)?;
        }
        let mut site = InboxSite { place, reservation, now_ms: self.courier.now_ms() };
        let mut merge = FolderMerge::new(&mut history, &place.directory, name, &staging, &mut site);
        merge.trusts_history = self.no_pruning.is_some();
        let failures = waiting.merge(&mut merge);
        site.reservation.commit();

        let Some(error) = summary_of(name, failures?) else {
            // Nothing has overtaken the newest one, so each of its files was read.
            if at + 1 == held.len() {
                store.update_increment(&self.folder, span, |it| {
                    it.state = IncrementState::Complete
                })?;
            }
            return Ok(());
        };
        if merged != held[at].merged {
            held[at].merged = merged.clone();
            store.update_increment(&self.folder, span, |it| it.merged = merged)?;
        }
        Err(error)
    }

    /// Returns whether a later bundle has replaced the whole folder.
    fn is_replaced(&self, increment: &StoredIncrement) -> Result<bool, CourierStoreError> {
        let (store, ReceivedFolder { carrier, file }) = (&self.courier.store, &self.folder);
        let newest = store.newest_received(carrier, file)?.map_or(increment.receipt, |it| it.id);
        Ok(store.received(carrier, &newest)?.is_some_and(|newest| newest.increment.is_none()))
    }
}

/// Returns one error for all, and one that a retry may end if there is any.
fn summary_of(name: &str, failures: Vec<(&Path, ExtractError)>) -> Option<ExtractError> {
    let others = match failures.len().checked_sub(1)? {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let (path, error) = failures.into_iter().min_by_key(|(_, error)| error.is_final())?;
    Some(error.context(format!("`{name}/{}`{others}", path.display())))
}

impl From<CourierStoreError> for ExtractError {
    fn from(error: CourierStoreError) -> Self {
        Self::Disk(error.into())
    }
}

impl MergeSite for InboxSite<'_> {
    fn reserve(&mut self, bytes: u64) -> anyhow::Result<()> {
        Ok(self.reservation.add_entry(bytes)?)
    }

    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory> {
        Ok(self.place.create_kept(&mut self.reservation, self.now_ms)?.0)
    }
}
