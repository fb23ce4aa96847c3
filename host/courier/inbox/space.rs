//! Quotas of the inbox. They count what is on disk, so the owner makes room by removing files.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::time::Instant;

use anyhow::Context as _;
use compute_folders::{KEPT, VERSIONS};
use parking_lot::Mutex;

use super::REST_TO_WORK;
use crate::base::shares::{Owner, Shares};
use crate::file_tree::{PinnedDirectory, walk};
use crate::key::KeyName;
use crate::storage::Reserve;
use crate::{Peers, Settings};

/// Unit of disk space. Each entry counts as at least one, so that empty ones are not free.
const BLOCK_BYTES: u64 = 4 << 10;

#[derive(Debug, thiserror::Error)]
pub enum InboxShortage {
    #[error(
        "`{peer}` would exceed its share of the inbox; remove files from `{peer}` or \
        `{KEPT}/{peer}` there, use `node courier prune`, or raise `courier.{key}` in config.toml"
    )]
    Quota { peer: KeyName, key: &'static str },
    #[error("the disk of the inbox has no room beside `store.reserve_bytes`; free some space")]
    Disk,
}

pub struct InboxSpace {
    disk: Reserve,
    shares: Mutex<InboxShares>,
    /// Earliest time to count again. Locked during a count.
    next_count: Mutex<Instant>,
}

struct InboxShares {
    entries: Shares<InboxOwner>,
    bytes: Shares<InboxOwner>,
    /// The part of each share that is published. A peer is missing until it is counted.
    published: HashMap<InboxOwner, InboxUse>,
    /// Bytes of the files that are being written, which the disk may still report as free.
    writing_bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct InboxOwner(KeyName);

impl Owner for InboxOwner {}

#[derive(Clone, Copy, Default)]
struct InboxUse {
    entries: u64,
    bytes: u64,
}

/// The space of one bundle. Dropping it releases the space, unless it is committed.
pub struct InboxReservation<'a> {
    space: &'a InboxSpace,
    root: &'a PinnedDirectory,
    peers: &'a Peers,
    owner: InboxOwner,
    held: InboxUse,
    writing_bytes: u64,
}

impl InboxSpace {
    pub fn new(directory: &Path, settings: &Settings, reserve_bytes: u64) -> Self {
        Self {
            disk: Reserve::new(vec![directory.to_owned()], reserve_bytes),
            shares: Mutex::new(InboxShares {
                entries: Shares::new(settings.received_max),
                bytes: Shares::new(settings.received_bytes_max),
                published: HashMap::new(),
                writing_bytes: 0,
            }),
            next_count: Mutex::new(Instant::now()),
        }
    }

    /// Returns an empty reservation for one of `peers`.
    pub fn begin<'a>(
        &'a self,
        root: &'a PinnedDirectory,
        peers: &'a Peers,
        peer: &KeyName,
    ) -> anyhow::Result<InboxReservation<'a>> {
        let owner = InboxOwner(peer.clone());
        let is_counted = || self.shares.lock().published.contains_key(&owner);
        if !is_counted() {
            let mut next_count = self.next_count.lock();
            if !is_counted() {
                self.count(root, &owner)
                    .with_context(|| format!("cannot count the files of `{peer}`"))?;
                *next_count = self.count_all(root, peers);
            }
        }
        let held = InboxUse::default();
        Ok(InboxReservation { space: self, root, peers, owner, held, writing_bytes: 0 })
    }

    /// Returns the earliest time to count again.
    fn count_all(&self, root: &PinnedDirectory, peers: &Peers) -> Instant {
        let began = Instant::now();
        let mut owners = self.shares.lock().published.clone();
        for peer in peers.list() {
            owners.entry(InboxOwner(peer.name.clone())).or_default();
        }
        for owner in owners.keys() {
            // An unreadable directory keeps its last count, and stops no other peer.
            let _ = self.count(root, owner);
        }
        Instant::now() + began.elapsed() * REST_TO_WORK
    }

    /// Counts a peer's files. One that is published meanwhile may count twice, until the next time.
    fn count(&self, root: &PinnedDirectory, owner: &InboxOwner) -> io::Result<()> {
        let before = self.shares.lock().published.get(owner).copied().unwrap_or_default();
        let mut found = InboxUse::default();
        for top in ["", KEPT, VERSIONS].map(|above| root.join(above).join(owner.0.as_str())) {
            walk(&top, &mut |path, metadata| {
                if path != top {
                    found.add(InboxUse::of_entry(metadata.len()));
                }
                Ok(())
            })?;
        }
        let mut shares = self.shares.lock();
        shares.release(owner, before);
        shares.entries.restore(owner, found.entries);
        shares.bytes.restore(owner, found.bytes);
        let published = shares.published.entry(owner.clone()).or_default();
        published.entries -= before.entries;
        published.bytes -= before.bytes;
        published.add(found);
        Ok(())
    }
}

impl InboxReservation<'_> {
    /// Reserves the next file, folder or link. The one before it must be written.
    pub fn add_entry(&mut self, bytes: u64) -> Result<(), InboxShortage> {
        let entry = InboxUse::of_entry(bytes);
        let reserve = || self.space.shares.lock().reserve(&self.owner, entry);
        if reserve().is_err() {
            let mut next_count = self.space.next_count.lock();
            if *next_count <= Instant::now() {
                *next_count = self.space.count_all(self.root, self.peers);
            }
            reserve()?;
        }
        self.held.add(entry);
        match self.space.disk.check(self.set_writing(entry.bytes)) {
            Err(error) if error.is_no_space() => Err(InboxShortage::Disk),
            // The write reports any other failure.
            _ => Ok(()),
        }
    }

    pub fn commit(mut self) {
        let held = std::mem::take(&mut self.held);
        self.space.shares.lock().published.entry(self.owner.clone()).or_default().add(held);
    }

    /// Returns the bytes that all reservations are writing.
    fn set_writing(&mut self, bytes: u64) -> u64 {
        let mut shares = self.space.shares.lock();
        shares.writing_bytes -= std::mem::replace(&mut self.writing_bytes, bytes);
        shares.writing_bytes += bytes;
        shares.writing_bytes
    }
}

impl Drop for InboxReservation<'_> {
    fn drop(&mut self) {
        self.set_writing(0);
        self.space.shares.lock().release(&self.owner, self.held);
    }
}

impl InboxShares {
    fn reserve(&mut self, owner: &InboxOwner, amount: InboxUse) -> Result<(), InboxShortage> {
        let full = |key| InboxShortage::Quota { peer: owner.0.clone(), key };
        self.entries.reserve(owner, amount.entries).map_err(|_| full("received_max"))?;
        if self.bytes.reserve(owner, amount.bytes).is_err() {
            self.entries.release(owner, amount.entries);
            return Err(full("received_bytes_max"));
        }
        Ok(())
    }

    fn release(&mut self, owner: &InboxOwner, amount: InboxUse) {
        self.entries.release(owner, amount.entries);
        self.bytes.release(owner, amount.bytes);
    }
}

impl InboxUse {
    fn of_entry(bytes: u64) -> Self {
        Self { entries: 1, bytes: bytes.div_ceil(BLOCK_BYTES).max(1).saturating_mul(BLOCK_BYTES) }
    }

    const fn add(&mut self, other: Self) {
        self.entries += other.entries;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_files_leave_the_disk_reserve_together() {
        let directory = tempfile::tempdir().unwrap();
        let settings = Settings { received_bytes_max: u64::MAX, ..Settings::default() };
        let space = InboxSpace::new(directory.path(), &settings, 1 << 20);
        let root = PinnedDirectory::create_all(directory.path()).unwrap();
        let peers = Peers::default();
        let begin = || space.begin(&root, &peers, &"alice".parse().unwrap()).unwrap();
        let bytes = space.disk.spaces()[0].free_bytes / 3 * 2;
        let mut first = begin();
        first.add_entry(bytes).unwrap();
        assert!(matches!(begin().add_entry(bytes), Err(InboxShortage::Disk)));
        drop(first);
        begin().add_entry(bytes).unwrap();
    }
}
