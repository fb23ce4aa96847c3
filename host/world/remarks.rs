//! Remarks of the node at the end of a guest's log: the limit that a run has met, and the option
//! that raises it. No proof contains the log, so a remark changes no result.

use compute_meter::STACK_BYTES;
use serde::{Deserialize, Serialize};

use super::asset::Asset;
use super::outcome::Outcome;
use super::remedies::{GAS, LOG, MEMORY, OUTPUT};
use super::world::{DESCRIPTORS_MAX, FILE_BYTES_MAX, NODES_MAX, OutputSource, ScratchLoss, World};
use crate::limits::{Limits, TABLE_GROWTH_MAX};

/// Beginning of the line that names written files which are not in the output.
pub const UNKEPT_FILES: &str = "the node: written, but not kept: ";

/// Most files in that line.
const UNKEPT_MAX: usize = 5;

/// Most characters of a path in the line on the scratch directory, which a stored log must hold.
const PATH_CHARS_MAX: usize = 60;

/// Longest log of a run that reached its time limit. The log travels in one message.
const TIMEOUT_LOG_BYTES_MAX: u64 = 64 << 10;

/// Limits at which the guest got an error and could continue, and what it wrote instead of its
/// output.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MetLimits {
    /// The memory would have exceeded the job's limit.
    pub memory: bool,
    pub table: bool,
    pub files: bool,
    pub open_files: bool,
    pub log: bool,
    /// The last functions that a guest without enough stack has called, the last one first.
    pub calls: Vec<String>,
    /// Paths of files that the guest wrote, if those that are its output are missing.
    pub written: Option<Vec<String>>,
    pub no_snapshot: Option<SnapshotObstacle>,
    /// Only a guest that has exited has this, so no snapshot does.
    #[serde(skip)]
    pub scratch: Option<ScratchLoss>,
}

/// The reason why expensive start functions must run again for each slice.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum SnapshotObstacle {
    Slice,
    Random,
    Memory,
    HiddenState,
    Script,
    InputName,
    Time,
}

impl SnapshotObstacle {
    const fn reason(self) -> &'static str {
        match self {
            Self::Slice => {
                "`_initialize` has read the slice or its length, as `fstat(0)` does; do that later"
            }
            Self::Script => {
                "`_initialize` has read the asset `__main__` or its length; do that later"
            }
            Self::InputName => "`_initialize` has looked into `/in`; do that later",
            Self::Random => "`_initialize` has read random bytes; do that later, or give a seed",
            Self::Time => "`_initialize` has read the time; do that later, or give a time",
            Self::Memory => "the memory after `_initialize` is too large to keep",
            Self::HiddenState => {
                "the module changes a table, drops a segment, or has a mutable reference global"
            }
        }
    }
}

/// Returns the remark on an outcome at a limit, as a line.
pub fn remark_on(outcome: Outcome, limits: &Limits) -> Option<String> {
    let Limits { gas, memory_bytes, output_bytes, .. } = limits;
    let remark = match outcome {
        Outcome::OutOfGas => format!("the run used its limit of {gas} gas; {GAS}"),
        Outcome::MemoryLimit => {
            format!(
                "the module needs more than the limit of {memory_bytes} bytes of memory; {}",
                more_memory(limits)
            )
        }
        Outcome::OutputLimit => {
            format!("the output is longer than its limit of {output_bytes} bytes; {OUTPUT}")
        }
        Outcome::OutOfStack => {
            format!("the calls need more than the {STACK_BYTES} bytes of stack that each guest has")
        }
        _ => return None,
    };
    Some(line(remark))
}

/// Returns the line about the written files that a run loses.
pub(crate) fn on_unkept_files(world: &World, assets: &[Asset], outcome: Outcome) -> Option<String> {
    match outcome {
        _ if world.start.settings.output == OutputSource::Changes => return None,
        Outcome::Done => {}
        // A checker writes its report, and exits with 1. A tree may just be incomplete.
        Outcome::Failed(_) if world.start.settings.output != OutputSource::Tree => {}
        _ => return None,
    }
    let mut paths = world.unkept_files(assets, UNKEPT_MAX + 1);
    let first = paths.first()?;
    let remedy = if paths.len() > 1 && paths.iter().all(|path| path.starts_with("/out/")) {
        "`--output-from tree` keeps all of /out".to_owned()
    } else if paths.len() > 1 {
        "`--output-from changes` keeps them".to_owned()
    } else {
        format!("`--output-from file:{first}` keeps that file")
    };
    let more = if paths.len() > UNKEPT_MAX { " and more" } else { "" };
    paths.truncate(UNKEPT_MAX);
    Some(format!("{UNKEPT_FILES}`{}`{more}; {remedy}\n", paths.join("`, `")))
}

/// Returns the line for which `exec --write` refuses the changes of a process.
fn on_scratch(ScratchLoss { paths, copy }: &ScratchLoss) -> String {
    let quoted = |path: &String| {
        let end = path.char_indices().rev().nth(PATH_CHARS_MAX);
        let (cut, end) = end.map_or(("", &path[..]), |(at, _)| ("...", &path[at..]));
        format!("`{cut}{}`", end.replace(char::is_control, "?"))
    };
    let named = Vec::from_iter(paths.iter().take(UNKEPT_MAX).map(quoted)).join(", ");
    let more = if paths.len() > UNKEPT_MAX { " and more" } else { "" };
    format!("{UNKEPT_FILES}{}, which may have the former content of {named}{more}\n", quoted(copy))
}

/// Returns the end of the log of a run that reached its time limit.
pub(crate) fn at_timeout(mut log: Vec<u8>, limits: &Limits, met: &MetLimits) -> Vec<u8> {
    let bytes_max = limits.log_bytes.min(TIMEOUT_LOG_BYTES_MAX) as usize;
    if met.log || log.len() > bytes_max {
        let notice = line(format!("the log has only its last {bytes_max} bytes"));
        enclose(&mut log, &notice, "", bytes_max);
    }
    log
}

/// Appends the remarks on a run to its log, and truncates the log to its limit. Its end is kept.
pub(crate) fn append(
    log: &mut Vec<u8>,
    outcome: Outcome,
    limits: &Limits,
    met: &MetLimits,
    unkept: Option<String>,
) {
    let mut remarks = remark_on(outcome, limits).unwrap_or_default();
    let mut notice = String::new();
    // The last line of a failure is its reason.
    if outcome.is_done() {
        remarks.extend(unkept);
    } else {
        notice.extend(unkept);
    }
    if let Some(obstacle) = met.no_snapshot.filter(|_| outcome.is_done()) {
        remarks.push_str(&line(format!("no snapshot was taken: {}", obstacle.reason())));
    }
    // A program that succeeded has coped with the limits, but its output can be elsewhere.
    if !outcome.is_done() {
        remarks.extend(met.remarks(limits).map(line));
    } else if let Some(written) = met.written.as_ref().filter(|written| !written.is_empty()) {
        remarks.push_str(&line(missing_output(written)));
    }
    remarks.extend(met.scratch.as_ref().map(on_scratch));
    let bytes_max = limits.log_bytes as usize;
    if !remarks.is_empty() && log.last().is_some_and(|last| *last != b'\n') {
        log.push(b'\n');
    }
    if met.log || notice.len() + log.len() + remarks.len() > bytes_max {
        notice += &line(format!("the log has only its last {bytes_max} bytes; {LOG}"));
    }
    enclose(log, &notice, &remarks, bytes_max);
}

/// Puts the end of `log` between two texts, so that all has at most `bytes_max`.
fn enclose(log: &mut Vec<u8>, before: &str, after: &str, bytes_max: usize) {
    let Some(space) = bytes_max.checked_sub(before.len() + after.len()) else {
        // A log that is too short for remarks has none.
        return enclose(log, "", "", bytes_max);
    };
    let beginning = ..log.len().saturating_sub(space);
    drop(log.splice(beginning, before.bytes()));
    log.extend_from_slice(after.as_bytes());
}

fn more_memory(limits: &Limits) -> &'static str {
    if limits.memory_bytes < Limits::MEMORY_BYTES_MAX {
        MEMORY
    } else {
        "no program of 32 bits can have more, so give it less at once"
    }
}

fn line(remark: String) -> String {
    format!("the node: {remark}\n")
}

impl MetLimits {
    fn remarks(&self, limits: &Limits) -> impl Iterator<Item = String> {
        let remarks = [
            self.memory.then(|| {
                let bytes = limits.memory_bytes;
                format!(
                    "the guest got no more memory at its memory limit of {bytes} bytes; {}",
                    more_memory(limits)
                )
            }),
            self.table.then(|| {
                format!(
                    "the guest got no larger table at the limit of {TABLE_GROWTH_MAX} elements, or \
                    at the maximum that its module declares"
                )
            }),
            self.files.then(|| {
                format!(
                    "the guest could not write at a limit on its files: {FILE_BYTES_MAX} bytes \
                    written, or {NODES_MAX} files"
                )
            }),
            self.open_files.then(|| {
                format!("the guest could not open more than {DESCRIPTORS_MAX} files at once")
            }),
            (!self.calls.is_empty()).then(|| last_calls(&self.calls)),
            self.written.as_ref().map(|written| missing_output(written)),
        ];
        remarks.into_iter().flatten()
    }
}

/// Most functions that a remark names.
const CALLS_MAX: usize = 5;

/// Returns the remark on the last calls of a guest: on the functions that call each other again and
/// again, if there are any.
fn last_calls(calls: &[String]) -> String {
    let repeats = |name: &&String| calls.iter().filter(|other| other == name).count() > 1;
    let is_recursive = calls.iter().any(|name| repeats(&name));
    let mut named: Vec<&str> = Vec::new();
    for name in calls.iter().filter(|name| !is_recursive || repeats(name)) {
        if !named.contains(&name.as_str()) {
            named.push(name);
        }
    }
    named.truncate(CALLS_MAX);
    let kind = if is_recursive { "the recursion is too deep" } else { "the calls are deep" };
    format!("{kind}; the last functions were {}", named.join(", "))
}

/// Returns the remark on a program that has written these files, and not its output.
fn missing_output(written: &[String]) -> String {
    match written {
        [] => "the output is missing, because the program wrote no file".to_owned(),
        [first, ..] => format!(
            "the output is not where `--output-from` says, and the program wrote `{}`; \
            `--output-from file:{first}` takes this file (`output=file:{first}` in a request)",
            written.join("`, `")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remarks_stay_within_the_limit_of_the_log() {
        let met = MetLimits { memory: true, ..MetLimits::default() };
        let trap = Outcome::Trap(crate::outcome::Trap::Unreachable);
        for log_bytes in [0, 1, 100, 300, 1_000] {
            for written in [0, 99, 100, 1_000] {
                let limits = Limits { log_bytes, ..Limits::DEFAULT };
                let mut log = vec![b'x'; written.min(log_bytes as usize)];
                append(&mut log, trap, &limits, &met, None);
                assert!(log.len() as u64 <= log_bytes, "{log_bytes}, {written}");
            }
        }
        let mut log = b"a line".to_vec();
        append(&mut log, trap, &Limits::DEFAULT, &met, None);
        let log = String::from_utf8(log).unwrap();
        assert!(log.starts_with("a line\nthe node: ") && log.contains("`--memory`"), "{log}");
        let mut log = Vec::new();
        append(&mut log, Outcome::Done, &Limits::DEFAULT, &met, None);
        assert!(log.is_empty(), "a program that succeeds needs no remark");
    }
}
