//! `ExtractError`: why a received file was not written, and so whether a retry can help.

use std::io;

use rustix::io::Errno;

pub type ExtractResult<T> = Result<T, ExtractError>;

#[derive(Debug, thiserror::Error)]
pub enum ExtractError {
    /// The cause is in what was received, so a retry fails too.
    #[error(transparent)]
    Archive(anyhow::Error),
    /// The cause is on this machine, where its owner can remove it.
    #[error(transparent)]
    Disk(#[from] anyhow::Error),
    /// The space was not granted.
    #[error(transparent)]
    Quota(anyhow::Error),
}

impl ExtractError {
    /// Takes the error of reading received bytes, or of copying them to a new, private directory.
    pub fn of_content(error: io::Error) -> Self {
        match Errno::from_io_error(&error) {
            // A decoder has refused the bytes, or an earlier entry has taken the name.
            None | Some(Errno::EXIST | Errno::NOTDIR) => Self::Archive(error.into()),
            Some(_) => error.into(),
        }
    }

    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Archive(_))
    }

    pub fn context(self, context: String) -> Self {
        match self {
            Self::Archive(error) => Self::Archive(error.context(context)),
            Self::Disk(error) => Self::Disk(error.context(context)),
            Self::Quota(error) => Self::Quota(error.context(context)),
        }
    }

    /// Returns an error of the same kind and text, for another entry with the same cause.
    pub(crate) fn duplicate(&self) -> Self {
        let kind = match self {
            Self::Archive(_) => Self::Archive,
            Self::Disk(_) => Self::Disk,
            Self::Quota(_) => Self::Quota,
        };
        kind(anyhow::anyhow!("{self:#}"))
    }

    /// Names a place in an archive. Where space runs out differs between attempts, and is omitted.
    pub fn at(self, place: String) -> Self {
        if matches!(self, Self::Quota(_)) { self } else { self.context(place) }
    }
}

impl From<io::Error> for ExtractError {
    fn from(error: io::Error) -> Self {
        match Errno::from_io_error(&error) {
            // This file system has no such names.
            Some(Errno::NAMETOOLONG | Errno::INVAL) => Self::Archive(error.into()),
            _ => Self::Disk(error.into()),
        }
    }
}
