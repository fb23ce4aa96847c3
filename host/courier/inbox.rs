//! Inbox directory: the node publishes each bundle that arrives, as `PEER/NAME`.
//!
//! 1. The store records a bundle as unpublished, in the change that stores it.
//! 2. Before the reply to its carrier, the bundle is extracted within the quotas of `space`.
//! 3. `files` syncs it, `directory` gives it its name, and the record is removed.
//! 4. After a failure or a crash, [`Courier::publish_waiting`] finds the record.
//!
//! `folder` merges increments instead, file by file. `mark` notices an inbox that has lost them.

mod space;
mod directory;
mod mark;
mod files;
mod folder;

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use compute_folders::{ExtractResult, FolderReport, InboxComparison, IncrementSpan};
use parking_lot::{Condvar, Mutex, RwLock};
use tokio::sync::{Notify, watch};

pub use self::directory::kept_prefix;
use self::files::WaitingFile;
use self::folder::FolderPublisher;
use self::mark::InboxLocation;
pub use self::mark::{MarkedInbox, name_of};
use self::space::InboxSpace;
use super::Courier;
use super::extract::BundledFile;
use super::sealed::SEALED_NAME;
use super::store::{CourierStoreError, FsckReport, Received, ReceivedFolder, UnpublishedBundle};
use super::wire::{BundleName, CourierFileId, Delivery, ReceiptId};
use crate::base::blocking::blocking;
use crate::key::{KeyName, NodeKey, PublicKey};
use crate::storage::warn;

/// Directory of unfinished files. No peer's name begins with a dot.
const STAGING: &str = ".staging";

const NO_PEER: &str = "its carrier is no longer a peer; use `node courier save`";

/// Delays between retries, which double while a bundle waits.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// A retry or a count is followed by a rest of this many times its duration. So a peer with a full
/// share cannot keep the disk busy.
const REST_TO_WORK: u32 = 10;

/// Longest part of a recorded problem. The paths in an archive are a peer's choice.
const CAUSE_CHARS_MAX: usize = 400;

pub struct CourierInbox {
    location: InboxLocation,
    space: InboxSpace,
    /// Files that are being published: at most a group for each delivery slot, and one for a retry.
    busy: Mutex<HashSet<(KeyName, CourierFileId)>>,
    released: Condvar,
    /// Write-locked by `prune`, which relies on the files here. A merge relies on the store.
    pub pruning: RwLock<()>,
    /// Notified when a bundle needs a retry.
    failed: Notify,
}

/// The unpublished bundles that a pass tries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InboxPass {
    /// At a start: a repaired store or another inbox may have removed even a final cause.
    All,
    Temporary,
}

/// Exclusive right to publish a version of one file.
struct InboxTurn<'a> {
    inbox: &'a CourierInbox,
    file: (KeyName, CourierFileId),
}

impl Courier {
    /// Publishes the bundles that arrive from now on in `path`, and leaves `reserve_bytes` free on
    /// its disk. `state` is the node's state directory.
    pub fn set_inbox(&mut self, path: PathBuf, state: PathBuf, reserve_bytes: u64) {
        self.inbox = Some(CourierInbox {
            space: InboxSpace::new(&path, &self.settings, reserve_bytes),
            location: InboxLocation { path, state, marking: Mutex::default() },
            busy: Mutex::default(),
            released: Condvar::new(),
            pruning: RwLock::default(),
            failed: Notify::new(),
        });
    }

    /// Creates the inbox if one is named, or tells why it cannot be used.
    pub fn create_inbox(&self) -> anyhow::Result<()> {
        self.open_inbox().map(drop)
    }

    pub(crate) fn open_inbox(&self) -> anyhow::Result<Option<MarkedInbox<'_>>> {
        self.inbox.as_ref().map(|inbox| MarkedInbox::open(self, &inbox.location)).transpose()
    }

    pub(crate) fn inbox_path(&self) -> Option<&Path> {
        self.inbox.as_ref().map(|inbox| inbox.location.path.as_path())
    }

    /// Returns the report about a folder, and whether a complete increment waits for the inbox.
    pub(crate) fn report_on(
        &self,
        folder: ReceivedFolder,
        arrived: IncrementSpan,
    ) -> Result<(FolderReport, bool), CourierStoreError> {
        // The merge has recorded why the inbox cannot be used.
        let marked = self.open_inbox().ok().flatten();
        self.with_folder(folder, Some(arrived), |held| {
            if let Some(marked) = &marked {
                marked.attach(held)?;
            }
            held.report()
        })
    }

    /// Logs the losses of the inbox. They have no effect before the next delivery, because its
    /// drive may only be mounted late.
    fn log_losses(&self) -> Result<(), CourierStoreError> {
        let mut report = FsckReport::default();
        self.store.check_inbox(
            self.inbox_path(),
            InboxComparison::Metadata,
            &|| false,
            &mut report,
        )?;
        report.problems.iter().for_each(warn);
        Ok(())
    }

    /// Returns the record to store with a new bundle, if there is an inbox.
    pub(crate) fn inbox_record(&self, carrier: &PublicKey) -> Option<UnpublishedBundle> {
        self.inbox.as_ref()?;
        let peer = self.peers().of_key(carrier)?.name.clone();
        Some(UnpublishedBundle { peer, problem: None, is_final: false })
    }

    /// Returns the reason why a bundle that is meant for the inbox is not there.
    pub(crate) fn inbox_problem(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<String>, CourierStoreError> {
        let waiting = || "it is being written, or waits for the node's next start".to_owned();
        let record = self.store.unpublished(carrier, id)?;
        Ok(record.map(|record| record.problem.unwrap_or_else(waiting)))
    }

    /// Completes what an earlier process has left, and then retries failed bundles. Never returns.
    pub(crate) async fn retry_inbox(self: Arc<Self>, stopping: watch::Receiver<bool>) {
        let Some(inbox) = &self.inbox else { return std::future::pending().await };
        let mut pass = InboxPass::All;
        let mut delay = RETRY_MIN;
        loop {
            let began = Instant::now();
            let (courier, stopping) = (self.clone(), stopping.clone());
            let publish = move || courier.publish_waiting(pass, || *stopping.borrow());
            if let Err(error) = blocking(publish).await {
                tracing::error!("cannot write to the inbox: {error}");
            }
            pass = InboxPass::Temporary;
            tokio::time::sleep(delay.max(began.elapsed() * REST_TO_WORK)).await;
            let idle = Instant::now();
            inbox.failed.notified().await;
            delay = if idle.elapsed() > RETRY_MIN { RETRY_MIN } else { RETRY_MAX.min(delay * 2) };
        }
    }

    pub(crate) fn publish_waiting(&self, pass: InboxPass, is_stopping: impl Fn() -> bool) {
        let Some(inbox) = &self.inbox else { return };
        if pass == InboxPass::All
            && let Err(error) = self.log_losses()
        {
            tracing::error!("cannot check the inbox: {error}");
        }
        let (mut last, mut merged) = (None, HashSet::new());
        while !is_stopping() {
            match self.store.next_unpublished(last) {
                Ok(next) => last = next,
                Err(error) => return inbox.note_store_failure(&error),
            }
            let Some((carrier, id)) = &last else { return };
            self.publish(inbox, carrier, &[*id], pass, &mut merged);
        }
    }

    /// Publishes bundles of one carrier that have just been stored.
    pub(crate) fn publish_all<'a>(
        &self,
        stored: impl Iterator<Item = (&'a Delivery, &'a Received)>,
    ) {
        let Some(inbox) = &self.inbox else { return };
        // Each thread waits for its turns in the order of the files.
        let (mut files, mut others) = (BTreeMap::new(), Vec::new());
        for (delivery, received) in stored {
            match received.name.as_ref().is_some_and(BundleName::is_folder) {
                true => others.push(delivery),
                false => others.extend(files.insert(*file_of(received).as_bytes(), delivery)),
            }
        }
        let groups = std::iter::once(files.into_values().collect());
        for group in groups.chain(others.into_iter().map(|delivery| vec![delivery])) {
            let Some(first) = group.first() else { continue };
            let ids = Vec::from_iter(group.iter().map(|delivery| delivery.receipt));
            let (pass, merged) = (InboxPass::Temporary, &mut HashSet::new());
            self.publish(inbox, &first.carrier, &ids, pass, merged);
        }
    }

    /// Publishes bundles that wait for it. A failure is recorded and logged. An increment brings
    /// all that wait of its folder, unless this pass has `merged` that.
    fn publish(
        &self,
        inbox: &CourierInbox,
        carrier: &PublicKey,
        ids: &[ReceiptId],
        pass: InboxPass,
        merged: &mut HashSet<ReceivedFolder>,
    ) {
        let mut publish = || {
            let mut files = Vec::new();
            for id in ids {
                files.extend(self.begin_to_publish(inbox, carrier, id, pass, merged)?);
            }
            self.publish_files(inbox, carrier, files)
        };
        if let Err(error) = publish() {
            inbox.note_store_failure(&error);
        }
    }

    /// Returns the bundle if it is to be written whole, when its turn has come.
    fn begin_to_publish<'a>(
        &self,
        inbox: &'a CourierInbox,
        carrier: &PublicKey,
        id: &ReceiptId,
        pass: InboxPass,
        merged: &mut HashSet<ReceivedFolder>,
    ) -> Result<Option<WaitingFile<'a>>, CourierStoreError> {
        let forget = || self.store.update_unpublished(carrier, id, None).map(|()| None);
        let Some(record) = self.store.unpublished(carrier, id)? else { return Ok(None) };
        if record.is_final && pass == InboxPass::Temporary {
            return Ok(None);
        }
        let Some(received) = self.store.received(carrier, id)?.filter(|it| it.is_stored) else {
            return forget();
        };
        let peer = self.peers().of_key(carrier).map_or(record.peer, |peer| peer.name.clone());
        let file = file_of(&received);
        let turn = inbox.wait_for_turn((peer.clone(), file));
        // Another thread may have published it meanwhile.
        let Some(former) = self.store.unpublished(carrier, id)? else { return Ok(None) };
        let has_successor = match self.peers().named(&peer) {
            Some(now) if now.public_key != *carrier => {
                self.store.newest_received(&now.public_key, &file)?.is_some()
            }
            _ => false,
        };
        if let Some(folder) = ReceivedFolder::of(carrier, &received) {
            if merged.insert(folder) {
                let marked = MarkedInbox::open(self, &inbox.location);
                let no_pruning = inbox.pruning.try_read();
                let publisher = FolderPublisher { inbox, marked, peer, has_successor, no_pruning };
                self.with_folder(folder, received.increment, |held| publisher.run(held, pass))?;
            }
            let is_empty = received.increment.is_some_and(|span| span.is_empty());
            return if is_empty { forget() } else { Ok(None) };
        }
        if has_successor || !self.store.is_newest(carrier, id, &received)? {
            return forget();
        }
        let record = UnpublishedBundle { peer, ..former };
        Ok(Some(WaitingFile { id: *id, received, record, _turn: turn }))
    }

    pub(crate) fn open_received(&self, received: &Received) -> ExtractResult<BundledFile> {
        let path = self.store.received_path(&received.bundle);
        let file = BundledFile::open(path, received.bundle, received.name.clone(), Arc::default())?;
        // A file that was sent under its own name arrives as it is, whatever its first bytes are.
        if received.name.as_ref().is_some_and(|name| name.as_str() != SEALED_NAME) {
            return Ok(file);
        }
        file.unseal(|recipient| {
            let key = self.signer.key();
            ensure!(
                key.public() == *recipient,
                "it is sealed for the key {recipient}; pass it on with `node courier onward`, or \
                save it with --key-file if this node had that key"
            );
            Ok(NodeKey::from_secret(*key.secret()))
        })
    }
}

fn file_of(received: &Received) -> CourierFileId {
    received.file().unwrap_or(CourierFileId::of_sealed(&received.bundle))
}

impl CourierInbox {
    fn wait_for_turn(&self, file: (KeyName, CourierFileId)) -> InboxTurn<'_> {
        let mut busy = self.busy.lock();
        while !busy.insert(file.clone()) {
            self.released.wait(&mut busy);
        }
        InboxTurn { inbox: self, file }
    }

    fn note_store_failure(&self, error: &CourierStoreError) {
        tracing::error!("cannot write to the inbox: {error}");
        self.failed.notify_one();
    }
}

impl Drop for InboxTurn<'_> {
    fn drop(&mut self) {
        self.inbox.busy.lock().remove(&self.file);
        self.inbox.released.notify_all();
    }
}
