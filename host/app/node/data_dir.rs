//! `DataDir`: the directory with everything that a node keeps. Reading needs no lock. Changing
//! needs a `LockedDataDir`, which commands share, and a running node has alone.
//!
//! | path                            | content                                         |
//! |---------------------------------|-------------------------------------------------|
//! | `0-backup-manifest`             | a backup's files, until its first use           |
//! | `config.toml`                   | the settings                                    |
//! | `price_board.*`                 | the price board                                 |
//! | `cache/`                        | compiled code, outputs, reads, temporary files  |
//! | `state/proofs*`                 | finished proofs (`runner::proof_store`)         |
//! | `state/accepted/`               | tasks (`tasks::store`)                          |
//! | `state/courier/`                | bundles, credit and peers (`courier::store`)    |
//! | `state/ledger`                  | prices, charges, earnings, rewards (`market`)   |
//! | `state/modules/`                | stored modules (`modules::stored`)              |
//! | `state/handlers/`               | files and variables of handlers (`handlers`)    |
//! | `state/recordings/`             | recorded calls of names (`recordings`)          |
//! | `state/runtimes/`               | records and root trees of runtimes (`agents`)   |
//! | `state/models/`                 | stored models (`models`)                        |
//! | `state/parts/`                  | what proofs name by digest (`modules`)          |
//! | `state/node.key`, `state/keys/` | the node's keys, and trusted ones (`key::ring`) |
//! | `state/expelled/`               | evidence against members (`cluster::expelled`)  |
//! | `state/withdrawn/`              | their unchecked results (`runner::withdrawal`)  |
//! | `state/remotes/`                | other nodes, with tokens (`interface::remote`)  |
//! | `state/revoked/`                | hashes of revoked tokens (`node::tokens`)       |
//! | `state/required/`               | what must not be missing (`node::required`)     |
//! | `state/backup.lock`             | locked while a backup pauses the node (`pause`) |
//! | `state/made-files/`, `made`     | files written for the owner (`made_files`)      |
//! | `state/write-backs/`            | the open transaction of `exec` (`write_back`)   |
//! | `state/previews/`               | the last hour's previews of `exec` (`commands`) |
//! | `state/films`                   | videos converted for the owner (`media`)        |
//! | `state/film-tasks/`             | videos of clients (`media`)                     |
//! | `state/split-tasks/`            | split jobs of clients (`split`)                 |
//! | `state/node.sock`               | the owner's socket (`interface::client`)     |
//! | `state/sessions/`               | paths of the sessions of `mcp` (`agents`)       |
//! | `state/users.lock`              | the users of an agent's node (`commands::mcp`)  |
//! | `state/turns/`                  | locks of the stores that commands take in turns |
//! | `state/lock`, `state/cache.key` | the lock, and the secret of `cache/`            |

use std::collections::HashSet;
use std::ffi::OsString;
use std::fmt;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use compute_base::digest::MacKey;
use compute_base::key::Keyring;
use compute_base::private_file::{self, CreatedFile};
use compute_base::random::random_bytes;
use compute_base::storage::{RequiredFile, if_exists};
use compute_base::{file_lock, node_files, pause};
use compute_files::MadeFiles;
use compute_interface::client::SOCKET;
use compute_jobs::modules::{CompiledCode, ProofParts, StoredModules};
use compute_models::Models;
use compute_runner::OutputCache;
use tempfile::TempDir;

use super::{NodeError, OpenNotice};
use crate::config::{COMMENTED, Config};
use compute_rerun::CodeCaches;

/// Name of the file in the state directory with the secret for `cache/`.
const CACHE_KEY: &str = "cache.key";

/// Name of the file in the state directory that a node locks.
const LOCK: &str = "lock";

/// Names of which each state directory of a node has one, also a restored or prepared one.
const MADE_BY_NODES: [&str; 5] = [LOCK, CACHE_KEY, "node.key", "keys", "courier"];

/// Depth of nested directories in the state directory: `accepted/queue/index`.
const STATE_DEPTH: usize = 3;

/// Directories of stores that may hold millions of files. Each file is checked when it is opened.
const CHECKED_WHEN_OPENED: [&str; 9] = [
    "bundles",
    "received",
    "archive",
    "files",
    "made-files",
    "jobs",
    "bought",
    "observed",
    "completions",
];

/// A data directory often lies in a project, whose repository must not get the key. The second file
/// protects it where the directory has a `.gitignore` of its own.
const GIT_IGNORES: [(&str, &[u8]); 2] =
    [(".gitignore", node_files::GIT_IGNORE), ("state/.gitignore", b"*\n")];

/// A data directory, which need not exist yet.
#[derive(Clone, Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The config of this process. All its parts follow one, also if the file changes.
    config: Arc<OnceLock<Config>>,
    /// Removes a [stand-in](Self::stand_in) after its last use.
    _temporary: Option<Arc<TempDir>>,
}

/// A data directory that no other process can have alone meanwhile.
pub struct LockedDataDir {
    pub(super) directory: DataDir,
    pub(super) cache_key: MacKey,
    pub(super) lock: File,
    pub(super) access: DirAccess,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DirAccess {
    /// Beside other commands. Each store has a lock of its own.
    Shared,
    Exclusive,
}

impl DataDir {
    /// From now on, no job of this process gets the node's files.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        node_files::protect(&path);
        Self { path, config: Arc::default(), _temporary: None }
    }

    /// Returns a temporary directory with the config and the price board of this one. There, a
    /// command gets the answers of an empty node, and leaves nothing behind.
    pub(crate) fn stand_in(&self) -> Result<Self, NodeError> {
        let failed = |cause| self.failed(cause);
        let mut config = self.config()?;
        config.prices.file =
            std::path::absolute(self.path.join(config.prices.file)).map_err(failed)?;
        let temporary = tempfile::tempdir().map_err(|cause| {
            let rule = "it has no node, and no temporary directory can take its place";
            failed(io::Error::other(format!("{rule} ({cause}); set TMPDIR")))
        })?;
        let temporary = Arc::new(temporary);
        let path = temporary.path().join("node");
        Ok(Self { path, config: Arc::new(config.into()), _temporary: Some(temporary) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of the keys and the stores.
    pub fn state(&self) -> PathBuf {
        self.path.join("state")
    }

    /// Returns the directory whose content can be made again.
    pub fn cache(&self) -> PathBuf {
        self.path.join("cache")
    }

    /// Returns a directory on each disk that has data of the node. Parts of the state may be
    /// mounted, or be links to another disk.
    pub fn disks(&self) -> Vec<PathBuf> {
        let parts = std::fs::read_dir(self.state()).into_iter().flatten().flatten();
        let parts = parts.map(|entry| entry.path()).filter(|path| path.is_dir());
        let mut seen = HashSet::new();
        let is_new = |path: &PathBuf| {
            std::fs::metadata(path).is_ok_and(|metadata| seen.insert(metadata.dev()))
        };
        [self.state(), self.cache()].into_iter().chain(parts).filter(is_new).collect()
    }

    /// Returns the config, which is read once.
    pub fn config(&self) -> Result<Config, NodeError> {
        if let Some(config) = self.config.get() {
            return Ok(config.clone());
        }
        let config = self.read_config()?;
        Ok(self.config.get_or_init(|| config).clone())
    }

    /// Reads the config again; a missing file means the defaults. Revoked tokens have expired.
    pub fn read_config(&self) -> Result<Config, NodeError> {
        let mut config = Config::read(&self.config_file())?;
        self.expire_revoked(&mut config).map_err(|cause| self.failed(cause))?;
        config.serve.tls_key.iter().for_each(|key| node_files::protect(&self.path.join(key)));
        Ok(config)
    }

    pub fn config_file(&self) -> PathBuf {
        self.path.join("config.toml")
    }

    pub(super) fn ledger(&self) -> PathBuf {
        self.state().join("ledger")
    }

    /// Returns the node's keys, which may not exist yet.
    pub fn keyring(&self) -> Keyring {
        Keyring::new(self.state())
    }

    /// Returns the list of files that commands have written for the owner.
    pub fn made_files(&self) -> MadeFiles {
        MadeFiles::in_state(&self.state())
    }

    /// Returns the stored modules, which may only be read.
    pub fn modules(&self, config: &Config) -> StoredModules {
        StoredModules::new(self.state().join("modules"), config.module_quota())
    }

    /// Returns the stored models. Several processes may change them.
    pub fn models(&self, config: &Config) -> Models {
        Models::in_state(&self.state(), config.models.bytes_max)
    }

    pub(crate) fn outputs(&self, config: &Config) -> OutputCache {
        // No owner: no token has outputs there.
        OutputCache::new(&self.cache(), config.store.outputs_bytes_max)
    }

    /// Returns what proofs name by digest.
    pub fn proof_parts(&self) -> ProofParts {
        ProofParts::in_state(&self.state())
    }

    /// Opens the cache of code for the engine that serves. Returns `None` where no node has been
    /// created, and where others could know the secret.
    pub fn code(&self, config: &Config) -> Option<CompiledCode> {
        let key = self.state().join(CACHE_KEY);
        private_file::check(&key).ok()?;
        let key = read_cache_key(&key).ok()?;
        DirBuilder::new().recursive(true).mode(0o700).create(self.cache()).ok()?;
        Some(CompiledCode::new(self.cache(), key, config.modules.code_bytes_max))
    }

    /// Opens the code for the engines that verify, like [`Self::code`]. Needs no lock.
    pub fn code_caches(&self) -> CodeCaches {
        let config = self.config().ok();
        let directory = self.clone();
        CodeCaches::new(config.as_ref().and_then(|config| self.code(config)), move || {
            if !directory.state().exists() {
                directory.create().ok()?;
            }
            directory.code(&config?).map(CompiledCode::for_verifiers)
        })
    }

    /// Takes the access of others to the state away, if the group of a mounted volume has any, for
    /// example. They may know the secret of the cache, so it is replaced.
    pub fn make_private(&self, notify: &impl Fn(OpenNotice)) -> Result<(), NodeError> {
        let (state, cache) = (self.state(), self.cache());
        if let Some(name) = foreign_entry(&state) {
            let cause = format!("`{}` belongs to another program", state.join(name).display());
            return Err(NodeError::DataDirectory {
                path: self.path.clone(),
                cause: io::Error::other(cause),
            });
        }
        let is_new = !state.join(LOCK).exists();
        let forget_secret = || if_exists(std::fs::remove_file(state.join(CACHE_KEY))).map(drop);
        let closed = private_file::close(&state, &Keyring::SECRETS, forget_secret);
        if let Some(mode) = closed.map_err(|cause| self.failed(cause))? {
            notify(OpenNotice::StateWasOpen(OpenState { path: state, mode }));
        }
        // The directory may be missing, or belong to somebody else: its content proves itself.
        if !is_new {
            let _ = private_file::narrow(&cache);
        }
        Ok(())
    }

    /// Creates the directory and the files that every node has, where they are missing.
    pub fn create(&self) -> Result<(), NodeError> {
        self.make_private(&|_| {})?;
        self.prepare().map(drop).map_err(|cause| self.failed(cause))
    }

    /// Locks the directory, and creates it if needed. Waits until no other process holds it.
    pub fn lock(&self, notify: &impl Fn(OpenNotice)) -> Result<LockedDataDir, NodeError> {
        self.make_private(notify)?;
        let prepared = self.prepare().map_err(|cause| self.failed(cause))?;
        if prepared.config_was_empty {
            notify(OpenNotice::ConfigWasEmpty { path: self.config_file() });
        }
        let waiting = || notify(OpenNotice::Waiting { directory: self.path.clone() });
        wait_for(&prepared.lock, waiting).map_err(|cause| self.failed(cause))?;
        self.locked(prepared, DirAccess::Exclusive)
    }

    /// Locks the directory, and creates it if needed. Returns `None` while the lock of another
    /// process excludes this access.
    pub fn try_lock(&self, access: DirAccess) -> Result<Option<LockedDataDir>, NodeError> {
        self.make_private(&|_| {})?;
        let prepared = self.prepare().map_err(|cause| self.failed(cause))?;
        let locked = match access {
            DirAccess::Shared => prepared.lock.try_lock_shared(),
            DirAccess::Exclusive => prepared.lock.try_lock(),
        };
        match locked {
            Ok(()) => self.locked(prepared, access).map(Some),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(cause)) => Err(self.failed(cause)),
        }
    }

    /// Checks the permissions of all files before any of them is opened.
    fn locked(&self, prepared: PreparedDir, access: DirAccess) -> Result<LockedDataDir, NodeError> {
        self.check_entries()
            .and_then(|()| pause::yield_to_backups(&self.state()))
            .map_err(|cause| self.failed(cause))?;
        let PreparedDir { cache_key, lock, .. } = prepared;
        Ok(LockedDataDir { directory: self.clone(), cache_key, lock, access })
    }

    pub(super) fn check_entries(&self) -> io::Result<()> {
        private_file::check_below(&self.state(), STATE_DEPTH, SOCKET, &CHECKED_WHEN_OPENED)
    }

    fn failed(&self, cause: io::Error) -> NodeError {
        let path = self.path.clone();
        let cause = match cause.kind() {
            io::ErrorKind::PermissionDenied => self.foreign_directory().unwrap_or(cause),
            _ => cause,
        };
        if private_file::is_not_private(&cause) || private_file::is_not_a_file(&cause) {
            NodeError::Unfit { path, cause }
        } else {
            NodeError::DataDirectory { path, cause }
        }
    }

    /// Returns an error that names the owner of the directory, if it is another user and not root.
    /// The files of a backup or of a former container often belong to one.
    pub(super) fn foreign_directory(&self) -> Option<io::Error> {
        [self.path.clone(), self.state()]
            .iter()
            .find_map(|path| private_file::check_owner(path).err())
    }

    fn prepare(&self) -> io::Result<PreparedDir> {
        let state = self.state();
        // Makes the directory durable, so that a file that is on disk in it can be found after a
        // crash.
        private_file::make_directory(&state)?;
        // Write access to the state decides what was proved.
        private_file::check_directory(&state)?;
        DirBuilder::new().recursive(true).mode(0o700).create(self.cache())?;
        private_file::check_below(&state, 0, SOCKET, &[])?;
        let config = self.config_file();
        let created = match RequiredFile::Config.check(&state, &config) {
            Ok(()) => private_file::create_shared(&config, COMMENTED.as_bytes()),
            // The defaults would let everybody in.
            Err(_) => Ok(CreatedFile::Nothing),
        };
        let config_was_empty = match created {
            Ok(created) => created == CreatedFile::OfEmpty,
            // An existing config that cannot be replaced stays: if it is empty, it means the
            // defaults.
            Err(_) if config.exists() => false,
            Err(error) => return Err(error),
        };
        if !state.join(LOCK).exists() {
            for (name, patterns) in GIT_IGNORES {
                // An existing file stays, and a directory that is read-only needs none.
                let _ = private_file::create(&self.path.join(name), patterns);
            }
        }
        let lock = file_lock::open(&state.join(LOCK))?;
        let cache_key = cache_key(&state.join(CACHE_KEY))?;
        // The key lets its holder load code.
        private_file::check(&state.join(CACHE_KEY))?;
        Ok(PreparedDir { cache_key, lock, config_was_empty })
    }
}

/// Returns the name of an entry if others may use the directory, and no node has made it. Closing
/// it would lock them out.
fn foreign_entry(state: &Path) -> Option<OsString> {
    std::fs::metadata(state).ok().filter(|found| found.mode() & 0o077 != 0)?;
    let names: Vec<OsString> =
        std::fs::read_dir(state).ok()?.flatten().map(|entry| entry.file_name()).collect();
    let is_own = names.iter().any(|name| MADE_BY_NODES.iter().any(|made| name == made));
    // A new volume has this directory.
    names.into_iter().find(|name| !is_own && name != "lost+found")
}

/// A state directory to which others had access, and its mode then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenState {
    path: PathBuf,
    mode: u32,
}

impl fmt::Display for OpenState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, mode } = self;
        write!(
            f,
            "`{}` had mode {mode:03o}, and is private now; if you do not trust everybody who had \
            access, replace the node's key with `node key rotate`",
            path.display()
        )
    }
}

/// The files that every node has.
struct PreparedDir {
    cache_key: MacKey,
    lock: File,
    config_was_empty: bool,
}

fn wait_for(lock: &File, waiting: impl FnOnce()) -> io::Result<()> {
    match lock.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::Error(error)) => Err(error),
        Err(TryLockError::WouldBlock) => {
            waiting();
            lock.lock()
        }
    }
}

/// Reads the secret that authenticates the files in `cache/`.
fn read_cache_key(path: &Path) -> io::Result<MacKey> {
    let mut secret = [0; MacKey::BYTES];
    private_file::open(path, OpenOptions::new().read(true))?.read_exact(&mut secret)?;
    Ok(MacKey::new(secret))
}

/// Reads or creates the secret. A file that holds no key is replaced; the only cost is to compile
/// the modules again.
fn cache_key(path: &Path) -> io::Result<MacKey> {
    if let Ok(key) = read_cache_key(path) {
        return Ok(key);
    }
    // Commands that start together need one secret to share their code.
    let _lock = file_lock::hold(&path.with_extension("lock"))?;
    match read_cache_key(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {}
        read => return read,
    }
    let secret = random_bytes()?;
    let directory = path.parent().unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(&secret)?;
    // A name can be durable before the bytes: zeros would be a key that everybody knows.
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(MacKey::new(secret))
}
