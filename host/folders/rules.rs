//! Rules for the entries of a folder that another node has chosen. Its sender checks them too.

use std::io;
use std::path::Path;

use anyhow::ensure;

use crate::base::node_files::NodeFiles;
use crate::base::text::printable;
use crate::file_tree::{PinnedDirectory, walk};

/// Longest path, and longest target of a link. Linux accepts no longer ones.
pub const PATH_BYTES_MAX: u64 = 4_095;

/// Maximum depth of folders. Their removal takes an open file for each.
const DEPTH_MAX: usize = 100;

/// Longest name of the folder itself.
const NAME_BYTES_MAX: u64 = 255;

pub const UNKNOWN_KIND: &str =
    "it is neither a file nor a folder nor a link; leave it out with --exclude";

/// Checks the limits of a path below a folder.
pub fn check_path(path: &Path) -> anyhow::Result<()> {
    ensure!(
        path.iter().count() <= DEPTH_MAX
            && path.as_os_str().len() as u64 + NAME_BYTES_MAX <= PATH_BYTES_MAX,
        "a bundle has at most {DEPTH_MAX} folders in each other, and paths of some \
            {PATH_BYTES_MAX} bytes; send the inner folders on their own"
    );
    Ok(())
}

/// Checks that the link at `path` leads to a place in the folder: first up, at most to the folder,
/// and then down. Other links on the way down do the same.
pub fn check_target(path: &Path, target: &[u8]) -> anyhow::Result<()> {
    let mut names = target.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
    let depth = path.iter().count().saturating_sub(1);
    let is_inside = !target.is_empty()
        && !target.starts_with(b"/")
        && names.clone().take_while(|name| *name == b"..").count() <= depth
        && names.by_ref().skip_while(|name| *name == b"..").all(|name| name != b"..");
    ensure!(
        is_inside,
        "it is a link to `{}`, which may be outside of the folder; replace it by a copy, or leave \
        it out with --exclude",
        printable(&String::from_utf8_lossy(target))
    );
    Ok(())
}

/// Returns whether a directory is a data directory, or among the node's files in one.
pub fn is_of_node(directory: &PinnedDirectory, nodes: &NodeFiles) -> bool {
    nodes.has(&directory.join("")) || nodes.has(&directory.join("state"))
}

/// Checks that nothing at or below `path` belongs to a node.
pub fn check_replaceable(path: &Path, nodes: &NodeFiles) -> io::Result<()> {
    walk(path, &mut |path, metadata| {
        if (metadata.is_file() || metadata.is_dir()) && nodes.has(path) {
            return Err(io::Error::other("it has the data or a secret of a node; move it"));
        }
        Ok(())
    })
}
