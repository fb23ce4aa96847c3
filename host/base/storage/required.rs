//! `RequiredFile`: a file that a data directory has had, and that the node must not replace in
//! silence. Each has a marker in `state/required/`: empty, or a record with its confirmed length.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::record::{decode, encode};
use super::staging::if_exists;
use crate::private_file;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredFile {
    Key,
    /// A ledger with entries.
    Ledger,
    /// A config file with tokens.
    Config,
}

impl RequiredFile {
    pub const ALL: [Self; 3] = [Self::Key, Self::Ledger, Self::Config];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Ledger => "ledger",
            Self::Config => "config",
        }
    }

    /// Records that the file exists. It must be durable.
    pub fn require(self, state: &Path) -> io::Result<()> {
        let marker = self.marker(state);
        if marker.try_exists()? {
            return Ok(());
        }
        private_file::make_directory(&state.join("required"))?;
        private_file::open(&marker, fs::OpenOptions::new().append(true).create(true))?;
        private_file::sync_directory_of(&marker)
    }

    /// Does the same for a file that only grows, and has so many durable bytes.
    pub fn confirm(self, state: &Path, bytes: u64) -> io::Result<()> {
        self.require(state)?;
        fs::OpenOptions::new().write(true).open(self.marker(state))?.write_all(&encode(&bytes))
    }

    /// Returns `None` unless the file is required. After a loss of power, the length can be lower.
    pub fn confirmed_bytes(self, state: &Path) -> io::Result<Option<u64>> {
        Ok(if_exists(fs::read(self.marker(state)))?.map(|record| decode(&record).unwrap_or(0)))
    }

    pub fn forget(self, state: &Path) -> io::Result<()> {
        if_exists(fs::remove_file(self.marker(state))).map(drop)
    }

    /// Fails if the file is required, and `path` is missing or empty.
    pub fn check(self, state: &Path, path: &Path) -> io::Result<()> {
        if !self.marker(state).try_exists()?
            || if_exists(path.metadata())?.is_some_and(|file| file.len() > 0)
        {
            return Ok(());
        }
        let (had, restore, anew) = match self {
            Self::Key => ("a key", "with `node key import`", "with a new key"),
            Self::Ledger => ("a ledger with entries", "from a backup", "without any balance"),
            Self::Config => ("a config with tokens", "from a backup", "without tokens"),
        };
        Err(io::Error::other(format!(
            "this node had {had}, and `{}` is missing or empty; restore it {restore}, or run `node \
            fsck --forget {}` to start anew {anew}",
            path.display(),
            self.name()
        )))
    }

    pub fn marker(self, state: &Path) -> PathBuf {
        state.join("required").join(self.name())
    }
}
