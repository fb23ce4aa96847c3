//! Storage: the parts from which each store is built. Nothing here knows what is stored.

mod reserve;
mod group_commit;
mod health;
mod record;
mod record_log;
mod sync_group;
mod staging;
mod required;
mod database;
mod turns;
mod retention;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::database::shared::{
    DERIVED_KEYS, KeyOrder, RecordSchema, RecordTree, SharedDatabase, Transaction,
};
pub use self::database::{
    Change, Database, DatabaseFiles, FormerLayout, KeyValue, RecordCheck, WriteBatch, unused_path,
};
pub use self::group_commit::{AsyncGroupCommit, GroupCommit};
pub use self::health::{DiskWatch, StoreHealth};
pub use self::record::{NotARecord, decode, default_at_end, encode, encode_as};
pub use self::record_log::{LogRecord, RecordIter, RecordLog};
pub use self::required::RequiredFile;
pub use self::reserve::{Reserve, is_no_space};
pub use self::retention::{Amount, Evicted, Eviction, Retention};
pub use self::staging::{StagedFile, StagedGroup, WrittenFile};
pub use self::staging::{StagingDirectory, digest_of, entries, if_exists};
pub use self::sync_group::SyncGroup;
pub use self::turns::{HeldStore, StoreTurns};

/// A failure of a store that is independent of its content.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("cannot use the store `{}`: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("the store `{}` was written by a newer version of this program; use that \
    version", path.display())]
    Version { path: PathBuf },
    #[error("the store `{}` was written by a former version of this program", path.display())]
    FormerVersion { path: PathBuf },
    #[error("the store `{}` failed: {message}", path.display())]
    Failed { path: PathBuf, message: String },
    #[error("cannot use `{}`: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
    #[error(
        "the disk of `{}` is full: {free} bytes are free, and {reserved} are reserved for work in \
        progress (`store.reserve_bytes`){}; remove some files from it",
        path.display(),
        needed(*more)
    )]
    NoSpace {
        path: PathBuf,
        free: u64,
        reserved: u64,
        /// Bytes that new work would write.
        more: u64,
    },
    #[error(
        "the disk of `{}` has too few inodes for new files: {free} inodes are free, and {reserved} \
        are reserved for work in progress; remove some files from it, however small (`df -i`)",
        path.display()
    )]
    NoInodes { path: PathBuf, free: u64, reserved: u64 },
    /// A check has failed to make its temporary copy, so nothing is known about the store.
    #[error(
        "cannot check the store `{}`: its copy in `{}` has failed: {cause}; set TMPDIR to a \
        writable directory with free space",
        path.display(),
        std::env::temp_dir().display()
    )]
    Unchecked { path: PathBuf, cause: String },
    /// Failure of a write that several callers share.
    #[error(transparent)]
    Shared(Arc<StorageError>),
    /// Finding of the store's owner, for example that its records are damaged.
    #[error(transparent)]
    Owner(Box<dyn std::error::Error + Send + Sync>),
}

fn needed(more: u64) -> String {
    if more > 0 { format!("; new work needs {more}") } else { String::new() }
}

impl StorageError {
    /// Returns whether a disk or a quota is full.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::NoSpace { .. } | Self::NoInodes { .. } => true,
            Self::Io { cause, .. } | Self::File { cause, .. } => is_no_space(cause),
            Self::Shared(error) => error.is_no_space(),
            _ => false,
        }
    }

    pub fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy + '_ {
        |cause| Self::File { path: path.to_owned(), cause }
    }
}

/// Tells the operator of damage: in the log, or on standard error in a command, which has none.
pub fn warn(finding: impl Display) {
    if tracing::enabled!(tracing::Level::ERROR) {
        tracing::warn!("{finding}");
    } else {
        let _ = writeln!(io::stderr(), "warning: {}", crate::text::printable(&finding.to_string()));
    }
}
