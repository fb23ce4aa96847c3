//! The choice of the differences that a report explains.

use std::collections::{HashMap, HashSet};

use super::{ComparisonReport, ReportOptions};
use crate::comparison::{Comparison, TrialRecord};
use crate::engines::EngineFault;
use crate::explanation::{ExplainedSide, Explanation};
use crate::hidden::HiddenInput;
use crate::judgement::Mismatch;

impl Comparison<'_> {
    pub(super) fn sentence(
        &self,
        record: &TrialRecord,
        mismatch: &Mismatch,
        names: &[String],
    ) -> String {
        let mut sentence = mismatch.sentence(names);
        for input in HiddenInput::ALL {
            let option = input.option(record.trial.hidden);
            if option != input.option(self.hidden()) {
                sentence += &format!(" with {option}");
            }
        }
        sentence
    }

    pub(super) fn explain_fault(&self, fault: &EngineFault, name: &str) -> Explanation {
        let input = &self.inputs[fault.input].file.source;
        let engines = format!("{},{}", fault.groups[0][0], fault.groups[1][0]);
        let more = [("--engines", engines.into())];
        let side = self.guest_of(fault.side).map(|guest| ExplainedSide {
            name: name.to_owned(),
            outcome: "this is a fault of an engine; `node diff` finds its place".to_owned(),
            log: Vec::new(),
            // `diff` takes no script.
            command: match guest.options.first() {
                Some(("--module", _)) => guest.command("diff", input, self.hidden(), &more),
                _ => Vec::new(),
            },
        });
        Explanation {
            index: fault.input,
            input: input.display().to_string(),
            why: fault.sentence(name),
            aspects: Vec::new(),
            sides: Vec::from_iter(side),
            diff: Vec::new(),
            shrunk: None,
        }
    }

    /// Explains one difference of each kind first, and then further ones.
    pub(super) fn add_explanations(
        &self,
        records: &[TrialRecord],
        options: &ReportOptions,
        report: &mut ComparisonReport,
    ) {
        let mut seen: HashMap<&Mismatch, usize> = HashMap::new();
        let mut ranked = Vec::new();
        for record in records {
            for mismatch in &record.judgement.mismatches {
                let rank = seen.entry(mismatch).or_default();
                ranked.push((*rank, record, mismatch));
                *rank += 1;
            }
        }
        ranked.sort_by_key(|(rank, ..)| *rank);
        ranked.truncate(options.explained);
        self.begin_phase("differences examined", ranked.len());
        let mut file_names = HashSet::new();
        for (number, (_, record, mismatch)) in (1..).zip(ranked) {
            let why = self.sentence(record, mismatch, &self.side_names());
            let mut explanation = self.explain(record.trial, &mismatch.sides, why);
            if let Some(budget) = options.shrink_budget {
                let gas = record.sides.iter().flatten().filter_map(|side| side.gas).max();
                match self.shrink(record.trial, mismatch, gas.unwrap_or(0), budget) {
                    Ok(mut shrunk) => {
                        if !file_names.insert(shrunk.name.clone()) {
                            shrunk.name = format!("{number}-{}", shrunk.name.display()).into();
                        }
                        explanation.shrunk = Some(shrunk);
                    }
                    Err(error) => {
                        let input = &explanation.input;
                        report.warnings.push(format!("cannot shrink `{input}`: {error:#}"));
                    }
                }
            }
            report.differences.push(explanation);
            self.bar.inc(1);
        }
    }
}
