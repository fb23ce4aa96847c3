//! Logs of guests, beside their proofs. A log says why a guest failed. No proof contains it, so
//! nobody can check it.

use std::borrow::Cow;

use compute_sandbox::Outcome;

/// Longest stored log of a guest that did not end as `done`. Proofs of all tokens are written
/// together, so a longer one would delay those of others.
pub const LOG_BYTES_MAX: usize = 16 << 10;

/// Longest stored log of another guest. It is short, so that logs of successes displace few of
/// failures.
const LOG_OF_SUCCESS_BYTES_MAX: usize = 4 << 10;

/// Limit on all logs together. Above it, the tenant with the most bytes loses its oldest log.
pub const LOGS_BYTES_MAX: u64 = 64 << 20;

/// End of the line that replaces the beginning of a long log.
const CUT_NOTE_END: &str = " bytes of this log, the node has kept the last)\n";

/// Returns the part of a log that is stored: its end, where a program says why it fails.
pub fn stored_part(outcome: Outcome, log: &[u8]) -> Cow<'_, [u8]> {
    let bytes_max = if outcome.is_done() { LOG_OF_SUCCESS_BYTES_MAX } else { LOG_BYTES_MAX };
    if log.len() <= bytes_max {
        return log.into();
    }
    let note = format!("(of {}{CUT_NOTE_END}", log.len());
    let end = &log[log.len() + note.len() - bytes_max..];
    [note.as_bytes(), end].concat().into()
}

pub(crate) struct StoredLog {
    pub bytes: Vec<u8>,
    /// Whether the log was cut or evicted.
    pub is_partial: bool,
}

impl StoredLog {
    /// A run without a log has no record, and the record of an evicted log is empty.
    pub fn of(record: Option<Vec<u8>>) -> Self {
        let Some(bytes) = record else { return Self { bytes: Vec::new(), is_partial: false } };
        let first_line = bytes.split_inclusive(|byte| *byte == b'\n').next();
        let is_partial = first_line.is_none_or(|line| line.ends_with(CUT_NOTE_END.as_bytes()));
        Self { bytes, is_partial }
    }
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
