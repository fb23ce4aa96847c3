//! Errors of the files of stored modules.

use std::io;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::storage::StorageError;

use super::record::ADDERS_MAX;
use crate::modules::names::{ModuleKey, ModuleName};

const PRUNE: &str = "remove old builds with `node module prune` (`DELETE /v1/modules?keep=N`), or \
    raise the limit";

#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error("cannot use `{}`: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("this node has no module store")]
    NoStore,
    #[error("no module `{0}` is stored; `node module list` shows the stored modules")]
    NotFound(ModuleKey),
    #[error("`{}` is damaged; remove the module `{digest}`, and add it again", path.display())]
    Damaged { path: PathBuf, digest: Digest },
    #[error(
        "{count} modules are stored, and your share of `modules.modules_max` ({max}) is used up; \
        {PRUNE}"
    )]
    TooMany { count: u64, max: u64 },
    #[error(
        "{bytes} bytes of modules are stored, and {more} more exceed your share of \
        `modules.bytes_max` ({max}); {PRUNE}"
    )]
    TooLarge { bytes: u64, more: u64, max: u64 },
    #[error(
        "this token has {bytes} bytes of modules, and {more} more exceed its `stored_bytes` \
        ({max}); {PRUNE}"
    )]
    AboveOwnLimit { bytes: u64, more: u64, max: u64 },
    #[error("{max} tokens have added the module `{digest}`, which is the maximum; use it without \
    adding it", max = ADDERS_MAX)]
    TooManyAdders { digest: Digest },
    #[error(transparent)]
    NoSpace(#[from] StorageError),
    #[error("the name `{name}` belongs to another token; choose another name")]
    NameTaken { name: ModuleName },
    #[error("the module `{0}` belongs to another token; only its owner can remove it")]
    NotOwner(ModuleKey),
}

impl StoredError {
    /// Returns a stable name for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Io { .. } | Self::NoStore => "module_store",
            Self::NotFound(_) => "no_such_module",
            Self::Damaged { .. } => "module_damaged",
            Self::TooMany { .. }
            | Self::TooLarge { .. }
            | Self::AboveOwnLimit { .. }
            | Self::TooManyAdders { .. } => "module_quota",
            Self::NoSpace(_) => "no_space",
            Self::NameTaken { .. } | Self::NotOwner(_) => "forbidden",
        }
    }

    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        |cause| Self::Io { path: path.to_owned(), cause }
    }
}
