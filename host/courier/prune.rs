//! `courier prune`: removes old received bundles, and old files of `.kept` and `.versions`. Unless
//! it is forced, the inbox has an equal copy of each file and link that it removes, and the content
//! of a pruned increment still counts as held.

mod inbox;

use std::collections::{HashMap, HashSet};

use anyhow::Context as _;
use compute_folders::{FolderRetention, IncrementContent, link_digest};
use tar::EntryType;

use super::args::PruneArguments;
use super::events::{CourierEvent, PruneTotals};
use super::inbox::{MarkedInbox, name_of};
use super::increments::{FolderRecords, HeldFolder};
use super::store::{ContentSum, InboxFolder, Received, ReceivedFolder, StoredIncrement};
use super::wire::{BundleName, ReceiptId};
use super::{Courier, SendError};
use crate::base::time::millis;
use crate::digest::Digest;
use crate::key::{KeyName, PublicKey};
use crate::storage::digest_of;

/// Received bundles per read from the store.
const PAGE: usize = 1_000;

struct Pruning<'a, F> {
    courier: &'a Courier,
    arguments: PruneArguments,
    before_ms: u64,
    /// `None` if no content is to count as held in the inbox.
    marked: Option<MarkedInbox<'a>>,
    has_advanced: bool,
    /// The digests of the files that stay in the inbox.
    copies: HashSet<Digest>,
    /// The content that must stay of each folder, given these copies.
    retained: HashMap<ReceivedFolder, FolderRetention>,
    totals: PruneTotals,
    reply: F,
}

pub fn prune(
    courier: &Courier,
    arguments: PruneArguments,
    reply: impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let _pruning =
        courier.inbox.as_ref().filter(|_| !arguments.dry_run).map(|it| it.pruning.write());
    let peers = courier.peers();
    let named = |name: &KeyName| peers.named(name).ok_or(SendError::UnknownPeer(name.clone()));
    let only = arguments.peer.as_ref().map(named).transpose()?.map(|peer| peer.public_key);
    let is_chosen = |key: &PublicKey| only.is_none_or(|only| only == *key);
    let is_held = !arguments.force && !arguments.dry_run;
    let mut pruning = Pruning {
        courier,
        marked: if is_held { courier.open_inbox()? } else { None },
        has_advanced: false,
        before_ms: courier.now_ms().saturating_sub(millis(arguments.older_than)),
        totals: PruneTotals {
            dry_run: arguments.dry_run,
            versions: arguments.versions,
            has_inbox: courier.inbox.is_some(),
            ..PruneTotals::default()
        },
        arguments,
        copies: HashSet::new(),
        retained: HashMap::new(),
        reply,
    };
    if pruning.arguments.force && !pruning.arguments.dry_run {
        pruning.give_up_inbox(is_chosen)?;
    }
    // One peer's files say nothing about another's, because it can delete them.
    for peer in peers.list().iter().filter(|peer| is_chosen(&peer.public_key)) {
        if let Some(inbox) = courier.inbox_path() {
            let context = || format!("cannot prune `{}` in `{}`", peer.name, inbox.display());
            pruning.prune_inbox(inbox, peer).with_context(context)?;
            pruning.prune_versions(inbox, peer).with_context(context)?;
        }
        pruning.prune_store(|carrier| *carrier == peer.public_key)?;
        pruning.copies.clear();
    }
    pruning.prune_store(|carrier| is_chosen(carrier) && peers.of_key(carrier).is_none())?;
    (pruning.reply)(CourierEvent::Pruned(pruning.totals));
    Ok(())
}

impl<F: FnMut(CourierEvent)> Pruning<'_, F> {
    /// Lets the content of the old increments that were pruned earlier count as removed.
    fn give_up_inbox(&self, is_chosen: impl Fn(&PublicKey) -> bool) -> anyhow::Result<()> {
        let store = &self.courier.store;
        store.forget_pruned_whole(&is_chosen, self.before_ms)?;
        let mut folders = store.received_folders()?;
        folders.extend(store.inbox_folders()?.into_iter().map(|(folder, _)| folder));
        for folder in folders.iter().filter(|folder| is_chosen(&folder.carrier)) {
            let mut ids = Vec::new();
            for (increment, content) in store.increments(folder)? {
                if content == IncrementContent::InInbox && self.is_old(folder, &increment)? {
                    ids.push(increment.span.last);
                }
            }
            store.mark_removed(folder, ids)?;
            store.update_inbox_folder(folder, |record| {
                let Some(record) = record else { return };
                record.lost_files = 0;
            })?;
        }
        Ok(())
    }

    /// The record of a pruned bundle ends when its receipt expires.
    fn is_old(&self, folder: &ReceivedFolder, increment: &StoredIncrement) -> anyhow::Result<bool> {
        let received = self.courier.store.received(&folder.carrier, &increment.receipt)?;
        Ok(received.is_none_or(|received| received.stored_ms <= self.before_ms))
    }

    fn prune_store(&mut self, is_chosen: impl Fn(&PublicKey) -> bool) -> anyhow::Result<()> {
        let mut after = None;
        loop {
            let mut page = self.courier.store.received_list(after, PAGE)?;
            page.retain(|(.., received)| received.stored_ms <= self.before_ms);
            let Some((carrier, id, last)) = page.last() else { return Ok(()) };
            after = Some((last.stored_ms, *carrier, *id));
            for (carrier, id, received) in page.iter().filter(|(carrier, ..)| is_chosen(carrier)) {
                if self.may_remove(carrier, id, received)? {
                    self.remove(carrier, *id, received)?;
                } else {
                    self.totals.only_copy_bytes += received.bundle.bytes;
                }
            }
        }
    }

    fn may_remove(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> anyhow::Result<bool> {
        let force = self.arguments.force;
        if self.courier.store.unpublished(carrier, id)?.is_some() {
            return Ok(force);
        }
        let Some((folder, span)) = ReceivedFolder::of(carrier, received).zip(received.increment)
        else {
            if force {
                return Ok(true);
            }
            let Ok(Some(content)) = self.copied_content(received) else { return Ok(false) };
            if !self.arguments.dry_run && received.name.as_ref().is_some_and(BundleName::is_folder)
            {
                self.courier.store.note_pruned_content(carrier, id, content)?;
            }
            return Ok(true);
        };
        Ok(span.is_empty() || !self.retention(folder)?.needed.contains(&span.last))
    }

    fn retention(&mut self, folder: ReceivedFolder) -> anyhow::Result<&FolderRetention> {
        if !self.retained.contains_key(&folder) {
            let retention = self.courier.with_folder(folder, None, |held| {
                held.reload()?;
                if let Some(marked) = &self.marked {
                    marked.attach(held)?;
                }
                held.check()?;
                Ok(self.retention_of(held))
            })?;
            let retention =
                retention.context("cannot read an increment; use `node courier fsck`")?;
            self.retained.insert(folder, retention);
        }
        Ok(&self.retained[&folder])
    }

    /// The content that waits for the inbox is needed too.
    fn retention_of(&self, held: &HeldFolder<'_>) -> anyhow::Result<FolderRetention> {
        let PruneArguments { force, versions, .. } = self.arguments;
        let FolderRecords { increments, history, waiting, .. } = &*held.records;
        let mut retention = match force {
            true => FolderRetention::default(),
            false => history.retention(&self.copies, !versions)?,
        };
        for id in waiting.keys() {
            if !force || !self.is_old(&held.folder, &increments[id])? {
                retention.needed.extend(history.manifest(*id)?.sources());
            }
        }
        Ok(retention)
    }

    /// Returns the content of a bundle that is no increment, if the inbox has copies of all of it.
    fn copied_content(&self, received: &Received) -> anyhow::Result<Option<ContentSum>> {
        let mut file = self.courier.open_received(received)?;
        let mut content = ContentSum::default();
        if !file.is_folder() {
            let digest = digest_of(&mut file.content)?;
            content.add(&digest);
            return Ok(self.copies.contains(&digest).then_some(content));
        }
        for entry in tar::Archive::new(file.content).entries()?.raw(true) {
            let mut entry = entry?;
            let digest = match entry.header().entry_type() {
                EntryType::Regular => digest_of(&mut entry)?,
                EntryType::Symlink => link_digest(&entry.link_name_bytes().unwrap_or_default()),
                _ => continue,
            };
            if !self.copies.contains(&digest) {
                return Ok(None);
            }
            content.add(&digest);
        }
        Ok(Some(content))
    }

    fn remove(&mut self, carrier: &PublicKey, id: ReceiptId, of: &Received) -> anyhow::Result<()> {
        let (courier, bytes) = (self.courier, of.bundle.bytes);
        if !self.arguments.dry_run {
            // An increment that has not reached the inbox counts as lost, and is sent again.
            let is_published = courier.store.unpublished(carrier, &id)?.is_none();
            let span = of.increment.filter(|span| is_published && !span.is_empty());
            let increment = ReceivedFolder::of(carrier, of).zip(span);
            let records = increment.map(|(folder, _)| courier.folders.of(&folder));
            let _no_check = records.as_ref().map(|records| records.lock());
            if let Some((folder, span)) = increment {
                self.record_content(&folder, span.last, of)?;
                courier.store.mark_pruned(&folder, span, &of.bundle)?;
            } else if of.increment.is_none() && !self.arguments.force {
                courier.store.note_pruned_whole(carrier, of.stored_ms)?;
            }
            courier.quotas.drop_received(&courier.store, carrier, &id)?;
        }
        self.totals.bundles += 1;
        self.totals.bytes += bytes;
        (self.reply)(CourierEvent::PrunedBundle { id, bytes, name: of.name.clone() });
        Ok(())
    }

    /// Records whether the inbox holds the content of an increment that is about to be pruned.
    fn record_content(
        &mut self,
        folder: &ReceivedFolder,
        id: u64,
        of: &Received,
    ) -> anyhow::Result<()> {
        let store = &self.courier.store;
        if let Some(peer) = self.courier.peers().of_key(&folder.carrier)
            && let Some(name) = name_of(folder, &store.received_path(&of.bundle))
        {
            store.update_inbox_folder(folder, |record| {
                let record = record.get_or_insert(InboxFolder::new(peer.name.clone(), name));
                record.peer = peer.name.clone();
            })?;
        }
        let Some(marked) = &self.marked else { return Ok(store.mark_removed(folder, [id])?) };
        if !std::mem::replace(&mut self.has_advanced, true) {
            marked.advance(None)?;
        }
        Ok(())
    }
}
