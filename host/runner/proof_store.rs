//! Store of finished proofs, by tenant and slice id. Lost proofs are computed again.
//!
//! The proofs are in a [`SharedDatabase`], so any number of processes can use the store at once,
//! and each call reads only the proofs that it concerns.

mod keys;
mod logs;
mod note;
mod record;
mod recent;
mod usage;
mod table;

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, iter, thread};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    KeyOrder, RecordTree, SharedDatabase, StorageError, StoreHealth, Transaction, decode,
    if_exists, warn,
};
use compute_jobs::job::{OwnerName, SliceId, Tenant};
use compute_proof::{Agreement, SliceProof};
use compute_sandbox::SCRIPT_ASSET;

use self::keys::{
    EARNINGS, FILE_NAME, LOG, NAME, first_number, last_number, name, numbered_key, proof_key,
    replay_record_key, tenant_of, token_of,
};
use self::logs::{LOGS_BYTES_MAX, StoredLog};
pub use self::note::{RunMark, RunNote};
use self::recent::RecentProofs;
pub use self::record::NewProof;
pub(super) use self::record::ProofRecord;
use self::table::ProofTable;
use self::usage::PROOFS;
use super::earnings::Earnings;

/// Most proofs that one batch inserts or removes.
const BATCH_PROOFS_MAX: usize = 256;

/// Time between two batches of a long removal. The lock is not fair to those who wait for it.
const PAUSE_FOR_WRITERS: Duration = Duration::from_millis(1);

/// Proofs with their sequence numbers. Each is read when it is asked for.
pub trait NumberedProofs: Iterator<Item = Result<(u64, SliceProof), StorageError>> {}

impl<I: Iterator<Item = Result<(u64, SliceProof), StorageError>>> NumberedProofs for I {}

/// The path to which an unusable store was moved, and what was wrong with it.
pub type MovedAside = (PathBuf, &'static str);

/// An opened store.
#[non_exhaustive]
pub struct OpenedProofs {
    pub store: ProofStore,
    pub moved_aside: Option<MovedAside>,
}

/// The proofs of a node on disk, with their logs.
pub struct ProofStore {
    database: SharedDatabase<ProofTable>,
    proofs_max: u64,
    logs_bytes_max: u64,
    /// Lock file of the directory.
    _lock: Option<File>,
}

impl ProofStore {
    /// Opens or creates the store in the directory `path`, for `proofs_max` proofs. Other processes
    /// may have it open too.
    pub fn open(path: &Path, proofs_max: u64) -> Result<OpenedProofs, StorageError> {
        let (database, moved_aside) = SharedDatabase::open(path)?;
        let proofs_max = proofs_max.max(1);
        let store = Self { database, proofs_max, logs_bytes_max: LOGS_BYTES_MAX, _lock: None };
        store.import_recent()?;
        Ok(OpenedProofs { store, moved_aside })
    }

    /// Takes over the proofs that an earlier release has kept beside the database, and removes that
    /// release's list of names.
    fn import_recent(&self) -> Result<(), StorageError> {
        let path = self.database.path().with_extension("recent");
        let io = StorageError::at(&path);
        if_exists(fs::remove_file(path.with_extension("names"))).map_err(io)?;
        let Some(file) = if_exists(private_file::open_existing(&path)).map_err(io)? else {
            return Ok(());
        };
        // Another process may have imported the file while this one waited for the lock.
        if !file.lock().and_then(|()| path.try_exists()).map_err(io)? {
            return Ok(());
        }
        let recent = RecentProofs::read(&file).map_err(io)?;
        recent.check(&path).unwrap_or_else(warn);
        self.write(|records| recent.records().try_for_each(|new| table::insert(records, &new)))?;
        fs::remove_file(&path).and_then(|()| private_file::sync_directory_of(&path)).map_err(io)
    }

    /// Holds `lock` while the store is open.
    pub fn guarded_by(mut self, lock: File) -> Self {
        self._lock = Some(lock);
        self
    }

    /// Reads both copies of all proofs, and repairs a damaged copy. Other calls check only what
    /// they read.
    pub fn open_table(&self) -> Result<(), StorageError> {
        self.database.scrub()
    }

    /// Evicts the proofs above a limit that was lowered, and frees their space.
    pub fn trim(&self) -> Result<(), StorageError> {
        if self.database.read(|tree| PROOFS.next_victim(tree, self.proofs_max))?.is_some() {
            self.write(|_| Ok(()))?;
            self.database.purge().unwrap_or_else(warn);
        }
        Ok(())
    }

    pub fn health(&self) -> StoreHealth {
        self.database.health()
    }

    /// Fails if the store at `path` is damaged, and changes nothing.
    pub fn inspect(path: &Path) -> Result<(), StorageError> {
        if path.exists() {
            SharedDatabase::<ProofTable>::inspect(path)?;
        }
        let path = path.with_extension("recent");
        let recent = private_file::open_regular(&path).and_then(|file| RecentProofs::read(&file));
        if_exists(recent).map_err(StorageError::at(&path))?.unwrap_or_default().check(&path)
    }

    /// Returns the error if the store has failed and accepts no writes.
    pub fn check(&self) -> Result<(), StorageError> {
        self.database.check()
    }

    /// Reopens a store that has failed. Returns whether the store had failed. Afterwards it
    /// reflects what is on disk.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        self.database.reopen()
    }

    /// Returns the proof under `id` in `tenant`. A proof that is damaged, or not on disk, counts as
    /// missing.
    pub fn proof(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<SliceProof>, StorageError> {
        Ok(self.result(tenant, id)?.map(|(proof, _)| proof))
    }

    /// Returns the proof under `id` in `tenant`, and the agreement if several owners have proved
    /// the result.
    pub fn result(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<(SliceProof, Option<Agreement>)>, StorageError> {
        Ok(self.record(tenant, id)?.map(|record| (record.proof, record.agreement)))
    }

    pub(super) fn record(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<ProofRecord>, StorageError> {
        let found = self.database.read(|tree| table::record(tree, &name(tenant, id)))?;
        Ok(found.map(|(_, record)| record).filter(|record| record.proof.slice_id() == id))
    }

    /// Returns the seed and the start time of the run with this replay key.
    pub(super) fn replayable(
        &self,
        tenant: &Tenant,
        replay_key: &Digest,
    ) -> Result<Option<(u64, u64)>, StorageError> {
        let found = self.database.read(|tree| tree.get(&replay_record_key(tenant, replay_key)))?;
        Ok(found.and_then(|value| Some((first_number(value.get(8..)?), last_number(&value)))))
    }

    /// Returns the slice id that begins with `prefix`, if exactly one name in the store does.
    pub fn only_id_with(
        &self,
        tenant: &Tenant,
        prefix: &SliceId,
    ) -> Result<Option<SliceId>, StorageError> {
        let start = proof_key(&name(tenant, prefix));
        let end = [&start[..], &[u8::MAX]].concat();
        let found = self.database.read(|tree| tree.page(&start..&end, KeyOrder::Ascending, 2))?;
        let [(key, _)] = &found[..] else { return Ok(None) };
        // The owner's prefix can also match a token, whose name is no valid id.
        Ok(format!("{prefix}{}", String::from_utf8_lossy(&key[start.len()..])).parse().ok())
    }

    /// Returns the log of the run that a stored proof is about; an empty one if it was evicted.
    pub fn log(&self, tenant: &Tenant, proof: &SliceProof) -> Result<Vec<u8>, StorageError> {
        Ok(self.stored_log(tenant, proof)?.bytes)
    }

    pub(crate) fn stored_log(
        &self,
        tenant: &Tenant,
        proof: &SliceProof,
    ) -> Result<StoredLog, StorageError> {
        let name = name(tenant, proof.slice_id());
        Ok(StoredLog::of(self.database.read(|tree| table::detail(tree, &name, LOG))?))
    }

    /// Returns the name of the file whose run has made the proof under `id`.
    pub fn file_name(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<String>, StorageError> {
        let found = self.database.read(|tree| table::detail(tree, &name(tenant, id), FILE_NAME))?;
        Ok(found.map(|file_name| String::from_utf8_lossy(&file_name).into_owned()))
    }

    pub(super) fn directory(&self) -> &Path {
        let path = self.database.path();
        path.parent().unwrap_or(path)
    }

    pub fn note(&self, tenant: &Tenant, id: &SliceId) -> Result<RunNote, StorageError> {
        self.database.read(|tree| table::note(tree, &name(tenant, id)))
    }

    pub fn mark(
        &self,
        tenant: &Tenant,
        proofs: &[SliceProof],
        mark: RunMark,
    ) -> Result<(), StorageError> {
        self.edit_notes(tenant, proofs, |note| {
            note.mark = note.mark.filter(|it| *it == RunMark::Withdrawn).or(Some(mark));
        })
    }

    /// Edits the notes of these claims durably, as far as they are still stored.
    pub(super) fn edit_notes(
        &self,
        tenant: &Tenant,
        proofs: &[SliceProof],
        edit: impl Fn(&mut RunNote),
    ) -> Result<(), StorageError> {
        self.database.write(|records| {
            for proof in proofs {
                let name = name(tenant, proof.slice_id());
                if let Some((sequence, stored)) = table::record(records, &name)?
                    && stored.proof.claim() == proof.claim()
                {
                    let mut note = table::note(records, &name)?;
                    edit(&mut note);
                    table::insert_note(records, sequence, &note)?;
                }
            }
            Ok(())
        })
    }

    pub fn count(&self, tenant: &Tenant) -> Result<usize, StorageError> {
        Ok(self.database.read(|tree| PROOFS.total(tree, token_of(tenant)))? as usize)
    }

    /// Removes all of a tenant, also from the files.
    pub(super) fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        let token = token_of(tenant);
        let remove_some = |records: &mut Transaction<ProofTable>| {
            let order = KeyOrder::Ascending;
            let own = PROOFS.sequences(records, token, u64::MAX, order, BATCH_PROOFS_MAX)?;
            own.iter().try_for_each(|sequence| table::remove(records, *sequence))?;
            Ok(own.len())
        };
        while self.database.write(remove_some)? == BATCH_PROOFS_MAX {
            thread::sleep(PAUSE_FOR_WRITERS);
        }
        self.database.purge()
    }

    /// Returns the tenants that have proofs.
    pub fn tenants(&self) -> Result<HashSet<Tenant>, StorageError> {
        let totals = self.database.read(|tree| PROOFS.totals(tree))?;
        Ok(totals.iter().map(|(token, _)| tenant_of(token)).collect())
    }

    /// Returns the earnings that releases without a ledger have recorded.
    pub fn earnings(&self) -> Result<BTreeMap<OwnerName, Earnings>, StorageError> {
        let records: Vec<_> =
            self.database.read(|tree| tree.starting_with(EARNINGS..EARNINGS + 1).collect())?;
        let earnings = records.iter().filter_map(|(key, value)| {
            Some((str::from_utf8(&key[1..]).ok()?.parse().ok()?, decode(value).ok()?))
        });
        Ok(earnings.collect())
    }

    /// Returns the proofs in `tenant`, newest first, with numbers below `before`. Does nothing
    /// before somebody asks for the first one.
    pub fn newest<'a>(&'a self, tenant: &'a Tenant, before: u64) -> impl NumberedProofs + 'a {
        let mut next_before = Some(before);
        iter::from_fn(move || {
            let before = next_before.take()?;
            let found = self.database.read(|tree| newest_before(tree, tenant, before));
            Some(found.transpose()?.inspect(|(sequence, _)| next_before = Some(*sequence)))
        })
    }

    /// Returns the digests of the arguments, environments and scripts of all proofs in `tenant`.
    pub(super) fn named_texts(&self, tenant: &Tenant) -> Result<HashSet<Digest>, StorageError> {
        let mut named = HashSet::new();
        for numbered in self.newest(tenant, u64::MAX) {
            let (_, proof) = numbered?;
            let job = proof.job();
            let mut assets = job.world.asset_names.iter().zip(&job.assets);
            named.extend(assets.find(|(name, _)| *name == SCRIPT_ASSET).map(|(_, script)| *script));
            named.extend([job.args, job.world.environment]);
        }
        Ok(named)
    }

    /// Stores proofs, each in its tenant, and returns when they are durable. After an error, each
    /// proof may or may not be stored. Among several proofs with one name, the last one wins.
    pub fn insert<'a, P: Into<NewProof<'a>> + Copy>(
        &self,
        proofs: &[P],
    ) -> Result<(), StorageError> {
        proofs.chunks(BATCH_PROOFS_MAX).try_for_each(|batch| {
            self.write(|records| {
                batch.iter().try_for_each(|new| table::insert(records, &(*new).into()))
            })
        })
    }

    /// Stores the results of runs in one batch. Returns for each whether it is stored: another
    /// process may have given its id to another job while it ran.
    pub(super) fn insert_results(&self, new: &[NewProof<'_>]) -> Result<Vec<bool>, StorageError> {
        self.write(|records| {
            let mut are_stored = Vec::new();
            for record in new {
                let NewProof { tenant, proof, .. } = *record;
                let stored = table::record(records, &name(tenant, proof.slice_id()))?;
                let is_free = stored.is_none_or(|(_, stored)| stored.yields_to(proof.job()));
                if is_free {
                    table::insert(records, record)?;
                }
                are_stored.push(is_free);
            }
            Ok(are_stored)
        })
    }

    /// Makes a change, and evicts what then exceeds the limits, in one batch.
    fn write<T>(
        &self,
        change: impl Fn(&mut Transaction<ProofTable>) -> io::Result<T>,
    ) -> Result<T, StorageError> {
        self.database.write(|records| {
            let result = change(records)?;
            table::evict(records, self.proofs_max, self.logs_bytes_max).map(|()| result)
        })
    }
}

/// Returns the tenant's newest readable proof whose sequence number is below `before`.
fn newest_before(
    tree: &RecordTree,
    tenant: &Tenant,
    mut before: u64,
) -> io::Result<Option<(u64, SliceProof)>> {
    let token = token_of(tenant);
    while let Some(sequence) = PROOFS.sequences(tree, token, before, KeyOrder::Descending, 1)?.pop()
    {
        let name = tree.get(&numbered_key(NAME, sequence))?.unwrap_or_default();
        if let Some((_, record)) = table::record(tree, &name)? {
            return Ok(Some((sequence, record.proof)));
        }
        before = sequence;
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
