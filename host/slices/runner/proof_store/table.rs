//! The table of finished proofs, in a database. Above the limit, the tenant with the most proofs
//! loses its oldest one. So a flood from one token evicts only proofs of that token. A table
//! beyond repair, or one with proofs of a former version, is moved aside and replaced.

mod logs;
mod notes;
mod repair;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

pub use self::logs::stored_part;
use super::super::earnings::Earnings;
use super::names::{id_in, name, tenant_in};
use super::{MovedAside, NewProof, NewRecord, NumberedProofs, ProofRecord, RunNote};
use crate::job::{OwnerName, SliceId, Tenant};
use crate::proof::SliceProof;
use crate::storage::{
    Change, Database, DatabaseFiles, Evicted, FormerLayout, Retention, StorageError, StoreHealth,
    WriteBatch, decode, unused_path,
};

pub const FORMER: FormerLayout = FormerLayout { in_pieces: &[logs::TEXT_PREFIX], changes: None };

/// `p` + name -> u64 sequence number, canonical bytes of the proof or of an agreement.
const PROOF_PREFIX: u8 = b'p';
/// `s` + u64 sequence number, big-endian -> name. Proofs in order of arrival.
const SEQUENCE_PREFIX: u8 = b's';
/// `f` + u64 sequence number, big-endian -> name of the slice's file.
const FILE_NAME_PREFIX: u8 = b'f';
const NUMBERED: [u8; 3] = [SEQUENCE_PREFIX, FILE_NAME_PREFIX, notes::NOTE_PREFIX];
/// `e` + owner -> [`Earnings`] of the owner.
const EARNINGS_PREFIX: u8 = b'e';
/// Proofs per batch.
const AT_ONCE: usize = 256;

pub struct ProofTable {
    database: Database,
    proofs_max: u64,
    logs_bytes_max: u64,
    /// State for the next write.
    next: Mutex<NextProof>,
    /// The proofs with lower sequence numbers are on disk.
    durable: AtomicU64,
}

struct NextProof {
    sequence: u64,
    /// The proofs of each tenant, by sequence number. `None` until somebody needs them, and after a
    /// failed write.
    retention: Option<Retention<Tenant, ()>>,
    /// The tenants that `retention` has had.
    tenants: HashSet<Tenant>,
}

impl NextProof {
    fn read(database: &Database) -> Result<Self, StorageError> {
        repair::after_loss(database)?;
        let last = database.prefixed(&[SEQUENCE_PREFIX]).next_back().transpose()?;
        let sequence = last.map_or(0, |(key, _)| number(&key[1..]) + 1);
        Ok(Self { sequence, retention: None, tenants: HashSet::new() })
    }

    fn retention(
        &mut self,
        database: &Database,
    ) -> Result<&mut Retention<Tenant, ()>, StorageError> {
        let retention = match self.retention.take() {
            Some(retention) => retention,
            None => read_retention(database, &mut self.tenants)?,
        };
        Ok(self.retention.insert(retention))
    }
}

impl ProofTable {
    /// Opens or creates the table in the directory `path`, for `proofs_max` proofs. No other
    /// process may have it open. Returns the path to which an unusable predecessor was moved, and
    /// what was wrong with it.
    pub fn open(path: &Path, proofs_max: u64) -> Result<(Self, Option<MovedAside>), StorageError> {
        if !path.try_exists().map_err(StorageError::at(path))? {
            // An operator may remove the directory to forget all proofs.
            DatabaseFiles(path).remove()?;
        }
        let (label, finding) = match Self::try_open(path, proofs_max) {
            Err(StorageError::Failed { .. }) => ("damaged", "was damaged"),
            Err(StorageError::FormerVersion { .. }) => ("former", "has proofs of a former version"),
            opened => return Ok((opened?, None)),
        };
        let aside = unused_path(path, label);
        DatabaseFiles(path).rename(&aside)?;
        Ok((Self::try_open(path, proofs_max)?, Some((aside, finding))))
    }

    fn try_open(path: &Path, proofs_max: u64) -> Result<Self, StorageError> {
        let database = Database::open(path, FORMER)?;
        let next = NextProof::read(&database)?;
        Ok(Self {
            database,
            proofs_max: proofs_max.max(1),
            logs_bytes_max: logs::LOGS_BYTES_MAX,
            durable: next.sequence.into(),
            next: next.into(),
        })
    }

    pub fn health(&self) -> StoreHealth {
        self.database.health()
    }

    /// Returns the error if the store has failed and accepts no writes.
    pub fn check(&self) -> Result<(), StorageError> {
        self.database.check()
    }

    /// Reopens a store that has failed. Returns whether the store had failed. Afterwards it
    /// reflects what is on disk.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        if !self.database.has_failed() {
            return Ok(false);
        }
        let mut next = self.next.lock();
        self.database.reopen()?;
        *next = NextProof::read(&self.database).map_err(|error| self.database.fail(error))?;
        self.durable.store(next.sequence, Ordering::Release);
        Ok(true)
    }

    fn proof(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<SliceProof>, StorageError> {
        Ok(self.record(tenant, id)?.map(|record| record.proof))
    }

    /// Returns the record under `id` in `tenant`. One that is damaged, or not on disk, counts as
    /// missing.
    pub fn record(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<ProofRecord>, StorageError> {
        let value = self.database.get(&proof_key(&name(tenant, id)))?;
        let is_durable = |value: &&[u8]| sequence_in(value) < self.durable.load(Ordering::Acquire);
        let bytes = value.as_deref().filter(is_durable).and_then(|value| value.get(8..));
        Ok(bytes.and_then(ProofRecord::read).filter(|record| record.proof.slice_id() == id))
    }

    /// Returns the log of the run that a stored proof is about; an empty one if it was evicted.
    pub fn log(&self, tenant: &Tenant, proof: &SliceProof) -> Result<Vec<u8>, StorageError> {
        let sequence = self.sequence_of(tenant, proof.slice_id())?;
        sequence.map_or(Ok(Vec::new()), |sequence| logs::read(&self.database, sequence))
    }

    pub fn file_name(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<String>, StorageError> {
        let Some(sequence) = self.sequence_of(tenant, id)? else { return Ok(None) };
        let name = self.database.get(&file_name_key(sequence))?;
        Ok(name.map(|name| String::from_utf8_lossy(&name).into_owned()))
    }

    fn sequence_of(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<u64>, StorageError> {
        let value = self.database.get(&proof_key(&name(tenant, id)))?;
        Ok(value.as_deref().map(sequence_in))
    }

    pub fn tenants(&self) -> Result<HashSet<Tenant>, StorageError> {
        let mut next = self.next.lock();
        next.retention(&self.database)?;
        Ok(next.tenants.clone())
    }

    /// Returns the earnings that releases without a ledger have recorded.
    pub fn earnings(&self) -> Result<BTreeMap<OwnerName, Earnings>, StorageError> {
        let mut earnings = BTreeMap::new();
        for pair in self.database.prefixed(&[EARNINGS_PREFIX]) {
            let (key, value) = pair?;
            let owner = std::str::from_utf8(&key[1..]).ok().and_then(|name| name.parse().ok());
            if let (Some(owner), Ok(earned)) = (owner, decode(&value)) {
                earnings.insert(owner, earned);
            }
        }
        Ok(earnings)
    }

    /// Returns the names of all proofs.
    pub fn names(&self) -> impl Iterator<Item = Result<Vec<u8>, StorageError>> {
        let pairs = self.database.prefixed(&[SEQUENCE_PREFIX]);
        pairs.map(|pair| pair.map(|(_, name)| name.to_vec()))
    }

    /// Returns the proofs in `tenant`, newest first, with numbers below `before`.
    pub fn newest<'a>(
        &'a self,
        tenant: &'a Tenant,
        before: u64,
    ) -> Result<impl NumberedProofs + 'a, StorageError> {
        self.next.lock().retention(&self.database)?;
        let next_numbers = move |before: &mut u64| {
            let next = self.next.lock();
            let retention = next.retention.iter();
            let newest = retention.flat_map(|retention| retention.newest_first(tenant, *before));
            let numbers: Vec<u64> = newest.map(|(number, ())| number).take(AT_ONCE).collect();
            *before = *numbers.last()?;
            Some(numbers)
        };
        let mut before = before;
        let numbers = std::iter::from_fn(move || next_numbers(&mut before)).flatten();
        Ok(numbers.filter_map(move |number| {
            // The entry may have been evicted meanwhile.
            let read = || {
                let name = self.database.get(&sequence_key(number))?;
                let id = name.and_then(|name| id_in(tenant, &name));
                let proof = id.map(|id| self.proof(tenant, &id)).transpose()?.flatten();
                Ok(proof.map(|proof| (number, proof)))
            };
            read().transpose()
        }))
    }

    /// Stores proofs, each in its tenant, and returns when they are durable. After an error, each
    /// proof may or may not be stored. Among several proofs with one name, the last one wins.
    pub fn insert<'a, P: Into<NewRecord<'a>> + Copy>(
        &self,
        proofs: &[P],
    ) -> Result<(), StorageError> {
        let at_once = usize::try_from(self.proofs_max).unwrap_or(usize::MAX).min(AT_ONCE);
        self.trim()?;
        let applied = proofs.chunks(at_once).map(|batch| self.insert_batch(batch));
        for (change, next_sequence) in applied.collect::<Result<Vec<_>, _>>()? {
            self.database.flush(change)?;
            self.durable.fetch_max(next_sequence, Ordering::Release);
        }
        Ok(())
    }

    /// Evicts the proofs above a limit that was lowered, and frees their space.
    pub fn trim(&self) -> Result<(), StorageError> {
        if self.next.lock().retention(&self.database)?.all().entries <= self.proofs_max {
            return Ok(());
        }
        self.insert_batch::<NewRecord<'_>>(&[])?;
        self.database.shrink()
    }

    pub fn count(&self, tenant: &Tenant) -> Result<usize, StorageError> {
        Ok(self.next.lock().retention(&self.database)?.newest_first(tenant, u64::MAX).count())
    }

    /// Removes all of a tenant, also from the files.
    pub fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        let mut next = self.next.lock();
        let own = next.retention(&self.database)?.newest_first(tenant, u64::MAX);
        let numbers: Vec<u64> = own.map(|(number, ())| number).collect();
        // The retention stays away if a write fails.
        let mut retention = next.retention.take().unwrap_or_default();
        for numbers in numbers.chunks(AT_ONCE) {
            let mut batch = WriteBatch::default();
            for &number in numbers {
                if let Some(name) = self.database.get(&sequence_key(number))? {
                    batch.remove(proof_key(&name));
                }
                remove_numbered(&mut batch, number);
                let freed = retention.remove(tenant, number, Evicted::Entry);
                logs::remove(&mut batch, number, freed.bytes);
            }
            self.database.apply(batch)?;
        }
        next.retention = Some(retention);
        next.tenants.remove(tenant);
        drop(next);
        self.database.purge()
    }

    /// Writes the proofs and evicts what exceeds the limit, in one batch. Also returns the next
    /// sequence number.
    fn insert_batch<'a, P: Into<NewRecord<'a>> + Copy>(
        &self,
        proofs: &[P],
    ) -> Result<(Change, u64), StorageError> {
        let mut next = self.next.lock();
        next.retention(&self.database)?;
        // The retention stays away if the write fails.
        let mut retention = next.retention.take().unwrap_or_default();
        let mut sequence = next.sequence;
        let mut batch = WriteBatch::default();
        // Changes in the batch that the database does not show yet.
        let (mut written, mut names) = (HashMap::new(), HashMap::new());
        for new in proofs {
            let record: NewRecord<'_> = (*new).into();
            let NewProof { tenant, proof, log, .. } = record.new;
            let name = name(tenant, proof.slice_id());
            let key = proof_key(&name);
            let mut value = sequence.to_be_bytes().to_vec();
            record.write(&mut value);
            let older = match written.insert(name.clone(), sequence) {
                Some(older) => Some(older),
                None => self.database.get(&key)?.as_deref().map(sequence_in),
            };
            if let Some(older) = older {
                remove_numbered(&mut batch, older);
                let freed = retention.remove(tenant, older, Evicted::Entry);
                logs::remove(&mut batch, older, freed.bytes);
            }
            batch.insert(key, value);
            batch.insert(sequence_key(sequence), &name);
            names.insert(sequence, name);
            next.tenants.insert(tenant.clone());
            if let Some(file_name) = record.file_name {
                batch.insert(file_name_key(sequence), file_name.as_bytes());
            }
            if let NewRecord { author: Some(author), is_audited, .. } = record {
                let note = RunNote { mark: None, author: Some(author.clone()), is_audited };
                notes::insert(&mut batch, sequence, &note);
            }
            let log = logs::stored_part(proof.outcome(), log);
            logs::insert(&mut batch, sequence, &log);
            retention.add(tenant, sequence, (), log.len() as u64);
            sequence += 1;
        }
        while let Some(eviction) = retention.next_victim(self.proofs_max, self.logs_bytes_max) {
            let freed = retention.evict(&eviction);
            logs::remove(&mut batch, eviction.number, freed.bytes);
            if eviction.what == Evicted::Bytes {
                continue;
            }
            let name = match names.get(&eviction.number) {
                Some(name) => Some(name.clone()),
                None => self.database.get(&sequence_key(eviction.number))?.map(|it| it.to_vec()),
            };
            if let Some(name) = name {
                batch.remove(proof_key(&name));
            }
            remove_numbered(&mut batch, eviction.number);
        }
        let change = self.database.apply(batch)?;
        next.sequence = sequence;
        next.retention = Some(retention);
        Ok((change, sequence))
    }
}

/// Reads the stored proofs of each tenant, and the lengths of their logs.
fn read_retention(
    database: &Database,
    tenants: &mut HashSet<Tenant>,
) -> Result<Retention<Tenant, ()>, StorageError> {
    let (mut retention, lengths) = (Retention::default(), logs::lengths(database)?);
    for pair in database.prefixed(&[SEQUENCE_PREFIX]) {
        let (key, name) = pair?;
        let sequence = number(&key[1..]);
        let log_bytes = lengths.get(&sequence).copied().unwrap_or(0);
        let tenant = tenant_in(&name);
        retention.add(&tenant, sequence, (), log_bytes);
        tenants.insert(tenant);
    }
    Ok(retention)
}

fn proof_key(name: &[u8]) -> Vec<u8> {
    [&[PROOF_PREFIX], name].concat()
}

/// Removes all records under a sequence number but the log.
fn remove_numbered(batch: &mut WriteBatch, sequence: u64) {
    NUMBERED.into_iter().for_each(|prefix| batch.remove(numbered_key(prefix, sequence)));
}

fn file_name_key(sequence: u64) -> [u8; 9] {
    numbered_key(FILE_NAME_PREFIX, sequence)
}

fn sequence_key(sequence: u64) -> [u8; 9] {
    numbered_key(SEQUENCE_PREFIX, sequence)
}

fn numbered_key(prefix: u8, sequence: u64) -> [u8; 9] {
    let mut key = [prefix; 9];
    key[1..].copy_from_slice(&sequence.to_be_bytes());
    key
}

fn sequence_in(proof: &[u8]) -> u64 {
    number(proof.get(..8).unwrap_or_default())
}

/// Returns 0 if `bytes` are not a number. Such a record is damaged, and counts as the oldest.
fn number(bytes: &[u8]) -> u64 {
    bytes.try_into().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests;
