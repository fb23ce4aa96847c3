//! Files of the code cache. Listing and removing them needs no key, and no lock of the data
//! directory.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;

/// Subdirectory with the code that verifiers have compiled.
pub const VERIFIER: &str = "verifier";

/// Subdirectory with stored snapshots, whose files are like those of code.
pub const SNAPSHOTS: &str = "snapshots";

/// Subdirectory with the modules and assets that a member has fetched, in files named like code.
pub const CONTENTS: &str = "contents";

/// Extensions of code, of its seal, and of the gas that baseline code has used.
pub const CODE: &str = "code";
pub const SEAL: &str = "seal";
pub const COST: &str = "gas";

/// Prefix of a file that is being written.
pub const TEMPORARY: &str = ".new-";

/// Time without a write after which a temporary file is the leftover of a killed process.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// A file of native code.
#[derive(Clone, Debug)]
pub struct CachedCode {
    pub name: Digest,
    pub path: PathBuf,
    pub bytes: u64,
    used: SystemTime,
}

pub fn path_in(directory: &Path, name: &Digest) -> PathBuf {
    directory.join(format!("{name}.{CODE}"))
}

/// Lists the code in a directory, the most recently used last. A missing directory has none.
pub fn list(directory: &Path) -> io::Result<Vec<CachedCode>> {
    let mut found = Vec::new();
    for entry in if_exists(fs::read_dir(directory))?.into_iter().flatten() {
        found.extend(describe(entry?.path()));
    }
    found.sort_by_key(|code| (code.used, code.name));
    Ok(found)
}

fn describe(path: PathBuf) -> Option<CachedCode> {
    path.extension().filter(|extension| *extension == CODE)?;
    let name = path.file_stem()?.to_str()?.parse().ok()?;
    let metadata = path.symlink_metadata().ok().filter(|found| !found.is_dir())?;
    let sealed = fs::metadata(path.with_extension(SEAL)).and_then(|seal| seal.modified());
    let used = metadata.modified().ok().max(sealed.ok())?;
    Some(CachedCode { name, path, bytes: metadata.len(), used })
}

pub fn bytes_of(files: &[CachedCode]) -> u64 {
    files.iter().map(|code| code.bytes).fold(0, u64::saturating_add)
}

/// Returns the first files, without which the others have at most `bytes_max` bytes.
pub fn surplus(files: &[CachedCode], bytes_max: u64) -> impl Iterator<Item = &CachedCode> {
    let mut bytes = bytes_of(files);
    files.iter().take_while(move |code| {
        let is_over = bytes > bytes_max;
        bytes = bytes.saturating_sub(code.bytes);
        is_over
    })
}

/// Removes code with its seal and its cost. Returns false instead while a process maps the file:
/// that process would take the removal for a change, and discard its results.
pub fn remove(path: &Path) -> io::Result<bool> {
    let file = private_file::open(path, OpenOptions::new().read(true));
    if let Ok(Err(TryLockError::WouldBlock)) = file.as_ref().map(|file| file.try_lock()) {
        return Ok(false);
    }
    for extension in [CODE, SEAL, COST] {
        if_exists(fs::remove_file(path.with_extension(extension)))?;
    }
    Ok(true)
}

/// Removes the files of interrupted writes, and returns their bytes.
pub fn remove_abandoned(directory: &Path) -> u64 {
    let remove = |entry: fs::DirEntry| {
        entry.file_name().to_str()?.strip_prefix(TEMPORARY)?;
        let metadata = entry.metadata().ok()?;
        metadata.modified().ok()?.elapsed().ok().filter(|age| *age >= ABANDONED_AFTER)?;
        fs::remove_file(entry.path()).ok().map(|()| metadata.len())
    };
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(remove).sum()
}
