//! Notes of a workload: on input that it has cut, repaired or left out.

/// Returns the notes and warnings for the user in the log of a run.
pub fn in_log(log: &[u8]) -> Vec<String> {
    let log = String::from_utf8_lossy(log);
    log.lines()
        .filter_map(|line| line.strip_prefix("note: ").or_else(|| line.strip_prefix("warning: ")))
        .map(str::to_owned)
        .collect()
}
