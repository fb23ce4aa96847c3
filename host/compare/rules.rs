//! `ComparisonRules`: the author's definition of an answer, and of equal results.

use clap::ValueEnum;
use compute_rerun::{ChangedFile, Detail};
use compute_sandbox::Outcome;
use compute_sandbox::examine::Choices;
use serde::{Deserialize, Serialize};

use crate::numbers::{NumberPair, Tolerance, differing_numbers};

/// A property of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Aspect {
    Outcome,
    ExitCode,
    Output,
    Files,
    Hash,
}

impl Aspect {
    pub const ALL: [Self; 5] =
        [Self::Outcome, Self::ExitCode, Self::Output, Self::Files, Self::Hash];

    /// Returns the aspects as a part of a sentence: `outcome, output`.
    pub fn list(aspects: &[Self]) -> String {
        let noun = |aspect: &Self| match aspect {
            Self::Outcome => "outcome",
            Self::ExitCode => "exit code",
            Self::Output => "output",
            Self::Files => "written files",
            Self::Hash => "committed hash",
        };
        aspects.iter().map(noun).collect::<Vec<_>>().join(", ")
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct ComparisonRules {
    pub aspects: Vec<Aspect>,
    /// The exit codes that are answers, besides 0.
    pub answer_codes: Vec<i32>,
    pub tolerance: Option<Tolerance>,
    /// Whether nothing is compared for an input that the first side rejects.
    pub ignores_rejected: bool,
    /// Whether all rejections of an input are equal, whatever the sides have printed.
    pub are_rejections_equal: bool,
    /// The only time at which the sides must agree, if the user has chosen one.
    pub chosen_time_ms: Option<u64>,
    /// The choices on which a result may depend, and which are therefore not varied.
    pub allowed: Choices,
}

impl Default for ComparisonRules {
    fn default() -> Self {
        let aspects = Aspect::ALL.into();
        Self {
            aspects,
            answer_codes: Vec::new(),
            tolerance: None,
            ignores_rejected: false,
            are_rejections_equal: false,
            chosen_time_ms: None,
            allowed: Choices::default(),
        }
    }
}

impl ComparisonRules {
    pub fn is_answer(&self, outcome: Outcome) -> bool {
        outcome.is_done() || self.answer_codes.iter().any(|code| outcome == Outcome::Failed(*code))
    }

    pub fn is_rejection(&self, outcome: Outcome) -> bool {
        matches!(outcome, Outcome::Failed(_) | Outcome::NoOutputFile | Outcome::BadRootTree)
            && !self.is_answer(outcome)
    }

    /// Returns the detail of a run that these rules need.
    pub const fn detail(&self) -> Detail {
        if self.tolerance.is_some() { Detail::Contents } else { Detail::Digests }
    }

    /// The tolerance applies only to files that have their bytes.
    pub(crate) fn are_equal(&self, one: Option<&ChangedFile>, other: Option<&ChangedFile>) -> bool {
        let Some((one, other)) = one.zip(other) else { return one.is_none() && other.is_none() };
        let is_within = |tolerance: Tolerance| {
            numbers_of(one, other).is_some_and(|all| all.into_iter().all(|it| tolerance.admits(it)))
        };
        one.change == other.change
            && (one.digest == other.digest || self.tolerance.is_some_and(is_within))
    }
}

/// Returns the differing numbers of two files that have their bytes, if nothing else differs.
pub fn numbers_of(one: &ChangedFile, other: &ChangedFile) -> Option<Vec<NumberPair>> {
    (!one.bytes.is_empty()).then(|| differing_numbers(&one.bytes, &other.bytes))?
}
