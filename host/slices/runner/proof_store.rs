//! Store of finished proofs, by tenant and slice id. Lost proofs are computed again.
//!
//! The proofs are in a table. To open it takes longer than a small slice, and the more proofs it
//! has, the longer. So a command first looks in a list of all names. If its slice is new, the proof
//! goes into a short file, whose proofs a later command moves to the table.

mod names;
mod recent;
mod note;
mod record;
mod table;

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use self::names::{KnownNames, NameList, name, tenant_in};
pub use self::note::{RunMark, RunNote};
use self::recent::{RecentProof, RecentProofs};
pub(super) use self::record::{NewRecord, ProofRecord};
use self::table::{FORMER, ProofTable, stored_part};
use super::earnings::Earnings;
use crate::digest::Digest;
use crate::job::{OwnerName, SliceId, Tenant};
use crate::proof::{Agreement, SliceProof};
use crate::sandbox::SCRIPT_ASSET;
use crate::storage::{Database, StorageError, StoreHealth, warn};

/// A proof to store, with all that belongs to it.
#[derive(Clone, Copy)]
pub struct NewProof<'a> {
    pub tenant: &'a Tenant,
    pub proof: &'a SliceProof,
    /// Proofs of several owners, which make the claim of `proof`.
    pub agreement: Option<&'a Agreement>,
    /// Log of the run, whose end is stored.
    pub log: &'a [u8],
}

impl<'a> From<(&'a Tenant, &'a SliceProof)> for NewProof<'a> {
    fn from((tenant, proof): (&'a Tenant, &'a SliceProof)) -> Self {
        Self { tenant, proof, agreement: None, log: &[] }
    }
}

/// Proofs with their sequence numbers. Each is read when it is asked for.
pub trait NumberedProofs: Iterator<Item = Result<(u64, SliceProof), StorageError>> {}

impl<I: Iterator<Item = Result<(u64, SliceProof), StorageError>>> NumberedProofs for I {}

/// The path to which an unusable table was moved, and what was wrong with it.
pub type MovedAside = (PathBuf, &'static str);

/// An opened store.
pub struct OpenedProofs {
    pub store: ProofStore,
    pub moved_aside: Option<MovedAside>,
}

pub struct ProofStore {
    path: PathBuf,
    proofs_max: u64,
    table: OnceLock<ProofTable>,
    beside: Mutex<BesideTable>,
    list: NameList,
    /// Whether the list was whole when the store was opened.
    was_listed: bool,
    has_removed_list: Mutex<bool>,
    on_moved: Box<dyn Fn(MovedAside) + Send + Sync>,
    /// Lock file of the directory. Dropped after the table, so another process gets the directory
    /// only after the database has released it.
    _lock: Option<File>,
}

/// Proofs and names that are known without the table.
struct BesideTable {
    /// Names of the proofs in the table. `None` if only the table knows them.
    names: Option<KnownNames>,
    recent: RecentProofs,
}

impl BesideTable {
    /// Returns whether there is no proof, neither here nor in the table.
    fn is_empty(&self) -> bool {
        self.names.as_ref().is_some_and(KnownNames::is_empty) && self.recent.proofs().is_empty()
    }
}

impl ProofStore {
    /// Opens or creates the store in the directory `path`, for `proofs_max` proofs. No other
    /// process may have it open.
    pub fn open(path: &Path, proofs_max: u64) -> Result<OpenedProofs, StorageError> {
        let moved = Arc::<Mutex<Option<MovedAside>>>::default();
        let on_moved = moved.clone();
        let on_moved = move |aside| *on_moved.lock() = Some(aside);
        let store = Self::for_command(path, proofs_max, on_moved)?;
        store.open_table()?;
        let moved_aside = moved.lock().take();
        Ok(OpenedProofs { store, moved_aside })
    }

    /// Opens the store for a command, as [`ProofStore::open`] does, but its table only when it is
    /// needed. `on_moved` is called if the table was unusable.
    pub fn for_command(
        path: &Path,
        proofs_max: u64,
        on_moved: impl Fn(MovedAside) + Send + Sync + 'static,
    ) -> Result<Self, StorageError> {
        let recent_path = path.with_extension("recent");
        let recent = RecentProofs::read(recent_path.clone(), proofs_max)
            .map_err(StorageError::at(&recent_path))?;
        let list = NameList::new(path.with_extension("names"), path.to_owned());
        let has_table = path.exists();
        let names = if has_table { list.read() } else { Some(KnownNames::default()) };
        // The table takes the other proofs of a damaged file.
        let names = names.filter(|_| recent.check().is_ok());
        Ok(Self {
            path: path.to_owned(),
            proofs_max,
            table: OnceLock::new(),
            was_listed: has_table && names.is_some(),
            has_removed_list: Mutex::default(),
            beside: Mutex::new(BesideTable { names, recent }),
            list,
            on_moved: Box::new(on_moved),
            _lock: None,
        })
    }

    /// Holds `lock` while the store is open.
    pub fn guarded_by(mut self, lock: File) -> Self {
        self._lock = Some(lock);
        self
    }

    /// Opens the table now, and not when it is first needed.
    pub fn open_table(&self) -> Result<(), StorageError> {
        self.table().map(drop)
    }

    /// Opens the table, and frees the space of the proofs above its limit.
    #[doc(hidden)]
    pub fn trim(&self) -> Result<(), StorageError> {
        self.table()?.trim()
    }

    #[doc(hidden)]
    pub fn health(&self) -> StoreHealth {
        self.table.get().map(ProofTable::health).unwrap_or_default()
    }

    /// Fails if the store at `path` is damaged, and changes nothing.
    #[doc(hidden)]
    pub fn inspect(path: &Path) -> Result<(), StorageError> {
        if path.exists() {
            Database::inspect(path, FORMER, |_| {})?;
        }
        let recent = path.with_extension("recent");
        RecentProofs::read(recent.clone(), 0).map_err(StorageError::at(&recent))?.check()
    }

    /// Returns the table. The first call opens it, and moves the recent proofs to it.
    fn table(&self) -> Result<&ProofTable, StorageError> {
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let mut beside = self.beside.lock();
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let (table, moved_aside) = ProofTable::open(&self.path, self.proofs_max)?;
        if let Some(moved_aside) = moved_aside {
            (self.on_moved)(moved_aside);
        }
        let is_damaged = beside.recent.check().map_err(warn).is_err();
        if is_damaged || !beside.recent.proofs().is_empty() {
            self.remove_list()?;
            let recent = beside.recent.proofs();
            let tenants: Vec<Tenant> = recent.iter().map(|one| tenant_in(&one.name)).collect();
            let new = recent.iter().zip(&tenants).map(|(recent, tenant)| NewRecord {
                file_name: recent.file_name.as_deref(),
                ..NewProof { log: &recent.log, ..(tenant, &recent.proof).into() }.into()
            });
            table.insert(&new.collect::<Vec<_>>())?;
            beside.recent.remove().map_err(StorageError::at(&self.path))?;
        }
        beside.names = None;
        Ok(self.table.get_or_init(|| table))
    }

    /// Returns the recent proof with this name, if there is one. Returns `None` if the table may
    /// have a proof with this name.
    fn beside_table(&self, name: &[u8]) -> Option<Option<RecentProof>> {
        let beside = self.beside.lock();
        let is_new = beside.names.as_ref().is_some_and(|names| !names.may_have(name));
        is_new.then(|| beside.recent.get(name).cloned())
    }

    /// Removes the list of names before the table changes. The list would be void anyway, but a
    /// power failure may undo the time of a change, and not the change.
    fn remove_list(&self) -> Result<(), StorageError> {
        let mut has_removed = self.has_removed_list.lock();
        if !*has_removed {
            self.list.remove().map_err(StorageError::at(&self.path))?;
            *has_removed = true;
        }
        Ok(())
    }

    /// Returns the error if the store has failed and accepts no writes.
    pub fn check(&self) -> Result<(), StorageError> {
        self.table.get().map_or(Ok(()), ProofTable::check)
    }

    /// Reopens a store that has failed. Returns whether the store had failed. Afterwards it
    /// reflects what is on disk.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        self.table.get().map_or(Ok(false), ProofTable::reopen)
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
        match self.beside_table(&name(tenant, id)) {
            Some(recent) => Ok(recent.map(|recent| recent.proof.into())),
            None => self.table()?.record(tenant, id),
        }
    }

    /// Returns the log of the run that a stored proof is about; an empty one if it was evicted.
    pub fn log(&self, tenant: &Tenant, proof: &SliceProof) -> Result<Vec<u8>, StorageError> {
        match self.beside_table(&name(tenant, proof.slice_id())) {
            Some(recent) => Ok(recent.map(|recent| recent.log).unwrap_or_default()),
            None => self.table()?.log(tenant, proof),
        }
    }

    /// Returns the name of the file whose run has made the proof under `id`.
    pub(crate) fn file_name(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<String>, StorageError> {
        match self.beside_table(&name(tenant, id)) {
            Some(recent) => Ok(recent.and_then(|recent| recent.file_name)),
            None => self.table()?.file_name(tenant, id),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(crate) fn note(&self, tenant: &Tenant, id: &SliceId) -> Result<RunNote, StorageError> {
        match self.beside_table(&name(tenant, id)) {
            Some(_) => Ok(RunNote::default()),
            None => self.table()?.note(tenant, id),
        }
    }

    pub(crate) fn mark(
        &self,
        tenant: &Tenant,
        proofs: &[SliceProof],
        mark: RunMark,
    ) -> Result<(), StorageError> {
        self.edit_notes(tenant, proofs, |note| {
            note.mark = note.mark.filter(|it| *it == RunMark::Withdrawn).or(Some(mark));
        })
    }

    pub(super) fn edit_notes(
        &self,
        tenant: &Tenant,
        proofs: &[SliceProof],
        edit: impl Fn(&mut RunNote),
    ) -> Result<(), StorageError> {
        self.table()?.edit_notes(tenant, proofs, edit)
    }

    pub(crate) fn count(&self, tenant: &Tenant) -> Result<usize, StorageError> {
        self.table()?.count(tenant)
    }

    pub(super) fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        let table = self.table()?;
        self.remove_list()?;
        table.forget(tenant)
    }

    /// Returns the tenants that have had proofs since the store was opened.
    pub(crate) fn tenants(&self) -> Result<HashSet<Tenant>, StorageError> {
        self.table()?.tenants()
    }

    /// Returns the earnings that releases without a ledger have recorded.
    pub fn earnings(&self) -> Result<BTreeMap<OwnerName, Earnings>, StorageError> {
        self.table()?.earnings()
    }

    /// Returns the proofs in `tenant`, newest first, with numbers below `before`. Does nothing
    /// before somebody asks for the first one.
    pub fn newest<'a>(&'a self, tenant: &'a Tenant, before: u64) -> impl NumberedProofs + 'a {
        let newest = move || {
            let is_empty = self.beside.lock().is_empty();
            (!is_empty).then(|| self.table().and_then(|table| table.newest(tenant, before)))
        };
        iter::once_with(newest).flatten().flat_map(|newest| {
            let (newest, error) = match newest {
                Ok(newest) => (Some(newest), None),
                Err(error) => (None, Some(Err(error))),
            };
            error.into_iter().chain(newest.into_iter().flatten())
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
        // A write that fails meanwhile ends the list early.
        self.check().map(|()| named)
    }

    /// Stores proofs, each in its tenant, and returns when they are durable. After an error, each
    /// proof may or may not be stored. Among several proofs with one name, the last one wins.
    pub fn insert<'a, P: Into<NewProof<'a>> + Copy>(
        &self,
        proofs: &[P],
    ) -> Result<(), StorageError> {
        self.insert_records(&proofs.iter().copied().map(NewRecord::from).collect::<Vec<_>>())
    }

    pub(super) fn insert_records(&self, proofs: &[NewRecord<'_>]) -> Result<(), StorageError> {
        if self.insert_beside(proofs)? {
            return Ok(());
        }
        let table = self.table()?;
        self.remove_list()?;
        table.insert(proofs)
    }

    /// Stores proofs without the table. Returns `false` if that is impossible.
    fn insert_beside(&self, proofs: &[NewRecord<'_>]) -> Result<bool, StorageError> {
        let beside = &mut *self.beside.lock();
        let Some(names) = &beside.names else { return Ok(false) };
        let recent = proofs.iter().map(|NewRecord { new, member_proof, file_name, .. }| {
            let NewProof { tenant, proof, agreement, log } = *new;
            let name = name(tenant, proof.slice_id());
            let is_plain = member_proof.is_none() && agreement.is_none() && !names.may_have(&name);
            let log = stored_part(proof.outcome(), log).into_owned();
            let file_name = file_name.map(str::to_owned);
            is_plain.then(|| RecentProof { name, proof: proof.clone(), log, file_name })
        });
        match recent.collect::<Option<Vec<_>>>() {
            Some(recent) => beside.recent.add(recent).map_err(StorageError::at(&self.path)),
            None => Ok(false),
        }
    }
}

impl Drop for ProofStore {
    /// Writes the list of names for the next command, which opens the table if that fails.
    fn drop(&mut self) {
        let Some(table) = self.table.take().filter(|table| table.check().is_ok()) else { return };
        let _ = if self.was_listed && !*self.has_removed_list.get_mut() {
            drop(table);
            self.list.renew()
        } else {
            let names: Result<Vec<_>, _> = table.names().collect();
            drop(table);
            names.map_or(Ok(()), |names| self.list.write(&names))
        };
    }
}

#[cfg(test)]
mod tests;
