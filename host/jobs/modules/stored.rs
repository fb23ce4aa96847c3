//! Stored modules as files: `DIGEST.wasm`, its record `DIGEST.json`, and `names/NAME` with the
//! digest, the owner and the history of the name.
//!
//! A module exists when its record exists. The record is written last and removed first. So a crash
//! in between leaves a file that nothing refers to, and the next scan removes it.
//!
//! Each adder of a module uses its own share of the store for it, and each name has one owner. So
//! no token can take over the name or the module of another, and one token cannot fill the store.

mod record;
mod error;
mod files;
mod earlier;
mod index;
mod scan;
mod history;
mod list;
mod view;
mod owners;
mod function;
mod removal;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::file_lock;
use compute_base::storage::Reserve;
use parking_lot::Mutex;

use self::earlier::EarlierWorkloads;
pub use self::error::StoredError;
use self::files::{read_up_to, sync, write_whole};
pub use self::history::{EarlierBuild, NameMove};
use self::index::ModuleIndex;
pub use self::list::{Listed, Page};
use self::record::{ADDERS_MAX, NameRecord, RECORD_BYTES_MAX};
pub use self::record::{ModuleRecord, tenant_of};
pub use self::view::ModuleView;
use super::names::{ModuleKey, ModuleName};
use crate::job::{BuiltInModule, Tenant, TokenLimitTable, built_in, built_in_named};

/// Limits of the store. A module of several adders counts once for each adder.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    pub modules_max: u64,
    pub bytes_max: u64,
}

/// Changes that an addition made.
#[derive(Clone, Copy, Debug)]
pub struct AddedParts {
    /// False if the same bytes were stored already.
    pub is_new: bool,
    /// The module to which the name referred before.
    pub renamed: Option<Digest>,
}

/// A name for a module that is being added.
#[derive(Clone, Copy, Debug)]
pub struct NameClaim<'a> {
    pub name: &'a ModuleName,
    /// True if the adder may take over a name that has another owner.
    pub takes_over: bool,
}

pub struct StoredModules {
    directory: PathBuf,
    quota: Quota,
    reserve: Option<Reserve>,
    token_limits: Arc<TokenLimitTable>,
    earlier: Option<EarlierWorkloads>,
    /// The file that each change locks, if other processes change the modules too.
    lock_file: Option<PathBuf>,
    /// Locked by each caller that changes the files.
    changing: Mutex<()>,
    /// `None` until first use, and after a failed write. A change works on a copy, so that no call
    /// of a module waits for its disk.
    index: Mutex<Option<Arc<ModuleIndex>>>,
    /// The result of the last scan by [`StoredModules::name_of`], while there is no `index`.
    scanned_for_names: Mutex<Option<ModuleIndex>>,
}

/// Amount of stored modules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredTotals {
    pub modules: u64,
    pub bytes: u64,
}

impl StoredModules {
    /// Creates a handle for the modules in `directory`, which is created on first use. No other
    /// process may change it.
    pub fn new(directory: PathBuf, quota: Quota) -> Self {
        Self {
            directory,
            quota,
            reserve: None,
            token_limits: Arc::default(),
            earlier: None,
            lock_file: None,
            changing: Mutex::default(),
            index: Mutex::new(None),
            scanned_for_names: Mutex::new(None),
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Sets the disk reserve that added modules must leave free.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self }
    }

    pub fn with_token_limits(self, token_limits: Arc<TokenLimitTable>) -> Self {
        Self { token_limits, ..self }
    }

    /// Lets several processes change the directory. Each change then reads the index again.
    pub fn shared(self) -> Self {
        Self { lock_file: Some(self.directory.with_extension("lock")), ..self }
    }

    /// Stores `wasm` durably for the record's adder, and gives it a name in the same step. If the
    /// name has another owner, nothing is stored. An existing module is verified, and repaired if
    /// it was damaged.
    pub fn add(
        &self,
        digest: &Digest,
        wasm: &[u8],
        record: &ModuleRecord,
        claim: Option<NameClaim<'_>>,
    ) -> Result<AddedParts, StoredError> {
        self.change(|index| {
            let (by, bytes) = (tenant_of(&record.added_by), wasm.len() as u64);
            claim.map_or(Ok(()), |claim| check_name(index, claim, &by))?;
            let is_whole = match self.read_stored(digest) {
                Ok(_) => true,
                Err(StoredError::NotFound(_) | StoredError::Damaged { .. }) => false,
                Err(error) => return Err(error),
            };
            let former = index.module(digest).and_then(|module| module.record.clone());
            let mut merged = former.clone().unwrap_or_else(|| record.clone());
            merged.add(&record.added_by);
            if merged.adders().count() > ADDERS_MAX {
                return Err(StoredError::TooManyAdders { digest: *digest });
            }
            let has_share =
                index.module(digest).is_some_and(|module| module.adders().contains(&by));
            if !is_whole {
                self.reserve.as_ref().map_or(Ok(()), |reserve| reserve.check(bytes))?;
            }
            if !has_share {
                index.reserve(&by, bytes, &self.token_limits)?;
            }
            if !is_whole {
                write_whole(&self.wasm_path(digest), wasm)?;
            }
            if !is_whole || former.as_ref() != Some(&merged) {
                self.write_record(digest, &merged)?;
            }
            index.insert(*digest, bytes, Some(merged), (!has_share).then_some(&by));
            let renamed = match claim {
                Some(NameClaim { name, .. }) => {
                    self.assign_name(index, name, digest, &record.added_by, record.added_unix_ms)?
                }
                None => None,
            };
            Ok(AddedParts { is_new: !is_whole, renamed })
        })
    }

    /// Checks whether `by` may currently give this name to a module.
    pub fn check_name(&self, claim: NameClaim<'_>, by: &str) -> Result<(), StoredError> {
        self.inspect(|index| check_name(index, claim, &tenant_of(by)))
    }

    fn write_record(&self, digest: &Digest, record: &ModuleRecord) -> Result<(), StoredError> {
        let path = self.record_path(digest);
        let record =
            serde_json::to_vec(record).map_err(|error| StoredError::at(&path)(error.into()))?;
        write_whole(&path, &record)?;
        sync(&self.directory)
    }

    /// Returns the bytes of a module that is stored, or that comes with the program.
    pub fn read(&self, digest: &Digest) -> Result<Vec<u8>, StoredError> {
        match built_in(digest) {
            Some(module) => Ok(module.wasm()),
            None => self.read_earlier(digest).map_or_else(|| self.read_stored(digest), Ok),
        }
    }

    /// Returns the module's bytes, verified against `digest`.
    fn read_stored(&self, digest: &Digest) -> Result<Vec<u8>, StoredError> {
        let (record, path) = (self.record(digest)?, self.wasm_path(digest));
        let wasm = read_up_to(&path, record.bytes)?;
        let wasm = wasm.filter(|wasm| Digest::of(wasm) == *digest);
        wasm.ok_or(StoredError::Damaged { path, digest: *digest })
    }

    /// Returns the length of a module that is stored, or that comes with the program.
    pub fn bytes_of(&self, digest: &Digest) -> Result<u64, StoredError> {
        match built_in(digest) {
            Some(module) => Ok(module.bytes()),
            None if self.workload_of(digest).is_some() => Ok(self.read(digest)?.len() as u64),
            None => Ok(self.record(digest)?.bytes),
        }
    }

    pub fn record(&self, digest: &Digest) -> Result<ModuleRecord, StoredError> {
        let path = self.record_path(digest);
        let text = read_up_to(&path, RECORD_BYTES_MAX)?
            .ok_or(StoredError::NotFound(ModuleKey::Digest(*digest)))?;
        ModuleRecord::parse(&text).ok_or(StoredError::Damaged { path, digest: *digest })
    }

    pub fn contains(&self, digest: &Digest) -> bool {
        self.record_path(digest).exists()
    }

    /// Returns the digest of the module, if it is stored, or if it comes with the program. A stored
    /// module takes precedence over a built-in one of its name.
    pub fn find(&self, key: &ModuleKey) -> Result<Digest, StoredError> {
        let index = self.latest();
        let index = index.as_deref();
        let digest = match key {
            ModuleKey::Digest(digest) => Some(*digest),
            ModuleKey::Name(name) => {
                let named = match index {
                    Some(index) => index.named(name).map(|named| named.digest),
                    None => self.named(name)?.map(|named| named.digest),
                };
                named.or_else(|| built_in_named(name.as_str()).map(BuiltInModule::digest))
            }
        };
        let is_stored =
            |it: &Digest| index.map_or_else(|| self.contains(it), |all| all.module(it).is_some());
        digest
            .filter(|digest| self.workload_of(digest).is_some() || is_stored(digest))
            .ok_or_else(|| StoredError::NotFound(key.clone()))
    }

    /// Returns whether the node's owner, and no token, has given this name to this module.
    pub fn is_named_by_owner(
        &self,
        name: &ModuleName,
        digest: &Digest,
    ) -> Result<bool, StoredError> {
        let named = self.named(name)?.filter(|named| named.digest == *digest);
        let Some(NameRecord { by, .. }) = named else { return Ok(false) };
        let by = by.map_or_else(|| self.record(digest).map(|record| record.added_by), Ok)?;
        Ok(tenant_of(&by) == Tenant::OWNER)
    }

    /// Returns the names that the owner has set, as far as they can be read.
    pub fn names_by_owner(&self) -> Vec<ModuleName> {
        let entries = self.directory.join("names").read_dir().into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let is_owners = |name: &ModuleName| {
            let Ok(Some(NameRecord { digest, .. })) = self.named(name) else { return false };
            self.is_named_by_owner(name, &digest).unwrap_or(false)
        };
        names.filter(is_owners).collect()
    }

    fn named(&self, name: &ModuleName) -> Result<Option<NameRecord>, StoredError> {
        Ok(read_up_to(&self.name_path(name), NameRecord::BYTES_MAX)?.and_then(NameRecord::parse))
    }

    /// Returns the modules that a tenant has added.
    pub fn added_by(&self, tenant: &Tenant) -> Result<Vec<Digest>, StoredError> {
        self.read_index(|index| {
            let own = index.modules().filter(|(_, module)| module.adders().contains(tenant));
            own.map(|(digest, _)| *digest).collect()
        })
    }

    /// Returns the bytes of the modules that a tenant has added.
    pub fn bytes_added_by(&self, tenant: &Tenant) -> Result<u64, StoredError> {
        self.read_index(|index| index.bytes_of(tenant))
    }

    /// Returns the stored amount. Counts the files if they have not been counted yet.
    pub fn totals(&self) -> Result<StoredTotals, StoredError> {
        self.inspect(|index| Ok(index.totals()))
    }

    /// Returns the names of a module, in order.
    pub fn names_of(&self, digest: &Digest) -> Result<Vec<ModuleName>, StoredError> {
        self.read_index(|index| {
            index
                .module(digest)
                .into_iter()
                .flat_map(|module| module.names.iter().cloned())
                .collect()
        })
    }

    /// Returns the first name of a stored module, or the name of a built-in one. A list asks for
    /// each of its runs, so the files are read once: a later change by another process is not seen.
    pub fn name_of(&self, digest: &Digest) -> Result<Option<String>, StoredError> {
        if let Some(module) = self.workload_of(digest) {
            return Ok(Some(module.name.to_owned()));
        }
        let (index, mut scanned) = (self.latest(), self.scanned_for_names.lock());
        let index = match (index.as_deref(), &mut *scanned) {
            (Some(index), _) => index,
            (None, Some(scanned)) => scanned,
            (None, none) => none.insert(self.scan()?),
        };
        Ok(index.module(digest).and_then(|module| Some(module.shown_name()?.to_owned())))
    }

    /// Reads the index. If there is none yet, builds a temporary one and changes no files, because
    /// another process may be using them.
    fn read_index<T>(&self, read: impl FnOnce(&ModuleIndex) -> T) -> Result<T, StoredError> {
        match self.latest() {
            Some(index) => Ok(read(&index)),
            None => Ok(read(&self.scan()?)),
        }
    }

    /// Reads the index. If there is none yet, builds it as a change does.
    fn inspect<T>(
        &self,
        read: impl FnOnce(&ModuleIndex) -> Result<T, StoredError>,
    ) -> Result<T, StoredError> {
        match self.latest() {
            Some(index) => read(&index),
            None => self.change(|index| read(index)),
        }
    }

    /// Makes a change. Before the first change, creates the directories and removes leftovers of a
    /// crash.
    fn change<T>(
        &self,
        change: impl FnOnce(&mut ModuleIndex) -> Result<T, StoredError>,
    ) -> Result<T, StoredError> {
        let _changing = self.changing.lock();
        let lock = self.lock_file.as_deref().map(file_lock::hold).transpose();
        let lock = lock.map_err(StoredError::at(&self.directory))?;
        let mut index = match self.latest() {
            Some(index) => ModuleIndex::clone(&index),
            None => {
                let names = self.directory.join("names");
                DirBuilder::new()
                    .recursive(true)
                    .mode(0o700)
                    .create(&names)
                    .map_err(StoredError::at(&names))?;
                self.remove_leftovers()?;
                self.scan()?
            }
        };
        let result = change(&mut index);
        // Otherwise the index must be read from the files again.
        let is_current = lock.is_none() && !matches!(result, Err(StoredError::Io { .. }));
        let _former = std::mem::replace(&mut *self.index.lock(), is_current.then(|| index.into()));
        *self.scanned_for_names.lock() = None;
        result
    }

    fn latest(&self) -> Option<Arc<ModuleIndex>> {
        self.index.lock().clone()
    }

    fn wasm_path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(format!("{digest}.wasm"))
    }

    fn record_path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(format!("{digest}.json"))
    }

    fn name_path(&self, name: &ModuleName) -> PathBuf {
        self.directory.join("names").join(name.as_str())
    }
}

/// Checks that a name is free, belongs to `by`, or may be taken over.
fn check_name(
    index: &ModuleIndex,
    NameClaim { name, takes_over }: NameClaim<'_>,
    by: &Tenant,
) -> Result<(), StoredError> {
    let is_free = takes_over || index.named(name).is_none_or(|owned| owned.by == *by);
    if is_free { Ok(()) } else { Err(StoredError::NameTaken { name: name.clone() }) }
}

#[cfg(test)]
mod tests;
