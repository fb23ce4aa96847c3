//! `TargetDirectory`: the directory that a transaction changes.

use std::io;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;

pub struct TargetDirectory {
    pub directory: PathBuf,
    /// Whether other programs may use it, and files of a node may be below it. A hosted session is
    /// itself in a data directory.
    pub is_users: bool,
    /// Whether the names in a path may begin with a dot.
    pub has_hidden_names: bool,
    /// The directory below it that has contents under their digests.
    pub copies: Option<String>,
    /// Called at each state on disk at which tests interrupt a transaction.
    pub at_kill_point: fn(),
}

impl TargetDirectory {
    pub fn is_of_node(&self, nodes: &NodeFiles, path: &Path) -> bool {
        self.is_users && (nodes.is_data(path) || nodes.check_path(path).is_err())
    }

    pub(crate) fn copy_path(&self, digest: &Digest) -> io::Result<PathBuf> {
        self.copies.as_ref().ok_or(io::ErrorKind::NotFound)?;
        Ok(self.directory.join(self.name_of_copy(digest)))
    }

    pub(crate) fn name_of_copy(&self, digest: &Digest) -> String {
        self.copies.as_ref().map_or_else(|| digest.to_string(), |it| format!("{it}/{digest}"))
    }
}
