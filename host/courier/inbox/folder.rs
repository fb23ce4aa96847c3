//! `FolderPublisher`: merges the waiting increments of one folder into the inbox.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use compute_folders::{
    ExtractError, ExtractResult, FolderMerge, IncrementState, MergeSite, WaitingEntries,
};
use parking_lot::RwLockReadGuard;

use super::directory::InboxPlace;
use super::mark::MarkedInbox;
use super::space::InboxReservation;
use super::{CAUSE_CHARS_MAX, CourierInbox, InboxPass, NO_PEER};
use crate::base::text::printable;
use crate::file_tree::{PinnedDirectory, TEMPORARY};
use crate::increments::HeldFolder;
use crate::key::KeyName;
use crate::storage::warn;
use crate::store::{
    CourierStoreError, InboxConflicts, InboxFolder, ReceivedFolder, UnpublishedBundle,
};

pub struct FolderPublisher<'a> {
    pub inbox: &'a CourierInbox,
    pub marked: anyhow::Result<MarkedInbox<'a>>,
    pub peer: KeyName,
    /// True if the peer has sent this name under a later key.
    pub has_successor: bool,
    pub no_pruning: Option<RwLockReadGuard<'a, ()>>,
}

struct InboxSite<'a> {
    place: &'a InboxPlace<'a>,
    reservation: InboxReservation<'a>,
    now_ms: u64,
    /// The path in the inbox of the last directory of kept files.
    kept: PathBuf,
    conflicts: Option<InboxConflicts>,
}

impl FolderPublisher<'_> {
    /// An increment with a final problem is tried again only if another one can have ended it: an
    /// earlier one by its content, or a later one by replacing an entry.
    pub fn run(&self, held: &mut HeldFolder<'_>, pass: InboxPass) -> Result<(), CourierStoreError> {
        if let Ok(marked) = &self.marked {
            marked.attach(held)?;
        }
        held.audit()?;
        self.queue_earlier(held)?;
        let arrived = held.records.arrived.replace(BTreeSet::new());
        let arrived = arrived.filter(|_| pass == InboxPass::Temporary);
        let mut tried = BTreeSet::new();
        for (id, is_final) in waiting_in(held) {
            let is_completed = |arrived| is_completed_by(held, id, arrived);
            if !is_final || arrived.as_ref().is_none_or(is_completed) {
                self.merge_and_record(held, id)?;
                tried.insert(id);
            }
        }
        for (id, is_final) in waiting_in(held) {
            if is_final && is_overtaken_by(held, id, &tried) {
                self.merge_and_record(held, id)?;
            }
        }
        Ok(())
    }

    /// Lets the increments that have arrived without an inbox wait for this one.
    fn queue_earlier(&self, held: &mut HeldFolder<'_>) -> Result<(), CourierStoreError> {
        if held.records.without_inbox.is_empty() {
            return Ok(());
        }
        let record = UnpublishedBundle { peer: self.peer.clone(), problem: None, is_final: false };
        for span in &held.records.without_inbox {
            held.courier.store.queue_for_inbox(&held.folder, *span, &record)?;
        }
        held.reload()
    }

    fn merge_and_record(
        &self,
        held: &mut HeldFolder<'_>,
        id: u64,
    ) -> Result<(), CourierStoreError> {
        let courier = held.courier;
        let carrier = held.folder.carrier;
        let receipt = held.records.increments[&id].receipt;
        let former = held.records.waiting[&id].clone();
        let former = UnpublishedBundle { peer: self.peer.clone(), ..former };
        courier
            .write_and_record(self.inbox, &carrier, &receipt, former, || self.merge(held, id))?;
        held.update_waiting(id)
    }

    fn merge(&self, held: &mut HeldFolder<'_>, id: u64) -> ExtractResult<()> {
        let courier = held.courier;
        let is_replaced = self.has_successor || is_replaced(held, id)?;
        let records = &mut *held.records;
        let before = records.increments[&id].merged.clone();
        let mut merged = before.clone();
        let manifest = records.history.manifest(id)?;
        let mut waiting = WaitingEntries::new(&manifest, &mut merged);
        let later = records.increments.range((Bound::Excluded(id), Bound::Unbounded));
        waiting.yield_to_merged(later.map(|(id, _)| *id), &mut records.history)?;
        if is_replaced {
            waiting.yield_all();
        }
        let reads_all = before.is_empty() && !waiting.is_overtaken();

        let peers = courier.peers();
        let name = &manifest.head.name;
        peers.named(&self.peer).context(NO_PEER)?;
        let marked = self.marked.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let place = &marked.directory.place(&self.peer)?;
        let (_guard, staging) = marked.directory.staging.create_unique(TEMPORARY)?;
        let mut site = InboxSite {
            place,
            reservation: self.inbox.space.begin(&marked.directory.root, &peers, &self.peer)?,
            now_ms: courier.now_ms(),
            kept: PathBuf::new(),
            conflicts: None,
        };
        let history = &mut records.history;
        let mut merge = FolderMerge::new(history, &place.directory, name, &staging, &mut site);
        merge.trusts_history = self.no_pruning.is_some();
        merge.access = courier.settings.private_files;
        let error = waiting.merge(&mut merge).map(|failures| summary_of(name, failures));
        let mut lost = merge.unpaired.take();
        site.reservation.commit();
        place.remove_unused(&site.kept);

        // While an acknowledged increment has waited, an edit may have destroyed pruned content.
        if lost.is_none()
            && matches!(&error, Ok(Some(error)) if error.is_final())
            && records.increments[&id].state == IncrementState::Complete
        {
            let mut gone = BTreeSet::new();
            let state = records.history.check_noting(id, &mut gone);
            lost = matches!(state, Ok(IncrementState::Lacks(_))).then_some(gone);
        }
        records.to_list_again.remove(&id);
        if let Some(mut gone) = lost {
            records.to_list_again.insert(id);
            gone.retain(|id| records.history.holds(*id));
            if !gone.is_empty() {
                courier.store.mark_removed(&held.folder, gone)?;
            }
        }
        if let Some(conflicts) = site.conflicts {
            let receipt = &records.increments[&id].receipt;
            courier.store.add_conflicts(&held.folder.carrier, receipt, conflicts)?;
        }
        if merged != before {
            marked
                .advance(Some((held.folder, InboxFolder::new(self.peer.clone(), name.clone()))))?;
        }
        let error = error?;
        if reads_all && error.is_none() {
            held.update_increment(id, |it| it.state = IncrementState::Complete)?;
        } else if merged != before {
            held.update_increment(id, |it| it.merged = merged.clone())?;
        }
        error.map_or(Ok(()), Err)
    }
}

/// Returns the increments that wait for the inbox, and whether the problem of each is final.
fn waiting_in(held: &HeldFolder<'_>) -> Vec<(u64, bool)> {
    held.records.waiting.iter().map(|(id, record)| (*id, record.is_final)).collect()
}

fn is_completed_by(held: &mut HeldFolder<'_>, id: u64, arrived: &BTreeSet<u64>) -> bool {
    if arrived.first().is_none_or(|first| *first > id) {
        return false;
    }
    let Ok(manifest) = held.records.history.cached_manifest(id) else { return true };
    let merged = &mut held.records.increments[&id].merged.clone();
    WaitingEntries::new(&manifest, merged).is_completed_by(arrived, &held.records.history)
}

fn is_overtaken_by(held: &mut HeldFolder<'_>, id: u64, tried: &BTreeSet<u64>) -> bool {
    if tried.last().is_none_or(|last| *last <= id) {
        return false;
    }
    let Ok(manifest) = held.records.history.cached_manifest(id) else { return true };
    let merged = &mut held.records.increments[&id].merged.clone();
    let mut waiting = WaitingEntries::new(&manifest, merged);
    let later = tried.range(id + 1..).copied();
    waiting.yield_to_merged(later, &mut held.records.history).is_err() || waiting.is_overtaken()
}

/// Returns whether a later bundle has replaced the whole folder.
fn is_replaced(held: &HeldFolder<'_>, id: u64) -> Result<bool, CourierStoreError> {
    let (store, ReceivedFolder { carrier, file }) = (&held.courier.store, &held.folder);
    let own = held.records.increments[&id].receipt;
    let newest = store.newest_received(carrier, file)?.map_or(own, |it| it.id);
    Ok(store.received(carrier, &newest)?.is_some_and(|newest| newest.increment.is_none()))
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
        let kept = self.place.create_kept(&mut self.reservation, self.now_ms)?;
        self.kept = kept.path;
        Ok(kept.directory)
    }

    fn note_conflict(&mut self, path: &Path) {
        let kept = printable(&self.kept.join(path).to_string_lossy());
        let peer = self.place.peer;
        let path = printable(&path.to_string_lossy());
        warn(format_args!(
            "conflict: `{peer}` has changed or deleted `{path}`, which was edited here too; the \
            edit is now `{kept}` in the inbox"
        ));
        let first = format!("{kept:.CAUSE_CHARS_MAX$}");
        self.conflicts.get_or_insert(InboxConflicts { count: 0, first }).count += 1;
    }
}
