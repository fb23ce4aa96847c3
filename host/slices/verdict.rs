//! `Verdict`: the result of a verification.

pub use compute_layout::Verdict;
