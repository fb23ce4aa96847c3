//! The verdict on each input, and their counts.

use compute_layout::Verdict;
use serde::Serialize;

use super::accepted::Acceptance;
use super::{ReportOptions, as_fields};
use crate::comparison::{Comparison, TrialRecord};
use crate::result::RunClass;

#[derive(Serialize)]
pub struct InputVerdict {
    pub(super) input: String,
    #[serde(flatten, serialize_with = "as_fields")]
    pub verdict: Verdict,
    pub class: RunClass,
    /// Whether all sides agree, and have rejected it.
    is_rejected: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) acceptance: Option<Acceptance>,
    /// Whether all sides have the same result. The verdict may object to that result.
    #[serde(skip)]
    pub(super) is_equal: bool,
    /// Whether only a dependence fails it.
    #[serde(skip)]
    pub(super) is_dependent: bool,
    /// The most that a side has used.
    #[serde(skip)]
    pub gas: u64,
}

impl InputVerdict {
    pub fn is_accepted(&self) -> bool {
        self.acceptance == Some(Acceptance::Accepted)
    }
}

#[derive(Default, Serialize)]
pub struct InputCounts {
    pub inputs: u64,
    /// These three count verdicts.
    pub agree: u64,
    pub disagree: u64,
    pub undecided: u64,
    /// These four count the inputs with equal results.
    pub answered: u64,
    pub rejected: u64,
    pub trapped: u64,
    pub unread: u64,
    pub different: u64,
    /// Only a dependence fails these.
    pub dependent: u64,
    /// A side has no result.
    pub stopped: u64,
    pub accepted: u64,
}

impl InputCounts {
    pub fn of(inputs: &[InputVerdict]) -> Self {
        let mut counts = Self::default();
        for input in inputs {
            counts.inputs += 1;
            *match input.verdict {
                Verdict::Agree => &mut counts.agree,
                Verdict::Disagree(_) => &mut counts.disagree,
                _ => &mut counts.undecided,
            } += 1;
            *match (input.is_equal, input.class) {
                _ if input.is_accepted() => &mut counts.accepted,
                _ if input.is_dependent => &mut counts.dependent,
                (false, _) if matches!(input.verdict, Verdict::Disagree(_)) => {
                    &mut counts.different
                }
                (false, _) | (_, RunClass::Stopped) => &mut counts.stopped,
                (true, RunClass::Answered) => &mut counts.answered,
                (true, RunClass::Rejected) => &mut counts.rejected,
                (true, RunClass::Trapped) => &mut counts.trapped,
                (true, RunClass::Unread) => &mut counts.unread,
            } += 1;
        }
        counts
    }
}

impl Comparison<'_> {
    pub(super) fn verdict_on(
        &self,
        record: &TrialRecord,
        names: &[String],
        options: &ReportOptions,
    ) -> InputVerdict {
        let class = record.class();
        let objection = self.objection(record, names);
        let is_equal = objection.is_none();
        let verdict = objection.unwrap_or_else(|| match class {
            RunClass::Trapped if options.search.is_some() => {
                Verdict::Disagree(self.trap_sentence(record))
            }
            // With `--only`, one guest may trap where another rejects the input.
            RunClass::Trapped if options.requires_all || self.do_all_trap(record) => {
                Verdict::Unverifiable(self.trap_sentence(record))
            }
            RunClass::Unread => Verdict::Unverifiable("no guest reads it".to_owned()),
            _ => Verdict::Agree,
        });
        InputVerdict {
            input: self.inputs[record.trial.input].file.source.display().to_string(),
            verdict,
            class,
            is_rejected: is_equal && class == RunClass::Rejected,
            acceptance: None,
            is_equal,
            is_dependent: false,
            gas: record.sides.iter().flatten().filter_map(|side| side.gas).max().unwrap_or(0),
        }
    }

    fn do_all_trap(&self, record: &TrialRecord) -> bool {
        let mut results = self.guest_sides().map(|(side, _)| record.sides[side]);
        results.all(|result| result.is_some_and(|it| it.class == RunClass::Trapped))
    }

    fn objection(&self, record: &TrialRecord, names: &[String]) -> Option<Verdict> {
        let judgement = &record.judgement;
        let variation = || self.variation_of(record.trial);
        if !judgement.mismatches.is_empty() {
            let sentences = judgement.mismatches.iter().map(|it| it.sentence(names) + &variation());
            return Some(Verdict::Disagree(sentences.collect::<Vec<_>>().join("; ")));
        }
        let (side, why) = judgement.undecided.last()?;
        let alike = judgement.undecided.iter().filter(|(_, other)| other == why);
        let alike: Vec<_> = alike.map(|(side, _)| &*names[*side]).collect();
        let why = format!("{}{}: {why}", alike.join(", "), variation());
        Some(match self.guest_of(*side) {
            Some(_) => Verdict::Unverifiable(why),
            None => Verdict::NotComparable(why),
        })
    }

    pub(super) fn trap_sentence(&self, record: &TrialRecord) -> String {
        let sides = record.sides.iter().zip(self.side_names());
        let trapped =
            sides.filter(|(side, _)| side.is_some_and(|it| it.class == RunClass::Trapped));
        format!("a trap in {}", trapped.map(|(_, name)| name).collect::<Vec<_>>().join(", "))
    }
}
