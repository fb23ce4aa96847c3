//! The withdrawn results of a token that are evicted, and that nobody has paid for. The ledger has
//! only their keys. A file has those in ascending order, as big-endian `u64`s.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file;
use compute_base::storage::if_exists;

pub const EXTENSION: &str = "unsold";

const KEY_BYTES: u64 = size_of::<u64>() as u64;
const KEYS_MAX: u64 = 1 << 30;

/// Adds keys to those in the directory of a token.
pub fn keep(directory: &Path, mut keys: BTreeSet<u64>) -> io::Result<()> {
    let file = file_in(directory);
    let known = if_exists(private_file::read(&file, KEYS_MAX * KEY_BYTES))?.unwrap_or_default();
    keys.extend(known.as_chunks().0.iter().copied().map(u64::from_be_bytes));
    private_file::replace(&file, &Vec::from_iter(keys.into_iter().flat_map(u64::to_be_bytes)))
}

/// Returns whether the directory of a token has this key.
pub fn is_in(directory: &Path, key: u64) -> io::Result<bool> {
    let Some(file) = if_exists(private_file::open_regular(&file_in(directory)))? else {
        return Ok(false);
    };
    let mut range = 0..file.metadata()?.len() / KEY_BYTES;
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        let mut bytes = [0; KEY_BYTES as usize];
        file.read_exact_at(&mut bytes, middle * KEY_BYTES)?;
        match u64::from_be_bytes(bytes).cmp(&key) {
            Ordering::Less => range.start = middle + 1,
            Ordering::Equal => return Ok(true),
            Ordering::Greater => range.end = middle,
        }
    }
    Ok(false)
}

pub fn count_in(file: &Path) -> io::Result<u64> {
    Ok(file.metadata()?.len() / KEY_BYTES)
}

fn file_in(directory: &Path) -> PathBuf {
    directory.join("evicted").with_extension(EXTENSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_exactly_the_kept_keys() {
        let directory = tempfile::tempdir().unwrap();
        let mut kept = BTreeSet::<u64>::new();
        for step in [200, 97, 31, 7, 3] {
            for key in (0..200).map(|it| it << 56) {
                assert_eq!(is_in(directory.path(), key).unwrap(), kept.contains(&key), "{key}");
            }
            let new = BTreeSet::from_iter((1..200).step_by(step).map(|it| it << 56));
            kept.extend(&new);
            keep(directory.path(), new).unwrap();
            assert_eq!(count_in(&file_in(directory.path())).unwrap(), kept.len() as u64);
        }
    }
}
