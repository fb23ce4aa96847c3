//! `TargetDirectory`: the directory that a transaction changes, and the places of paths in it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::ensure;

use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file::open_regular;
use compute_base::storage::digest_of;
use compute_sandbox::is_file_name;
use compute_view::session::is_visible_path;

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

    /// Describes the entry at a path, of whichever kind, unless a link leads there.
    pub fn metadata(&self, path: &str) -> Option<fs::Metadata> {
        self.resolve_directory(path).ok()?.metadata().ok()
    }

    /// Returns the digest of a file or directory, as a head has it.
    pub fn digest(&self, path: &str) -> Option<Digest> {
        let target = self.resolve(path).ok()?;
        if path.ends_with('/') {
            return target.is_dir().then(|| Digest::of(b""));
        }
        digest_of(&mut open_regular(&target).ok()?).ok()
    }

    pub(crate) fn copy_path(&self, digest: &Digest) -> io::Result<PathBuf> {
        self.copies.as_ref().ok_or(io::ErrorKind::NotFound)?;
        Ok(self.directory.join(self.name_of_copy(digest)))
    }

    pub(crate) fn name_of_copy(&self, digest: &Digest) -> String {
        self.copies.as_ref().map_or_else(|| digest.to_string(), |it| format!("{it}/{digest}"))
    }

    /// Returns the place of a path that a guest has chosen.
    pub fn resolve(&self, path: &str) -> anyhow::Result<PathBuf> {
        let names = || path.strip_suffix('/').unwrap_or(path).split('/');
        ensure!(
            is_visible_path(path) || self.has_hidden_names && names().all(is_file_name),
            "each name must have 1 to 255 bytes, and not begin with a dot; rename or skip it"
        );
        let nodes = NodeFiles::default();
        let mut target = self.directory.clone();
        for name in names() {
            target.push(name);
            let remedy = "use another name";
            ensure!(
                !target.is_symlink(),
                "`{name}` is a link, and links are not followed; {remedy}"
            );
            ensure!(!self.is_of_node(&nodes, &target), "`{name}` belongs to a node; {remedy}");
        }
        Ok(target)
    }

    /// Does the same, and accepts the empty path of the top directory.
    pub fn resolve_directory(&self, path: &str) -> anyhow::Result<PathBuf> {
        if path.is_empty() { Ok(self.directory.clone()) } else { self.resolve(path) }
    }
}
