//! Files that systems add to a user's directories, and that nobody means to send or to convert.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

/// Names that systems give to files and directories of their own in a user's directory: metadata of
/// the Finder, previews, search indexes, and deleted files.
const OF_SYSTEMS: [&str; 13] = [
    ".DS_Store",
    ".AppleDouble",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    ".fseventsd",
    "__MACOSX",
    "$RECYCLE.BIN",
    "System Volume Information",
    "Thumbs.db",
    "ehthumbs.db",
    "desktop.ini",
    "@eaDir",
];

/// Returns whether a system made this entry of a directory, and not its user. Where a drive cannot
/// store the metadata of macOS, that of `a.jpg` is in `._a.jpg`.
pub fn is_of_system(name: &OsStr) -> bool {
    name.as_bytes().starts_with(b"._")
        || OF_SYSTEMS.iter().any(|known| name.eq_ignore_ascii_case(known))
}
