//! `courier prune`: removes old received bundles, and old files of `.kept`. Unless it is forced,
//! the inbox has an equal copy of each file and link that it removes.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_folders::{digest_at, link_digest};
use tar::EntryType;

use super::args::PruneArguments;
use super::events::{CourierEvent, PruneTotals};
use super::inbox::{KEPT, kept_prefix};
use super::store::{Received, ReceivedFolder, StoredIncrement};
use super::wire::ReceiptId;
use super::{Courier, SendError};
use crate::base::time::millis;
use crate::digest::Digest;
use crate::file_tree::walk;
use crate::key::{KeyName, PublicKey};
use crate::storage::{digest_of, entries, if_exists};

/// Received bundles per read from the store.
const PAGE: usize = 1_000;

struct Pruning<'a, F> {
    courier: &'a Courier,
    arguments: PruneArguments,
    before_ms: u64,
    /// The digests of the files that stay in the inbox.
    copies: HashSet<Digest>,
    /// The increments that have the only copy of a file, or content that waits for the inbox.
    needed: HashMap<ReceivedFolder, BTreeSet<u64>>,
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
    let mut pruning = Pruning {
        courier,
        before_ms: courier.now_ms().saturating_sub(millis(arguments.older_than)),
        totals: PruneTotals {
            dry_run: arguments.dry_run,
            has_inbox: courier.inbox.is_some(),
            ..PruneTotals::default()
        },
        arguments,
        copies: HashSet::new(),
        needed: HashMap::new(),
        reply,
    };
    // One peer's files say nothing about another's, because it can delete them.
    for peer in peers.list().iter().filter(|peer| is_chosen(&peer.public_key)) {
        if let Some(inbox) = &courier.inbox {
            let context = || format!("cannot prune `{}` in `{}`", peer.name, inbox.path.display());
            pruning.prune_inbox(&inbox.path, peer.name.as_str()).with_context(context)?;
        }
        pruning.prune_store(|carrier| *carrier == peer.public_key)?;
        pruning.copies.clear();
    }
    pruning.prune_store(|carrier| is_chosen(carrier) && peers.of_key(carrier).is_none())?;
    (pruning.reply)(CourierEvent::Pruned(pruning.totals));
    Ok(())
}

impl<F: FnMut(CourierEvent)> Pruning<'_, F> {
    fn prune_inbox(&mut self, inbox: &Path, peer: &str) -> anyhow::Result<()> {
        self.add_copies(&inbox.join(peer))?;
        let all = inbox.join(KEPT).join(peer);
        let kept: io::Result<BTreeSet<PathBuf>> = entries(&all)?.map(|it| Ok(it?.path())).collect();
        let old = all.join(kept_prefix(0))..all.join(kept_prefix(self.before_ms + 1));
        for directory in kept?.into_iter().rev() {
            match old.contains(&directory) {
                true => self.prune_kept(directory)?,
                false => self.add_copies(&directory)?,
            }
        }
        Ok(())
    }

    fn add_copies(&mut self, directory: &Path) -> io::Result<()> {
        if self.arguments.force {
            return Ok(());
        }
        walk(directory, &mut |path, metadata| {
            if !metadata.is_dir() {
                self.copies.extend(digest_at(path));
            }
            Ok(())
        })
    }

    fn prune_kept(&mut self, directory: PathBuf) -> io::Result<()> {
        let PruneArguments { force, dry_run, .. } = self.arguments;
        let (mut files, mut bytes, mut has_only_copies) = (0, 0, false);
        walk(&directory, &mut |path, metadata| {
            if metadata.is_dir() {
                return Ok(());
            }
            if !force && digest_at(path).is_none_or(|digest| self.copies.insert(digest)) {
                has_only_copies = true;
                self.totals.only_copy_bytes += metadata.len();
                return Ok(());
            }
            files += 1;
            bytes += metadata.len();
            if dry_run { Ok(()) } else { fs::remove_file(path) }
        })?;
        if !has_only_copies && !dry_run {
            if_exists(fs::remove_dir_all(&directory))?;
        }
        if files > 0 {
            self.totals.files += files;
            self.totals.bytes += bytes;
            let path = directory.to_string_lossy().into_owned();
            (self.reply)(CourierEvent::PrunedFiles { path, files, bytes });
        }
        Ok(())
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
            return Ok(force || self.has_copies_of_whole(received).unwrap_or(false));
        };
        if !self.needed.contains_key(&folder) {
            let needed = self
                .needed_in(&folder)
                .context("cannot read an increment; use `node courier fsck`")?;
            self.needed.insert(folder, needed);
        }
        Ok(span.is_empty() || !self.needed[&folder].contains(&span.last))
    }

    fn needed_in(&self, folder: &ReceivedFolder) -> anyhow::Result<BTreeSet<u64>> {
        let (store, PruneArguments { force, versions, .. }) =
            (&self.courier.store, &self.arguments);
        let held = self.courier.checked_increments(folder)?;
        let history = self.courier.history_of(&held);
        let mut needed = match force {
            true => BTreeSet::new(),
            false => history.with_only_copies(&self.copies, !versions)?,
        };
        for StoredIncrement { span, receipt, .. } in &held {
            if store.unpublished(&folder.carrier, receipt)?.is_some()
                && let Some(waiting) = store.received(&folder.carrier, receipt)?
                && (!force || waiting.stored_ms > self.before_ms)
            {
                needed.extend(history.manifest(span.last)?.sources());
            }
        }
        Ok(needed)
    }

    fn has_copies_of_whole(&self, received: &Received) -> anyhow::Result<bool> {
        let mut file = self.courier.open_received(received)?;
        if !file.is_folder() {
            return Ok(self.copies.contains(&digest_of(&mut file.content)?));
        }
        for entry in tar::Archive::new(file.content).entries()?.raw(true) {
            let mut entry = entry?;
            let digest = match entry.header().entry_type() {
                EntryType::Regular => digest_of(&mut entry)?,
                EntryType::Symlink => link_digest(&entry.link_name_bytes().unwrap_or_default()),
                _ => continue,
            };
            if !self.copies.contains(&digest) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn remove(&mut self, carrier: &PublicKey, id: ReceiptId, of: &Received) -> anyhow::Result<()> {
        let (courier, bytes) = (self.courier, of.bundle.bytes);
        if !self.arguments.dry_run {
            // An increment that has not reached the inbox counts as lost, and is sent again.
            let is_published = courier.store.unpublished(carrier, &id)?.is_none();
            let span = of.increment.filter(|span| is_published && !span.is_empty());
            if let Some((folder, span)) = ReceivedFolder::of(carrier, of).zip(span) {
                let _no_check = courier.lock_file(&folder.file);
                courier.store.mark_pruned(&folder, span, &of.bundle)?;
            }
            courier.quotas.drop_received(&courier.store, carrier, &id)?;
        }
        self.totals.bundles += 1;
        self.totals.bytes += bytes;
        (self.reply)(CourierEvent::PrunedBundle { id, bytes, name: of.name.clone() });
        Ok(())
    }
}
