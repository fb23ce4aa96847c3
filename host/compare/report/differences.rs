//! The choice of the differences that a report explains.

use std::collections::HashMap;

use super::{ComparisonReport, ReportOptions};
use crate::comparison::{Comparison, TrialRecord};
use crate::engines::EngineFault;
use crate::explanation::{ExplainedSide, Explanation};
use crate::shrink::ShrinkBudget;
use crate::symptom::{ShrunkResults, Symptom};

impl Comparison<'_> {
    pub(super) fn explain_fault(&self, fault: &EngineFault, name: &str) -> Explanation {
        let input = &self.inputs[fault.input].file.source;
        let engines = format!("{},{}", fault.groups[0][0], fault.groups[1][0]);
        let more = [("--engines", engines.into())];
        let side = self.guest_of(fault.side).map(|guest| ExplainedSide {
            name: name.to_owned(),
            outcome: "this is a fault of an engine; `node diff` finds its place".to_owned(),
            log: Vec::new(),
            backtrace: Vec::new(),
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
            places: Vec::new(),
            aspects: Vec::new(),
            sides: Vec::from_iter(side),
            diff: Vec::new(),
            shrunk: None,
        }
    }

    /// Chooses each finding of a search, then one input for each other symptom, and then further
    /// ones. Stops and equal traps of the user's inputs count only if they are to be shrunk.
    fn to_explain<'a>(
        &self,
        records: &'a [TrialRecord],
        options: &ReportOptions,
        report: &ComparisonReport,
    ) -> Vec<(&'a TrialRecord, Symptom)> {
        let (named, findings) = options.split(records);
        let with_symptoms = |record: &'a TrialRecord| {
            let is_shown = move |_: &Symptom| !report.inputs[record.trial.input].is_accepted();
            self.symptoms(record).into_iter().filter(is_shown).map(move |it| (record, it))
        };
        let mut chosen: Vec<_> = findings.iter().flat_map(with_symptoms).collect();
        let mut seen: HashMap<Symptom, usize> = HashMap::new();
        let mut ranked = Vec::new();
        for (record, symptom) in named.iter().flat_map(with_symptoms) {
            let is_found = !record.trial.is_varied() && chosen.iter().any(|(_, it)| *it == symptom);
            if !is_found && (!symptom.aspects.is_empty() || options.shrink_budget.is_some()) {
                let rank = seen.entry(symptom.clone()).or_default();
                ranked.push((*rank, (record, symptom)));
                *rank += 1;
            }
        }
        ranked.sort_by_key(|(rank, (_, symptom))| (*rank, symptom.aspects.is_empty()));
        chosen.extend(ranked.into_iter().take(options.explained).map(|(_, it)| it));
        chosen
    }

    pub(super) fn add_explanations(
        &self,
        records: &[TrialRecord],
        options: &ReportOptions,
        report: &mut ComparisonReport,
    ) {
        let ranked = self.to_explain(records, options, report);
        self.begin_phase("differences examined", ranked.len());
        for (record, symptom) in ranked {
            let mut mismatches = record.judgement.mismatches.iter();
            let why = match mismatches.find(|it| it.sides[..] == symptom.sides) {
                Some(mismatch) => mismatch.sentence(&self.side_names()),
                None if symptom.outcomes.contains(&None) => "a run is stopped".to_owned(),
                None => self.trap_sentence(record),
            };
            let why = why + &self.variation_of(record.trial);
            let mut explanation = self.explain(record, &symptom.sides, why);
            if let Some(time) = options.shrink_budget {
                let shrunk = self.shrink(record, &symptom, ShrinkBudget::of_time(time));
                self.add_shrunk(shrunk, &mut explanation, report);
            }
            report.differences.push(explanation);
            self.bar.inc(1);
        }
    }

    /// Gives the shrunk input to an explanation that is not yet in the report, under a new name.
    pub(super) fn add_shrunk(
        &self,
        shrunk: anyhow::Result<ShrunkResults>,
        explanation: &mut Explanation,
        report: &mut ComparisonReport,
    ) {
        match shrunk {
            Ok(results) => {
                let mut shrunk = self.explain_shrunk(explanation.index, results);
                let earlier: Vec<_> = report.explanations().flat_map(|it| &it.shrunk).collect();
                if earlier.iter().any(|other| other.name == shrunk.name) {
                    shrunk.name = format!("{}-{}", earlier.len() + 1, shrunk.name.display()).into();
                }
                explanation.shrunk = Some(shrunk);
            }
            Err(error) => {
                let input = &explanation.input;
                report.warnings.push(format!("cannot shrink `{input}`: {error:#}"));
            }
        }
    }
}
