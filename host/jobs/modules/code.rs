//! Cache of native code in files, so that a module is compiled once and not at each start. All of
//! it can be compiled again.
//!
//! A file is trusted only if this node wrote it. Its MAC covers the module, the gate that admitted
//! it, the engine's settings and the code. The MAC is checked on the bytes that are then loaded,
//! not on a file that could change in between. Every other file there is replaced by newly compiled
//! code.
//!
//! A command lets its workers map long code in place, as they map assets. Beside such a file is its
//! *seal*: the MAC of its metadata when its content was checked. So later commands read none of it.
//!
//! A file counts for each tenant that compiled or loaded it, and is deleted with the last of them.
//! The tenant with the most bytes loses files first. So one token's modules do not evict the code
//! that another token's modules run on. The code of verifiers gets what runs leave of the budget.

mod users;
pub mod contents;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use compute_base::digest::{Digest, MacKey, MacVerifier};
use compute_base::{file_lock, private_file};
use compute_sandbox::isolation::SnapshotStore;
use compute_sandbox::mapped::{FileStamp, MAPPED_BYTES_MIN};
use compute_sandbox::{CODE_BYTES_MAX, NativeCode};
use parking_lot::Mutex;
use tempfile::{NamedTempFile, TempPath};

use self::users::CodeUsers;
use super::code_files::{self, CONTENTS, COST, SEAL, SNAPSHOTS, TEMPORARY, VERIFIER, path_in};
use crate::job::Tenant;

const MAC_BYTES: usize = 32;

/// Most bytes of all stored snapshots: a dozen of `python-data`.
const SNAPSHOTS_BYTES_MAX: u64 = 1 << 30;

pub struct CompiledCode {
    directory: PathBuf,
    /// For the code of verifiers: the directory with the code of runs.
    of_runs: Option<PathBuf>,
    key: MacKey,
    bytes_max: u64,
    /// Index of the existing files, read from the directory before the first write. Files are
    /// deleted under its lock.
    users: OnceLock<Mutex<CodeUsers>>,
}

impl CompiledCode {
    /// Creates a cache of up to `bytes_max` bytes of code in `directory`. `key` must be secret from
    /// everybody else who can write there.
    pub const fn new(directory: PathBuf, key: MacKey, bytes_max: u64) -> Self {
        Self { directory, of_runs: None, key, bytes_max, users: OnceLock::new() }
    }

    /// Returns the part of this cache for verifiers. It shares the budget, and evicts no code of
    /// runs.
    pub fn for_verifiers(self) -> Self {
        let own = Self::new(self.directory.join(VERIFIER), self.key, self.bytes_max);
        Self { of_runs: Some(self.directory), ..own }
    }

    /// Returns a cache beside this one for snapshots, with a budget of its own.
    pub fn for_snapshots(&self) -> Self {
        let key = MacKey::new(self.key.mac(&Digest::of(SNAPSHOTS.as_bytes()), &[]));
        Self::new(self.directory.join(SNAPSHOTS), key, self.bytes_max.min(SNAPSHOTS_BYTES_MAX))
    }

    /// Returns the directory that the budget covers.
    pub(super) fn cache(&self) -> &Path {
        self.of_runs.as_ref().unwrap_or(&self.directory)
    }

    /// Returns the code stored under `name`, like [`Self::read_by`].
    pub fn read(&self, name: &Digest, tenant: &Tenant) -> Option<NativeCode> {
        self.read_by(name, tenant, |code, bytes| {
            let mut native = NativeCode::zeroed(bytes)?;
            code.read_exact(native.bytes_mut())?;
            io::Result::Ok(native)
        })
    }

    /// Lets `load` read the code stored under `name`, whose length it gets. Returns its result if
    /// this node wrote the code, so `load` must not run it. The file counts for `tenant` from now
    /// on.
    pub fn read_by<T, E>(
        &self,
        name: &Digest,
        tenant: &Tenant,
        load: impl FnOnce(&mut dyn Read, usize) -> Result<T, E>,
    ) -> Option<T> {
        let file = self.open(name)?;
        let loaded = self.read_verified(&file, name, load)?;
        self.touch(&file, name, tenant);
        Some(loaded)
    }

    /// Opens long code under `name` for workers to map, if this node wrote it and changes will
    /// show. No process evicts or prunes the file while it is open.
    pub fn map(&self, name: &Digest, tenant: &Tenant) -> Option<(File, FileStamp)> {
        let file = self.open(name)?;
        if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return None;
        }
        let stamp = FileStamp::of(&file).ok().filter(|stamp| stamp.bytes >= MAPPED_BYTES_MIN)?;
        let (sealed, path) =
            (Digest::in_domain(SEAL_DOMAIN, name.as_bytes()), self.seal_path(name));
        let seal =
            private_file::read(&path, MAC_BYTES as u64).ok().and_then(|it| it.try_into().ok());
        if !seal.is_some_and(|seal| self.key.verifies(&sealed, &stamp.to_bytes(), seal)) {
            stamp.will_show_writes(&file).then_some(())?;
            self.read_verified(&file, name, |code, _| io::copy(code, &mut io::sink()))?;
            FileStamp::of(&file).ok().filter(|now| *now == stamp)?;
            // Without the seal, the next command reads the file again.
            let _ = private_file::replace(&path, &self.key.mac(&sealed, &stamp.to_bytes()));
        }
        self.touch(&file, name, tenant);
        Some((file, stamp))
    }

    fn open(&self, name: &Digest) -> Option<File> {
        private_file::open(&self.path(name), OpenOptions::new().read(true)).ok()
    }

    /// Reads a file, which is the code and then its MAC.
    fn read_verified<T, E>(
        &self,
        file: &File,
        name: &Digest,
        load: impl FnOnce(&mut dyn Read, usize) -> Result<T, E>,
    ) -> Option<T> {
        let len = file.metadata().ok()?.len().checked_sub(MAC_BYTES as u64);
        let (len, mut mac) = (len.filter(|len| *len <= CODE_BYTES_MAX)?, [0; MAC_BYTES]);
        file.read_exact_at(&mut mac, len).ok()?;
        let mut code = VerifiedReader { code: file.take(len), verifier: self.key.verifier(name) };
        let loaded = load(&mut code, len as usize).ok()?;
        code.verifier.verifies(mac).then_some(loaded)
    }

    /// Records a use of a file. The times of files, or of their seals, are the order of use. If the
    /// time cannot be set, a later compilation is the only cost.
    fn touch(&self, file: &File, name: &Digest, tenant: &Tenant) {
        let seal = private_file::open(&self.seal_path(name), OpenOptions::new().read(true));
        let _ = seal.as_ref().unwrap_or(file).set_modified(SystemTime::now());
        if let (Some(users), Ok(metadata)) = (self.users.get(), file.metadata()) {
            self.record_use(&mut users.lock(), tenant, name, metadata.len());
        }
    }

    /// Returns whether its directory exists.
    pub fn is_there(&self) -> bool {
        self.directory.is_dir()
    }

    /// Stores `code` under `name`, for `tenant`. A full disk or a missing directory costs a later
    /// start a compilation, and does not affect this run.
    pub fn store(&self, name: &Digest, code: &[u8], tenant: &Tenant) {
        let users = self.users.get_or_init(|| Mutex::new(self.scan()));
        if self.write(name, code).is_ok() {
            self.record_use(&mut users.lock(), tenant, name, code.len() as u64 + MAC_BYTES as u64);
            let _ = self.evict_beside_runs();
        }
    }

    /// Evicts the code of verifiers, and then fetched contents, that do not fit beside the code of
    /// runs. Other processes write them too, so only the directories tell their sizes.
    fn evict_beside_runs(&self) -> io::Result<()> {
        let mut files = code_files::list(&self.cache().join(VERIFIER))?;
        files.extend(code_files::list(&self.cache().join(CONTENTS))?);
        if files.is_empty() {
            return Ok(());
        }
        let of_runs = code_files::bytes_of(&code_files::list(self.cache())?);
        code_files::surplus(&files, self.bytes_max.saturating_sub(of_runs))
            .try_for_each(|code| code_files::remove(&code.path).map(drop))
    }

    /// Returns the sum that [`Self::set_cost`] has written under `name`, or else 0.
    pub fn cost(&self, name: &Digest) -> u64 {
        let mut gas = [0; 8];
        let file = private_file::open(&self.cost_path(name), OpenOptions::new().read(true));
        file.and_then(|mut file| file.read_exact(&mut gas)).map_or(0, |()| u64::from_le_bytes(gas))
    }

    /// Writes the gas that the code under `name` has used. A lost or forged sum only moves the time
    /// of a compilation, so it has no MAC and is not synced.
    pub fn set_cost(&self, name: &Digest, gas: u64) {
        let _ = self.open_cost(name).and_then(|mut file| file.write_all(&gas.to_le_bytes()));
    }

    /// Claims the compilation of the code under `name`, by a lock on the file of its cost. Returns
    /// `None` if another process has begun it. The claim ends when the returned file is closed.
    pub fn claim(&self, name: &Digest) -> Option<File> {
        let file = self.open_cost(name).ok()?;
        file.try_lock().ok()?;
        Some(file)
    }

    /// Waits until no other process compiles the first code of `module`. The others then wait until
    /// the result is dropped, which also removes the lock's file.
    pub(super) fn lock_compilation(&self, module: &Digest) -> Option<NamedTempFile> {
        let path = self.directory.join(format!("{TEMPORARY}{module}"));
        let lock = file_lock::hold(&path).ok()?;
        Some(NamedTempFile::from_parts(lock, TempPath::try_from_path(path).ok()?))
    }

    /// Waits until no other process has a [claim](Self::claim) on the code under `name`.
    pub fn wait_for_claim(&self, name: &Digest) {
        let file = private_file::open(&self.cost_path(name), OpenOptions::new().read(true));
        // Without the file, there is no claim.
        let _ = file.and_then(|file| file.lock_shared());
    }

    /// Records an attempt to compile the code under `name`, as the time of the file of its cost.
    /// Returns false instead if any process has recorded one within `pause`.
    pub fn begin_attempt(&self, name: &Digest, pause: Duration) -> bool {
        let last = fs::metadata(self.cost_path(name)).and_then(|file| file.modified());
        let is_recent = last.is_ok_and(|last| last.elapsed().is_ok_and(|since| since < pause));
        let record = || self.open_cost(name)?.set_modified(SystemTime::now());
        !is_recent && record().is_ok()
    }

    fn open_cost(&self, name: &Digest) -> io::Result<File> {
        let mut options = OpenOptions::new();
        private_file::open(&self.cost_path(name), options.write(true).create(true).truncate(false))
    }

    /// Records a use, and deletes files that fit in no tenant's share any more.
    fn record_use(&self, users: &mut CodeUsers, tenant: &Tenant, name: &Digest, bytes: u64) {
        users.record_use(tenant, name, bytes);
        if users.bytes() > self.bytes_max {
            // Files that were pruned meanwhile must not displace others.
            users.retain(|name| self.path(name).exists());
        }
        self.evict(users);
    }

    fn evict(&self, users: &mut CodeUsers) {
        while let Some(unused) = users.evict(self.bytes_max) {
            let _ = code_files::remove(&self.path(&unused));
        }
    }

    fn write(&self, name: &Digest, code: &[u8]) -> io::Result<()> {
        let mut file = private_file::temporary_in(&self.directory, TEMPORARY)?;
        file.write_all(code)?;
        file.write_all(&self.key.mac(name, code))?;
        // The timestamp that the system sets comes from a coarser clock than the one of `load`.
        file.as_file().set_modified(SystemTime::now())?;
        file.persist(self.path(name))?;
        Ok(())
    }

    /// Builds the index from the directory, and removes the leftovers of a crash. The former users
    /// are unknown, so the files count for the owner until others use them.
    fn scan(&self) -> CodeUsers {
        code_files::remove_abandoned(&self.directory);
        let mut users = CodeUsers::default();
        for code in code_files::list(&self.directory).unwrap_or_default() {
            users.record_use(&Tenant::OWNER, &code.name, code.bytes);
        }
        self.evict(&mut users);
        users
    }

    fn path(&self, name: &Digest) -> PathBuf {
        path_in(&self.directory, name)
    }

    fn seal_path(&self, name: &Digest) -> PathBuf {
        self.path(name).with_extension(SEAL)
    }

    fn cost_path(&self, name: &Digest) -> PathBuf {
        self.path(name).with_extension(COST)
    }
}

impl SnapshotStore for CompiledCode {
    fn load(&self, name: &Digest, read: &mut dyn FnMut(&mut dyn Read) -> io::Result<()>) -> bool {
        self.read_by(name, &Tenant::OWNER, |stored, _| read(stored)).is_some()
    }

    fn save(&self, name: &Digest, bytes: &[u8]) {
        if private_file::make_directory(&self.directory).is_ok() {
            self.store(name, bytes, &Tenant::OWNER);
        }
    }
}

/// Adds all that is read to the check of its MAC.
struct VerifiedReader<'a> {
    code: io::Take<&'a File>,
    verifier: MacVerifier,
}

impl Read for VerifiedReader<'_> {
    fn read(&mut self, piece: &mut [u8]) -> io::Result<usize> {
        let read = self.code.read(piece)?;
        self.verifier.update(&piece[..read]);
        Ok(read)
    }
}

const SEAL_DOMAIN: &str = "compute-host code seal v1";

#[cfg(test)]
mod tests;
