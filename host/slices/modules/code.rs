//! Cache of native code in files, so that a module is compiled once and not at each start. All of
//! it can be compiled again.
//!
//! A file is trusted only if this node wrote it. Its MAC covers the module, the gate that admitted
//! it, the engine's settings and the code. The MAC is checked on the bytes that are then loaded,
//! not on a file that could change in between. Every other file there is replaced by newly compiled
//! code.
//!
//! A file counts for each tenant that compiled or loaded it, and is deleted with the last of them.
//! The tenant with the most bytes loses files first. So one token's modules do not evict the code
//! that another token's modules run on.

mod users;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use self::users::CodeUsers;
use crate::base::digest::MacVerifier;
use crate::base::private_file;
use crate::digest::{Digest, MacKey};
use crate::job::Tenant;
use crate::sandbox::{CODE_BYTES_MAX, NativeCode};

const MAC_BYTES: usize = 32;

pub struct CompiledCode {
    directory: PathBuf,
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
        Self { directory, key, bytes_max, users: OnceLock::new() }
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
        let mut file = private_file::open(&self.path(name), OpenOptions::new().read(true)).ok()?;
        let len = file
            .metadata()
            .ok()?
            .len()
            .checked_sub(MAC_BYTES as u64)
            .filter(|len| *len <= CODE_BYTES_MAX)?;
        let mut mac = [0; MAC_BYTES];
        file.read_exact(&mut mac).ok()?;
        let mut code =
            VerifiedReader { code: (&file).take(len), verifier: self.key.verifier(name) };
        let loaded = load(&mut code, len as usize).ok()?;
        if !code.verifier.verifies(mac) {
            return None;
        }
        // These times are the order of use. If the time cannot be set, a later compilation is the
        // only cost.
        let _ = file.set_modified(SystemTime::now());
        if let Some(users) = self.users.get() {
            self.record_use(&mut users.lock(), tenant, name, len + MAC_BYTES as u64);
        }
        Some(loaded)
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
        }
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
        while let Some(unused) = users.evict(self.bytes_max) {
            let _ = fs::remove_file(self.path(&unused));
            let _ = fs::remove_file(self.cost_path(&unused));
        }
    }

    fn write(&self, name: &Digest, code: &[u8]) -> io::Result<()> {
        let mut file = private_file::temporary_in(&self.directory, TEMPORARY)?;
        file.write_all(&self.key.mac(name, code))?;
        file.write_all(code)?;
        // The timestamp that the system sets comes from a coarser clock than the one of `load`.
        file.as_file().set_modified(SystemTime::now())?;
        file.persist(self.path(name))?;
        Ok(())
    }

    /// Lists the files of the directory, the most recently used last. Removes files that are not
    /// code or are incomplete. The former users are unknown, so the files count for the owner until
    /// others use them.
    fn scan(&self) -> CodeUsers {
        let mut found: Vec<(SystemTime, Digest, u64)> = Vec::new();
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let digest = name.to_str().and_then(|name| name.strip_suffix(SUFFIX)?.parse().ok());
            match (digest, entry.metadata()) {
                (Some(digest), Ok(metadata)) => {
                    found.push((
                        metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH),
                        digest,
                        metadata.len(),
                    ));
                }
                _ if name.to_str().is_some_and(|name| name.starts_with(TEMPORARY)) => {
                    drop(fs::remove_file(entry.path()))
                }
                _ => {}
            }
        }
        found.sort();
        let mut users = CodeUsers::default();
        for (_, digest, bytes) in found {
            self.record_use(&mut users, &Tenant::OWNER, &digest, bytes);
        }
        users
    }

    fn path(&self, name: &Digest) -> PathBuf {
        path_in(&self.directory, name)
    }

    fn cost_path(&self, name: &Digest) -> PathBuf {
        self.directory.join(format!("{name}{COST_SUFFIX}"))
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

fn path_in(directory: &Path, name: &Digest) -> PathBuf {
    directory.join(format!("{name}{SUFFIX}"))
}

const SUFFIX: &str = ".code";
/// Suffix of the gas that baseline code has used.
const COST_SUFFIX: &str = ".gas";
const TEMPORARY: &str = ".new-";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{Workload, WorkloadGuest};
    use crate::sandbox::Compiler;

    struct CodeFixture {
        directory: tempfile::TempDir,
        code: Vec<u8>,
    }

    impl CodeFixture {
        fn new() -> Self {
            let WorkloadGuest::Admitted(module) = Workload::Transcode.module() else {
                unreachable!()
            };
            let code = Compiler::in_process().unwrap().compile(module).unwrap();
            Self { directory: tempfile::tempdir().unwrap(), code }
        }

        fn files(&self, secret: u8, files_max: u64) -> CompiledCode {
            let bytes = self.code.len() as u64 + MAC_BYTES as u64;
            CompiledCode::new(
                self.directory.path().to_owned(),
                MacKey::new([secret; 32]),
                files_max * bytes,
            )
        }

        /// Returns those of the named files that exist.
        fn existing(&self, names: &[Digest]) -> Vec<Digest> {
            let exists = |name: &&Digest| path_in(self.directory.path(), name).exists();
            names.iter().filter(exists).copied().collect()
        }
    }

    #[test]
    fn one_process_at_a_time_compiles_a_module() {
        let fixture = CodeFixture::new();
        let files = fixture.files(1, 10);
        let claim = files.claim(&name("a"));
        assert!(claim.is_some() && files.claim(&name("a")).is_none());
        assert!(files.claim(&name("b")).is_some(), "another module");
        drop(claim);
        assert!(files.claim(&name("a")).is_some());
    }

    #[test]
    fn a_compilation_is_attempted_again_only_after_a_pause() {
        let fixture = CodeFixture::new();
        let attempt = |text, pause| fixture.files(1, 10).begin_attempt(&name(text), pause);
        assert!(attempt("a", Duration::MAX));
        assert!(!attempt("a", Duration::MAX));
        assert!(attempt("b", Duration::MAX), "another module");
        assert!(attempt("a", Duration::ZERO));
    }

    fn name(text: &str) -> Digest {
        Digest::of(text.as_bytes())
    }

    /// Returns whether a stored program is still loaded after `damage`.
    fn loads_after(damage: impl FnOnce(&Path)) -> bool {
        let fixture = CodeFixture::new();
        let files = fixture.files(1, 10);
        files.store(&name("a"), &fixture.code, &Tenant::OWNER);
        damage(&files.path(&name("a")));
        let loaded = files.read(&name("a"), &Tenant::OWNER).is_some();
        files.store(&name("a"), &fixture.code, &Tenant::OWNER);
        assert!(files.read(&name("a"), &Tenant::OWNER).is_some(), "the damaged file is replaced");
        loaded
    }

    #[test]
    fn only_code_that_this_node_stored_is_loaded() {
        assert!(loads_after(|_| {}));
        assert!(!loads_after(|path| fs::remove_file(path).unwrap()));
        assert!(!loads_after(|path| fs::write(path, b"").unwrap()));
        for at in [0, MAC_BYTES, MAC_BYTES + 5000] {
            assert!(!loads_after(|path| {
                let mut bytes = fs::read(path).unwrap();
                bytes[at] ^= 1;
                fs::write(path, bytes).unwrap();
            }));
        }
        assert!(!loads_after(|path| {
            let bytes = fs::read(path).unwrap();
            fs::write(path, &bytes[..bytes.len() - 1]).unwrap();
        }));
    }

    #[test]
    fn code_with_another_name_or_mac_is_not_loaded() {
        let fixture = CodeFixture::new();
        let files = fixture.files(1, 10);
        files.store(&name("a"), &fixture.code, &Tenant::OWNER);
        fs::copy(files.path(&name("a")), files.path(&name("b"))).unwrap();
        assert!(files.read(&name("b"), &Tenant::OWNER).is_none(), "the file has another name");
        assert!(
            fixture.files(2, 10).read(&name("a"), &Tenant::OWNER).is_none(),
            "the file has the MAC of another node"
        );
    }

    #[test]
    fn the_least_recently_used_code_is_evicted_first() {
        let fixture = CodeFixture::new();
        let names: Vec<Digest> = ["a", "b", "c", "d", "e"].into_iter().map(name).collect();
        let files = fixture.files(1, 3);
        for name in &names[..3] {
            files.store(name, &fixture.code, &Tenant::OWNER);
        }
        assert_eq!(fixture.existing(&names), names[..3]);
        files.read(&names[0], &Tenant::OWNER).unwrap();
        files.store(&names[3], &fixture.code, &Tenant::OWNER);
        assert_eq!(fixture.existing(&names), [names[0], names[2], names[3]]);

        let files = fixture.files(1, 3);
        files.read(&names[0], &Tenant::OWNER).unwrap();
        files.store(&names[4], &fixture.code, &Tenant::OWNER);
        assert_eq!(fixture.existing(&names), [names[0], names[3], names[4]]);

        // The limit is below what exists.
        let files = fixture.files(1, 1);
        files.store(&names[1], &fixture.code, &Tenant::OWNER);
        assert_eq!(fixture.existing(&names), [names[1]]);
    }

    #[test]
    fn the_code_of_one_token_does_not_evict_anothers() {
        let fixture = CodeFixture::new();
        let [mallory, bob]: [Tenant; 2] = ["mallory", "bob"].map(|name| name.parse().unwrap());
        let of = |owner: &str| -> Vec<Digest> {
            (0..20).map(|number| name(&format!("{owner} {number}"))).collect()
        };
        let (own, flood) = (of("bob"), of("mallory"));
        let files = fixture.files(1, 10);
        let store = |names: &[Digest], tenant: &Tenant| {
            names.iter().for_each(|name| files.store(name, &fixture.code, tenant))
        };
        store(&own[..3], &bob);
        store(&flood, &mallory);
        assert_eq!(fixture.existing(&own), own[..3]);
        assert_eq!(fixture.existing(&flood), flood[13..], "mallory loses its oldest files");
        // A use by another tenant, before or after, changes nothing.
        files.read(&own[0], &mallory).unwrap();
        files.read(&flood[19], &bob).unwrap();
        store(&flood[..13], &mallory);
        assert_eq!(fixture.existing(&own), own[..3]);
        assert!(fixture.existing(&flood).contains(&flood[19]));
        // No tenant has more than its share permanently.
        store(&own, &bob);
        assert_eq!((fixture.existing(&own).len(), fixture.existing(&flood).len()), (5, 5));
    }

    #[test]
    fn after_a_restart_code_counts_for_its_next_user() {
        let fixture = CodeFixture::new();
        let [mallory, bob]: [Tenant; 2] = ["mallory", "bob"].map(|name| name.parse().unwrap());
        let all: Vec<Digest> = (0..20).map(|number| name(&format!("{number}"))).collect();
        let files = fixture.files(1, 6);
        all[..6].iter().for_each(|name| files.store(name, &fixture.code, &mallory));
        let files = fixture.files(1, 6);
        files.store(&all[6], &fixture.code, &mallory);
        files.read(&all[1], &bob).unwrap();
        all[7..].iter().for_each(|name| files.store(name, &fixture.code, &mallory));
        // Files that no tenant has used since have one owner's share.
        assert_eq!(fixture.existing(&all), [&all[1..2], &all[4..6], &all[17..]].concat());
    }

    #[test]
    fn files_of_an_interrupted_write_are_removed() {
        let fixture = CodeFixture::new();
        let left = fixture.directory.path().join(format!("{TEMPORARY}abc"));
        fs::write(&left, b"half").unwrap();
        fixture.files(1, 3).store(&name("a"), &fixture.code, &Tenant::OWNER);
        assert!(!left.exists());
    }
}
