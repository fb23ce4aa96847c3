//! The files that a used data directory must contain.

use std::io;

use super::{DataDir, NodeError};
use crate::config::Config;
use crate::storage::{RequiredFile, warn};

/// A file in a backup, until that is complete.
pub const UNFINISHED_BACKUP: &str = "backup.unfinished";

impl DataDir {
    /// Returns an error for each file that the directory has lost.
    pub(super) fn lost_files(&self) -> Vec<io::Error> {
        let check = |file| self.check_file(file).err();
        let unfinished = || io::Error::other("it is an unfinished backup; repeat `node backup`");
        let unfinished = self.path().join(UNFINISHED_BACKUP).exists().then(unfinished);
        unfinished.into_iter().chain(RequiredFile::ALL.into_iter().filter_map(check)).collect()
    }

    fn check_file(&self, file: RequiredFile) -> io::Result<()> {
        let path = match file {
            RequiredFile::Key => self.keyring().path(),
            RequiredFile::Ledger => self.ledger(),
            RequiredFile::Config => self.config_file(),
        };
        file.check(&self.state(), &path)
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

    /// Makes the config file required once it has tokens, and warns while it has none any more.
    pub(crate) fn record_tokens(&self, config: &Config) -> Result<(), NodeError> {
        let (state, unfit) = (self.state(), |cause| self.unfit(cause));
        if !config.tokens.is_empty() {
            return RequiredFile::Config.require(&state).map_err(unfit);
        }
        if RequiredFile::Config.confirmed_bytes(&state).map_err(unfit)?.is_some() {
            warn(format_args!(
                "`{}` has lost its tokens, so requests need none; restore it, or accept that with \
                `node fsck --forget config`",
                self.config_file().display()
            ));
        }
        Ok(())
    }

    fn unfit(&self, cause: io::Error) -> NodeError {
        NodeError::Unfit { path: self.path().to_owned(), cause }
    }
}
