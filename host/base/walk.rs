//! Directory walks.

use std::io;
use std::path::Path;

use walkdir::{DirEntry, WalkDir};

/// A tree may be deeper than the limit on open files.
const OPEN_DIRECTORIES_MAX: usize = 16;

/// Returns all entries below `top`, each after its directory. Follows no link below `top`.
pub fn entries_below(top: &Path) -> impl Iterator<Item = io::Result<DirEntry>> + use<> {
    // With a slash at its end, the path of a file is an error.
    let entries =
        WalkDir::new(top.join("")).min_depth(1).max_open(OPEN_DIRECTORIES_MAX).into_iter();
    entries.map(|entry| entry.map_err(|error| error.into_io_error().expect("only links can loop")))
}
