//! The files of `--asset`.

use std::path::Path;

use anyhow::Context as _;
use compute_base::node_files::{NodeFiles, read_up_to};
use compute_jobs::job::{Asset, COPIED_BYTES_MAX};

/// Opens an asset that is not a tree: a regular file, or a pipe.
pub fn open_asset(name: &str, path: &Path) -> anyhow::Result<Asset> {
    if !path.is_file() {
        return read_asset(name, path).map(Asset::new);
    }
    let asset = compute_jobs::job::open_asset(path, &NodeFiles::default());
    asset.with_context(|| unreadable_asset(name, path))
}

/// Reads an asset into memory.
pub fn read_asset(name: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    read_up_to(path, COPIED_BYTES_MAX).with_context(|| unreadable_asset(name, path))
}

fn unreadable_asset(name: &str, path: &Path) -> String {
    let name = if name.is_empty() { String::new() } else { format!("`{name}`, ") };
    format!("cannot read asset {name}`{}`", path.display())
}
