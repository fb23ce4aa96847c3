//! Compares the names of files as other systems spell them, and recognises the files that systems
//! add to a user's directories.

use std::ffi::OsStr;

use unicode_normalization::UnicodeNormalization as _;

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
    name.as_encoded_bytes().starts_with(b"._")
        || OF_SYSTEMS.iter().any(|known| name.eq_ignore_ascii_case(known))
}

/// Returns whether a system has added the file at `path`, or a directory above it.
pub fn is_system_entry(path: &str) -> bool {
    path.split('/').any(|name| is_of_system(name.as_ref()))
}

/// Returns the form in which names are compared: with `\` as `/`, and in Unicode NFC.
pub fn normal_name(path: &str) -> String {
    let path = path.replace('\\', "/");
    if path.is_ascii() { path } else { path.nfc().collect() }
}

/// Returns the name that `unzip` writes: it drops control characters, and a VMS version (`;1`).
pub(crate) fn unzipped_name(path: &str) -> String {
    let path = path.replace(|c: char| c.is_ascii_control(), "");
    let without_digits = path.trim_end_matches(|c: char| c.is_ascii_digit());
    without_digits.strip_suffix(';').unwrap_or(&path).to_owned()
}

/// Returns a key that is equal for names that are one file on macOS or Windows. Both ignore case.
/// Windows also ignores final dots and spaces, and the name of the default stream.
pub fn folded_name(path: &str) -> String {
    let path = normal_name(&unzipped_name(path).to_uppercase().to_lowercase());
    let names = path.split('/').map(|name| name.trim_end_matches("::$data"));
    names.map(|name| name.trim_end_matches(['.', ' '])).collect::<Vec<_>>().join("/")
}
