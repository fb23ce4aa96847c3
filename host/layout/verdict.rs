//! `Verdict`: the result of a verification.

/// Result of a re-run, compared with a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Agree,
    /// The difference, and the engine on which it occurred.
    Disagree(String),
    /// The reason why the proof belongs to another job.
    NotComparable(String),
    /// The reason why the job could not be run.
    Unverifiable(String),
}

impl Verdict {
    /// Returns the verdict as a stable code.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Agree => "agree",
            Self::Disagree(_) => "disagree",
            Self::NotComparable(_) => "not comparable",
            Self::Unverifiable(_) => "unverifiable",
        }
    }

    pub fn why(&self) -> Option<&str> {
        match self {
            Self::Agree => None,
            Self::Disagree(why) | Self::NotComparable(why) | Self::Unverifiable(why) => Some(why),
        }
    }
}
