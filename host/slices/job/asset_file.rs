//! Assets in files of users, and the limits on the length of assets.

use std::io;
use std::path::Path;

use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::digest::HashThreads;
use crate::sandbox::Asset;
use crate::sandbox::mapped::{MAPPED_BYTES_MIN, map_users};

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

pub fn bytes_of<'a>(assets: impl IntoIterator<Item = &'a Asset>) -> u64 {
    assets.into_iter().map(|asset| asset.bytes().len() as u64).sum()
}
