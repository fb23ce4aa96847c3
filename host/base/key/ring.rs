//! Keyring: the key files of the state directory.
//!
//! | file                        |                                                    |
//! |-----------------------------|----------------------------------------------------|
//! | `node.key`                  | the node's key, created at first use               |
//! | `node.key.next`             | its successor, during a rotation                   |
//! | `keys/retired/KEY.rotation` | for each former key, the statement of its rotation |
//! | `keys/trusted`              | the keys of others that the owner trusts           |
//! | `keys/lock`                 | locked during a change of the list of trusted keys |
//!
//! Each file is written completely and durably, with mode 0600. A key that cannot be read is an
//! error, and is never replaced: a new key would change the node's identity.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::key_file::{KEY_FILE_BYTES_MAX, KeyFile};
use super::rotation::ROTATION_BYTES_MAX;
use super::{
    KeyName, KeyTextError, NodeKey, NotARotation, PublicKey, Rotation, TrustError, TrustedKeys,
    random_key,
};
use crate::line_file::{LineFile, LineFileError};
use crate::private_file;
use crate::storage::{RequiredFile, if_exists};
use crate::text;
use crate::time::unix_ms;

/// Maximum number of former keys. A rotation every hour for a month would be a mistake.
const FORMER_MAX: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("cannot use `{}`: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("{cause}; if others may have read the key, replace it with `node key rotate`")]
    NotPrivate { path: PathBuf, cause: io::Error },
    #[error(
        "the node's key `{}` is damaged: {cause}. The node does not replace it, because others \
        know the node by this key. Move the file away, and restore a backup with `node key \
        import`; without a backup, run `node fsck --forget key`",
        path.display()
    )]
    Damaged { path: PathBuf, cause: KeyTextError },
    #[error("`{}` is not a backup of a node's key: {cause}; `node key export` writes \
    one", path.display())]
    NotABackup { path: PathBuf, cause: KeyTextError },
    #[error("`{}` exists, and is not a backup of this node's key; choose another \
    file", path.display())]
    BackupFileExists { path: PathBuf },
    #[error(
        "this node already has the key {key}; to replace it, save it with `node key export`, and \
        move `{}` away",
        path.display()
    )]
    HasKey { path: PathBuf, key: PublicKey },
    #[error("`{}` is not a statement of a key rotation: {cause}", path.display())]
    Rotation { path: PathBuf, cause: NotARotation },
    #[error(
        "the node's key is now {successor}, and `{}` states that; but the secret of the former key \
        may still be on the disk: {cause}",
        statement.display()
    )]
    SecretLeft { successor: PublicKey, statement: PathBuf, cause: io::Error },
    #[error(
        "the running node signs with the key {signing}, but `{}` contains the key {found}; restore \
        the file, or restart the node",
        path.display()
    )]
    Replaced { path: PathBuf, signing: PublicKey, found: PublicKey },
    #[error("`{}` contains {FORMER_MAX} former keys, which is the maximum; move some \
    away", path.display())]
    TooManyFormer { path: PathBuf },
    #[error(transparent)]
    TrustedFile(#[from] LineFileError),
    #[error(transparent)]
    Trust(#[from] TrustError),
}

/// A former key of this node, and the file with the statement of its rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredKey {
    pub rotation: Rotation,
    pub statement: PathBuf,
}

/// Owner of a key, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOwner {
    ThisNode,
    ThisNodeFormerly,
    Trusted(KeyName),
    TrustedFormerly(KeyName),
    Unknown,
}

/// The keys that a node knows: its own and those of others.
#[derive(Clone, Debug)]
pub struct KnownKeys {
    pub own: Option<PublicKey>,
    pub former: Vec<PublicKey>,
    pub trusted: TrustedKeys,
}

impl KnownKeys {
    pub fn of(&self, key: &PublicKey) -> KeyOwner {
        if self.own == Some(*key) {
            return KeyOwner::ThisNode;
        }
        if self.former.contains(key) {
            return KeyOwner::ThisNodeFormerly;
        }
        match self.trusted.of_key(key) {
            Some(trusted) if trusted.public_key == *key => KeyOwner::Trusted(trusted.name.clone()),
            Some(trusted) => KeyOwner::TrustedFormerly(trusted.name.clone()),
            None => KeyOwner::Unknown,
        }
    }
}

/// The keys in one state directory.
#[derive(Clone, Debug)]
pub struct Keyring {
    state: PathBuf,
}

impl Keyring {
    /// Names of the files with a secret.
    pub const SECRETS: [&str; 2] = ["node.key", "node.key.next"];

    /// Creates a handle for the keys in the directory `state`. Reads nothing yet.
    pub const fn new(state: PathBuf) -> Self {
        Self { state }
    }

    /// Returns the path of the node's key file.
    pub fn path(&self) -> PathBuf {
        self.state.join("node.key")
    }

    /// Returns the node's key, and its creation time in milliseconds since 1970-01-01 UTC. The
    /// first use creates a key with the time `now`. Several concurrent processes all get the key
    /// that one of them created.
    pub fn node_key(&self, now: SystemTime) -> Result<(NodeKey, u64), KeyError> {
        let path = self.path();
        let KeyFile { key, made_unix_ms } =
            read_key(&path)?.map_or_else(|| self.create(now), Ok)?;
        // A key is also read from a full or read-only disk. The next use tries again.
        let _ = RequiredFile::Key.require(&self.state);
        Ok((key, made_unix_ms))
    }

    fn create(&self, now: SystemTime) -> Result<KeyFile, KeyError> {
        let path = self.path();
        let is_first = RequiredFile::Key.check(&self.state, &path);
        is_first.map_err(|cause| KeyError::Io { path: self.state.clone(), cause })?;
        let new = new_key(&path, now)?;
        match private_file::create(&path, new.to_text().as_bytes()) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(cause) => return Err(KeyError::Io { path, cause }),
        }
        // The key in the file counts, whichever process created it.
        read_key(&path)?.ok_or_else(|| not_found(&path))
    }

    /// Replaces the node's key by a new one, and stores the statement of the rotation. No other
    /// process may sign with the former key meanwhile. The former secret is destroyed, as far as
    /// overwriting a file does that.
    ///
    /// The order of writes is: the successor, the statement, and the rename that makes the
    /// successor the node's key. After a crash in between, the node still has the former key, and
    /// the next rotation continues with the same successor.
    pub fn rotate(&self, now: SystemTime) -> Result<RetiredKey, KeyError> {
        let (former, made_unix_ms) = self.node_key(now)?;
        let (path, next) = (self.path(), self.state.join("node.key.next"));
        let directory = self.retired();
        if self.former()?.len() >= FORMER_MAX {
            return Err(KeyError::TooManyFormer { path: directory });
        }
        self.make_directories(&directory)?;
        let successor = match read_key(&next) {
            Ok(Some(successor)) if successor.key.public() != former.public() => successor,
            // A damaged successor has never been the node's key.
            Ok(_) | Err(KeyError::Damaged { .. }) => new_key(&next, now)?,
            Err(error) => return Err(error),
        };
        let io_at = |path: &Path| {
            let path = path.to_owned();
            |cause| KeyError::Io { path, cause }
        };
        private_file::replace(&next, successor.to_text().as_bytes()).map_err(io_at(&next))?;
        let rotation = Rotation::sign(&former, made_unix_ms, &successor.key, unix_ms(now));
        let statement = self.statement(&former.public());
        private_file::replace(&statement, rotation.to_text().as_bytes())
            .map_err(io_at(&statement))?;

        // Opened before the rename, so that the old content can be overwritten after it.
        let old = OpenOptions::new().write(true).open(&path).map_err(io_at(&path))?;
        std::fs::rename(&next, &path).map_err(io_at(&path))?;
        private_file::sync_directory_of(&path).map_err(io_at(&path))?;
        match destroy(old) {
            Ok(()) => Ok(RetiredKey { rotation, statement }),
            Err(cause) => {
                Err(KeyError::SecretLeft { successor: rotation.successor(), statement, cause })
            }
        }
    }

    /// Returns the path of the statement of a former key's rotation.
    pub fn statement(&self, former: &PublicKey) -> PathBuf {
        self.retired().join(format!("{former}.rotation"))
    }

    /// Returns the former keys of this node, newest first.
    pub fn former(&self) -> Result<Vec<RetiredKey>, KeyError> {
        let directory = self.retired();
        let io = |cause| KeyError::Io { path: directory.clone(), cause };
        let entries = if_exists(std::fs::read_dir(&directory)).map_err(io)?.into_iter().flatten();
        let mut former = Vec::new();
        for entry in entries {
            let statement = entry.map_err(io)?.path();
            if statement.extension().is_none_or(|extension| extension != "rotation") {
                continue;
            }
            if former.len() >= FORMER_MAX {
                return Err(KeyError::TooManyFormer { path: directory });
            }
            former.push(RetiredKey { rotation: read_rotation(&statement)?, statement });
        }
        // After an interrupted rotation, the node still has the key that the statement retires.
        if let Some(KeyFile { key, .. }) = read_key(&self.path())? {
            former.retain(|retired| retired.rotation.former() != key.public());
        }
        former.sort_by_key(|retired| std::cmp::Reverse(retired.rotation.dates().1));
        Ok(former)
    }

    /// Writes the node's key with its secret to `file`, as a backup. A file with other content is
    /// not changed.
    pub fn export(&self, file: &Path, now: SystemTime) -> Result<PublicKey, KeyError> {
        let (key, made_unix_ms) = self.node_key(now)?;
        let (public, text) = (key.public(), KeyFile { key, made_unix_ms }.to_text());
        match private_file::create(file, text.as_bytes()) {
            Ok(()) => Ok(public),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                match private_file::read(file, KEY_FILE_BYTES_MAX) {
                    Ok(existing) if existing == text.as_bytes() => Ok(public),
                    _ => Err(KeyError::BackupFileExists { path: file.to_owned() }),
                }
            }
            Err(cause) => Err(KeyError::Io { path: file.to_owned(), cause }),
        }
    }

    /// Installs the key in `file` as the node's key. A node with another key keeps that key, and
    /// the call returns an error.
    pub fn import(&self, file: &Path) -> Result<PublicKey, KeyError> {
        let backup = read_backup(file)?;
        let (path, public) = (self.path(), backup.key.public());
        match private_file::create(&path, backup.to_text().as_bytes()) {
            Ok(()) => Ok(public),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => match read_key(&path)? {
                Some(existing) if existing.key.public() == public => Ok(public),
                Some(existing) => Err(KeyError::HasKey { path, key: existing.key.public() }),
                None => Err(not_found(&path)),
            },
            Err(cause) => Err(KeyError::Io { path, cause }),
        }
    }

    /// Returns the key in a backup, which may be a former key of the node.
    pub fn backup(&self, file: &Path) -> Result<NodeKey, KeyError> {
        read_backup(file).map(|backup| backup.key)
    }

    pub fn trusted(&self) -> Result<TrustedKeys, KeyError> {
        Ok(self.trusted_file().read()?)
    }

    /// Changes the list of trusted keys. Several processes may do so at once.
    pub fn change_trusted<T>(
        &self,
        change: impl FnOnce(&mut TrustedKeys) -> Result<T, TrustError>,
    ) -> Result<T, KeyError> {
        self.trusted_file().change(|keys| Ok(change(keys)?))
    }

    /// Returns the known keys. Creates nothing, even if there is no state directory.
    pub fn owners(&self) -> Result<KnownKeys, KeyError> {
        let own = read_key(&self.path())?.map(|file| file.key.public());
        let former = self.former()?.iter().map(|retired| retired.rotation.former()).collect();
        Ok(KnownKeys { own, former, trusted: self.trusted()? })
    }

    /// Creates a directory in the state directory, durably.
    fn make_directories(&self, path: &Path) -> Result<(), KeyError> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let synced = made
            .and_then(|()| private_file::sync_directory_of(path))
            .and_then(|()| private_file::sync_directory_of(&self.keys()));
        synced.map_err(|cause| KeyError::Io { path: path.to_owned(), cause })
    }

    fn keys(&self) -> PathBuf {
        self.state.join("keys")
    }

    fn retired(&self) -> PathBuf {
        self.keys().join("retired")
    }

    fn trusted_file(&self) -> LineFile<TrustedKeys> {
        LineFile::new(self.keys().join("trusted"), self.keys().join("lock"))
    }
}

/// Reads and verifies the statement in `file`. The file may belong to anybody.
pub fn read_rotation(file: &Path) -> Result<Rotation, KeyError> {
    let path = file.to_owned();
    match private_file::read_shared(file, ROTATION_BYTES_MAX) {
        Ok(bytes) => Rotation::read(text::plain_lines(&bytes).as_bytes())
            .map_err(|cause| KeyError::Rotation { path, cause }),
        Err(cause) => Err(KeyError::Io { path, cause }),
    }
}

/// Returns `None` if the file does not exist.
fn read_key(path: &Path) -> Result<Option<KeyFile>, KeyError> {
    let at = path.to_owned();
    match private_file::read(path, KEY_FILE_BYTES_MAX) {
        Ok(bytes) => KeyFile::read(text::plain_lines(&bytes).as_bytes())
            .map(Some)
            .map_err(|cause| KeyError::Damaged { path: at, cause }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(cause) if private_file::is_not_private(&cause) => {
            Err(KeyError::NotPrivate { path: at, cause })
        }
        Err(cause) => Err(KeyError::Io { path: at, cause }),
    }
}

fn read_backup(file: &Path) -> Result<KeyFile, KeyError> {
    let backup = read_key(file).map_err(|error| match error {
        KeyError::Damaged { path, cause } => KeyError::NotABackup { path, cause },
        other => other,
    })?;
    backup.ok_or_else(|| not_found(file))
}

fn new_key(path: &Path, now: SystemTime) -> Result<KeyFile, KeyError> {
    let key = random_key().map_err(|cause| KeyError::Io { path: path.to_owned(), cause })?;
    Ok(KeyFile { key, made_unix_ms: unix_ms(now) })
}

fn not_found(path: &Path) -> KeyError {
    KeyError::Io { path: path.to_owned(), cause: io::ErrorKind::NotFound.into() }
}

/// Overwrites a file that no longer has a name. A disk that writes to another location keeps the
/// old bytes for a while.
fn destroy(mut file: File) -> io::Result<()> {
    let zeros = vec![
        0;
        usize::try_from(file.metadata()?.len().min(KEY_FILE_BYTES_MAX))
            .unwrap_or_default()
    ];
    file.write_all(&zeros)?;
    file.sync_all()
}
