//! Exit codes of verdicts.

use crate::ExitStatus;
use compute_interface::color;
use compute_layout::Verdict;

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

/// Colours the verdict, if `text` begins with it.
pub fn colored(text: &str, verdict: &str) -> Option<String> {
    let rest = text.strip_prefix(verdict)?;
    Some(format!("{}{rest}", color::verdict(verdict)))
}
