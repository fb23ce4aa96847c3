//! SQLite databases. One is valid only with its journals of the same moment.

use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file;

const SQLITE: &[u8; 16] = b"SQLite format 3\0";
const JOURNALS: [&str; 2] = ["-wal", "-journal"];

pub fn is_database(path: &Path) -> bool {
    head_of(path) == Some(*SQLITE)
}

pub fn journals_of(database: &Path) -> [PathBuf; 2] {
    JOURNALS.map(|suffix| [database.as_os_str(), suffix.as_ref()].join("".as_ref()).into())
}

/// Returns the database that a journal at `path` would belong to.
pub fn database_of(path: &Path) -> Option<&Path> {
    let without = |suffix: &str| path.as_os_str().as_bytes().strip_suffix(suffix.as_bytes());
    JOURNALS.into_iter().find_map(without).map(OsStr::from_bytes).map(Path::new)
}

/// Returns whether SQLite would apply a journal. It ignores one that is empty or begins with zeros.
pub fn is_in_use(journal: &Path) -> bool {
    head_of(journal).is_some_and(|head| head != [0; _])
}

fn head_of(path: &Path) -> Option<[u8; SQLITE.len()]> {
    let mut head = [0; _];
    let mut file = private_file::open(path, OpenOptions::new().read(true)).ok()?;
    file.read_exact(&mut head).ok().map(|()| head)
}
