//! Logs of guests, beside their proofs. A log says why a guest failed. No proof contains it, so
//! nobody can check it.

use std::borrow::Cow;
use std::collections::HashMap;

use super::{number, numbered_key as key};
use crate::sandbox::Outcome;
use crate::storage::{Database, StorageError, WriteBatch};

/// `l` + u64 sequence number of the proof -> u64 length of its log.
pub const LENGTH_PREFIX: u8 = b'l';
/// `t` + u64 sequence number -> the log.
pub const TEXT_PREFIX: u8 = b't';

/// Longest stored log of a guest that did not end as `done`. Proofs of all tokens are written
/// together, so a longer one would delay those of others.
pub const LOG_BYTES_MAX: usize = 16 << 10;

/// Longest stored log of another guest. It is short, so that logs of successes displace few of
/// failures.
const LOG_OF_SUCCESS_BYTES_MAX: usize = 4 << 10;

/// Limit on all logs together. Above it, the tenant with the most bytes loses its oldest log.
pub const LOGS_BYTES_MAX: u64 = 64 << 20;

/// Returns the part of a log that is stored: its end, where a program says why it fails.
pub fn stored_part(outcome: Outcome, log: &[u8]) -> Cow<'_, [u8]> {
    let bytes_max = if outcome.is_done() { LOG_OF_SUCCESS_BYTES_MAX } else { LOG_BYTES_MAX };
    if log.len() <= bytes_max {
        return log.into();
    }
    let note = format!("(of {} bytes of this log, the node has kept the last)\n", log.len());
    let end = &log[log.len() + note.len() - bytes_max..];
    [note.as_bytes(), end].concat().into()
}

pub fn insert(batch: &mut WriteBatch, sequence: u64, log: &[u8]) {
    if !log.is_empty() {
        batch.insert(key(LENGTH_PREFIX, sequence), (log.len() as u64).to_be_bytes());
        batch.insert(key(TEXT_PREFIX, sequence), log);
    }
}

/// Removes a log of `bytes` bytes.
pub fn remove(batch: &mut WriteBatch, sequence: u64, bytes: u64) {
    if bytes > 0 {
        batch.remove(key(LENGTH_PREFIX, sequence));
        batch.remove(key(TEXT_PREFIX, sequence));
    }
}

/// Returns the log of a proof; an empty one if none is stored, or if it was evicted meanwhile.
pub fn read(database: &Database, sequence: u64) -> Result<Vec<u8>, StorageError> {
    Ok(database.get(&key(TEXT_PREFIX, sequence))?.unwrap_or_default().to_vec())
}

/// Reads the length of each log, by the sequence number of its proof.
pub fn lengths(database: &Database) -> Result<HashMap<u64, u64>, StorageError> {
    let pairs = database.prefixed(&[LENGTH_PREFIX]);
    pairs.map(|pair| pair.map(|(key, length)| (number(&key[1..]), number(&length)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_long_log_is_kept() {
        let log: Vec<u8> = (0..5_000).flat_map(|at| format!("{at:04}\n").into_bytes()).collect();
        assert_eq!(stored_part(Outcome::Done, &log).len(), LOG_OF_SUCCESS_BYTES_MAX);
        assert_eq!(&*stored_part(Outcome::Failed(1), &log[..LOG_BYTES_MAX]), &log[..LOG_BYTES_MAX]);
        let part = stored_part(Outcome::Failed(1), &log).into_owned();
        assert_eq!(part.len(), LOG_BYTES_MAX);
        assert!(part.starts_with(b"(of 25000 bytes of this log, the node has kept the last)\n"));
        assert!(part.ends_with(b"4998\n4999\n"));
    }
}
