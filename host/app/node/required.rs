//! The files that a used data directory must contain.

use std::io;
use std::path::PathBuf;

use compute_base::storage::RequiredFile;

use super::{DataDir, NodeError};
use crate::config::Config;

/// A file in a backup, until that is complete.
pub const UNFINISHED_BACKUP: &str = "backup.unfinished";

impl DataDir {
    /// Returns an error for each file that the directory has lost.
    pub(super) fn lost_files(&self) -> Vec<io::Error> {
        let required = RequiredFile::ALL.map(|file| file.check(&self.state(), &self.path_of(file)));
        [self.check_backup(&[])].into_iter().chain(required).filter_map(Result::err).collect()
    }

    /// Makes a backup an ordinary data directory, before a command changes any file. Fails unless
    /// the backup is whole, apart from the files that the command is about to replace or forget.
    pub(crate) fn adopt_backup(&self, replaced: &[RequiredFile]) -> Result<(), NodeError> {
        let paths = |file: &RequiredFile| [self.path_of(*file), file.marker(&self.state())];
        let excused = Vec::from_iter(replaced.iter().flat_map(paths));
        let adopted = self.check_backup(&excused).and_then(|()| self.retire_manifest());
        adopted.map_err(|cause| self.unfit(cause))
    }

    fn check_backup(&self, excused: &[PathBuf]) -> io::Result<()> {
        if self.path().join(UNFINISHED_BACKUP).exists() {
            return Err(io::Error::other("it is an unfinished backup; repeat `node backup`"));
        }
        self.check_manifest(excused)
    }

    fn path_of(&self, file: RequiredFile) -> PathBuf {
        match file {
            RequiredFile::Key => self.keyring().path(),
            RequiredFile::Ledger => self.ledger(),
            RequiredFile::Config => self.config_file(),
        }
    }

    pub(crate) fn check_complete(&self) -> Result<(), NodeError> {
        self.lost_files().into_iter().next().map_or(Ok(()), |cause| Err(self.unfit(cause)))
    }

    /// Returns the config of a node that is about to work, unless it has lost a file.
    pub(super) fn complete_config(&self) -> Result<Config, NodeError> {
        self.check_complete()?;
        let config = self.config()?;
        self.record_tokens(&config).map(|()| config)
    }

    /// Makes the config file required once it has tokens. Fails if it has lost them.
    pub(crate) fn record_tokens(&self, config: &Config) -> Result<(), NodeError> {
        let recorded = if config.tokens.is_empty() {
            self.check_tokens(config)
        } else {
            RequiredFile::Config.require(&self.state())
        };
        recorded.map_err(|cause| self.unfit(cause))
    }

    /// Fails if the node had tokens and `config` has none, because each caller would be the owner.
    pub(super) fn check_tokens(&self, config: &Config) -> io::Result<()> {
        if !config.tokens.is_empty() || !RequiredFile::Config.marker(&self.state()).try_exists()? {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "this node had tokens, and `{}` has none; restore it from a backup, or run `node fsck \
            --forget config` to start anew without tokens",
            self.config_file().display()
        )))
    }

    pub(super) fn unfit(&self, cause: io::Error) -> NodeError {
        let cause = match cause.kind() {
            io::ErrorKind::PermissionDenied => self.foreign_directory().unwrap_or(cause),
            _ => cause,
        };
        NodeError::Unfit { path: self.path().to_owned(), cause }
    }
}
