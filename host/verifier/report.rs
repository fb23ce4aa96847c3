//! The report of a check, and the verdict on a check that has failed.

use compute_layout::Verdict;
pub use compute_layout::{CheckedPart, PartRole, PartStatus, VerifyReport};

/// A fault of this machine says nothing about a proof.
pub fn fault(error: impl Into<anyhow::Error>) -> Verdict {
    Verdict::Unverifiable(format!("{:#}", error.into()))
}
