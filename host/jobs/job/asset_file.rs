//! Assets in files of users or of the node, and the limits on the length of assets.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file;
use compute_sandbox::Asset;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::mapped::{MAPPED_BYTES_MIN, map_private, map_users};

/// Maximum bytes of all assets of a job: a model of 70 billion parameters at 6 bits.
pub const ASSETS_BYTES_MAX: u64 = 64 << 30;

/// Maximum bytes of a job's assets wherever a process holds its own copy of them in memory.
pub const COPIED_BYTES_MAX: u64 = 1 << 30;

/// Hashes a regular file that is not a file of a node. A short one is read, and a long one mapped.
pub fn open_asset(path: &Path, nodes: &NodeFiles) -> io::Result<Asset> {
    nodes.check_path(path)?;
    let file = private_file::open_regular(path)?;
    match file.metadata()?.len() {
        ..MAPPED_BYTES_MIN => private_file::read_up_to(file, COPIED_BYTES_MAX).map(Asset::new),
        MAPPED_BYTES_MIN..=ASSETS_BYTES_MAX => map_users(file, path, &HashThreads::for_each_core()),
        _ => Err(io::Error::other(format!("it has more than {ASSETS_BYTES_MAX} bytes"))),
    }
}

/// Most trees that stay mapped, and the time for which an unused one does.
const TREES_MAX: u64 = 256;
const TREES_IDLE_MAX: Duration = Duration::from_secs(60 * 60);

/// Root trees in the node's state. Their files must only ever be replaced or removed.
pub struct MappedTrees(moka::sync::Cache<Digest, Asset>);

impl Default for MappedTrees {
    fn default() -> Self {
        // No owner: only the node's owner stores trees.
        let trees = moka::sync::Cache::builder().max_capacity(TREES_MAX);
        Self(trees.time_to_idle(TREES_IDLE_MAX).build())
    }
}

impl MappedTrees {
    /// Returns the tree in a private file, which must have this digest.
    pub fn open(&self, path: &Path, digest: &Digest) -> io::Result<Asset> {
        let map = || {
            let file = private_file::open(path, OpenOptions::new().read(true))?;
            let bytes = file.metadata()?.len();
            // SAFETY: the file is private, and is only ever replaced or removed.
            let asset = unsafe { map_private(file, 0..bytes, &HashThreads::for_each_core(), ()) }?;
            let damaged =
                || io::Error::other(format!("`{}` is damaged; store it again", path.display()));
            Some(asset).filter(|asset| asset.digest() == *digest).ok_or_else(damaged)
        };
        self.0.try_get_with(*digest, map).map_err(io::Error::other)
    }
}

pub fn bytes_of<'a>(assets: impl IntoIterator<Item = &'a Asset>) -> u64 {
    assets.into_iter().map(|asset| asset.bytes().len() as u64).sum()
}
