//! Notes of a workload: on input that it has cut, repaired or left out.

/// Start of the note of the workload `language` on a row of a table whose input is invalid.
const FAILED_ROW: &str = "a row has no output: ";

/// Returns whether a run has failed on a row of its table, and has gone on with the others.
pub fn has_failed_row(log: &[u8]) -> bool {
    in_log(log).iter().any(|note| note.starts_with(FAILED_ROW))
}

/// Returns the notes and warnings for the user in the log of a run.
pub fn in_log(log: &[u8]) -> Vec<String> {
    let log = String::from_utf8_lossy(log);
    log.lines()
        .filter_map(|line| line.strip_prefix("note: ").or_else(|| line.strip_prefix("warning: ")))
        .map(str::to_owned)
        .collect()
}
