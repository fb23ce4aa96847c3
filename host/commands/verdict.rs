//! Exit codes of verdicts.

use crate::ExitStatus;
use compute_interface::color;
use compute_slices::verdict::Verdict;

pub const fn exit_status(verdict: &Verdict) -> ExitStatus {
    match verdict {
        Verdict::Agree => ExitStatus::Done,
        Verdict::Disagree(_) => ExitStatus::No,
        Verdict::NotComparable(_) | Verdict::Unverifiable(_) => ExitStatus::Error,
    }
}

/// A refuted proof matters more than one that could not be checked.
pub fn worst(one: ExitStatus, other: ExitStatus) -> ExitStatus {
    std::cmp::max_by_key(one, other, |end| (*end == ExitStatus::No, *end))
}

/// Colours the verdict, if it follows `before` at the start of `text`.
pub fn colored(text: &str, before: &str, verdict: &str) -> Option<String> {
    let rest = text.strip_prefix(before)?.strip_prefix(verdict)?;
    Some(format!("{before}{}{rest}", color::verdict(verdict)))
}
