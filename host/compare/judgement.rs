//! `Judgement`: the comparison of all results for one input. A *side* is a guest, or the expected
//! result.

use compute_sandbox::Outcome;

use crate::result::{GuestResult, RunClass, SideResult};
use crate::rules::{Aspect, ComparisonRules};

/// The kind of a difference between two sides.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Mismatch {
    pub sides: [usize; 2],
    pub outcomes: [Outcome; 2],
    pub aspects: Vec<Aspect>,
}

impl Mismatch {
    pub fn of(
        sides: [usize; 2],
        results: [&GuestResult; 2],
        rules: &ComparisonRules,
    ) -> Option<Self> {
        let aspects = results[0].differences(results[1], rules);
        let outcomes = results.map(|result| result.outcome);
        (!aspects.is_empty()).then_some(Self { sides, outcomes, aspects })
    }

    pub fn sentence(&self, names: &[String]) -> String {
        let [one, other] = self.sides.map(|side| &names[side]);
        format!("{one} and {other} differ in the {}", Aspect::list(&self.aspects))
    }
}

#[derive(Default)]
pub struct Judgement {
    /// Whether the rules exclude the input.
    pub is_ignored: bool,
    pub mismatches: Vec<Mismatch>,
    /// The sides that decide nothing, each with the reason.
    pub undecided: Vec<(usize, String)>,
}

impl Judgement {
    /// Compares each side with the first one that has a result, and with those that agree with it.
    /// That is not redundant, because an expected result may know nothing of files.
    pub fn of(results: &[SideResult], rules: &ComparisonRules) -> Self {
        let first = results.first().map(|first| RunClass::of(first, rules));
        if rules.ignores_rejected && first == Some(RunClass::Rejected) {
            return Self { is_ignored: true, ..Self::default() };
        }
        let mut judgement = Self::default();
        let mut agreeing: Vec<(usize, &GuestResult)> = Vec::new();
        let input = results.iter().flatten().filter_map(|result| result.input).next_back();
        for (side, result) in results.iter().enumerate() {
            match result {
                Err(why) => judgement.undecided.push((side, why.to_string())),
                Ok(result) if result.input.is_some() && result.input != input => {
                    let why = "its result is of other bytes than the input has now; run it again";
                    judgement.undecided.push((side, why.to_owned()));
                }
                Ok(result) => {
                    let mismatch = agreeing.iter().find_map(|(earlier, theirs)| {
                        Mismatch::of([*earlier, side], [theirs, result], rules)
                    });
                    match mismatch {
                        Some(mismatch) => judgement.mismatches.push(mismatch),
                        None => agreeing.push((side, result)),
                    }
                }
            }
        }
        judgement
    }

    pub const fn agrees(&self) -> bool {
        self.mismatches.is_empty() && self.undecided.is_empty()
    }
}
