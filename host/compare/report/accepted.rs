//! `--accept`: findings that the user has reviewed fail nothing while their results stay the same.

use std::collections::HashSet;
use std::path::Path;

use compute_layout::Verdict;
use serde::Serialize;

use super::{ComparisonReport, ReportOptions};
use crate::comparison::{Comparison, TrialRecord};
use crate::explanation::Explanation;
use crate::finding_name::{RecordedResults, content_digits};
use crate::result::RunClass;
use crate::rules::ComparisonRules;
use crate::symptom::SHRUNK_BYTES_MAX;

/// Limit on the user's inputs for which a warning says how to accept them.
const HINTS_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Acceptance {
    Accepted,
    /// The results are not those that the file's name records.
    Changed,
    /// The file shows nothing any more.
    Obsolete,
}

impl Comparison<'_> {
    /// `marks` are those of the first trial of each input. Returns the findings that fail only
    /// because their results are not those of the reviewed build.
    pub(super) fn accept(
        &self,
        records: &[TrialRecord],
        marks: &[String],
        options: &ReportOptions,
        report: &mut ComparisonReport,
    ) -> Vec<Explanation> {
        let first = options.split(records).0.len();
        let mut changes = self.changes_since_review(&records[first..], options);
        for change in &changes {
            report.inputs[change.index].verdict = Verdict::Disagree(change.why.clone());
            report.inputs[change.index].is_equal = false;
        }
        let mut accepted = HashSet::new();
        for (index, content) in (first..).zip(&options.accepted) {
            let change = changes.iter().find(|it| it.index == index);
            let (acceptance, warning) =
                self.acceptance(&records[index], change, content, &marks[index]);
            let input = &mut report.inputs[index];
            report.warnings.extend(warning.map(|warning| format!("`{}` {warning}", input.input)));
            input.acceptance = Some(acceptance);
            if acceptance == Acceptance::Accepted {
                accepted.insert((&content[..], &marks[index]));
            }
        }
        // A copy of an accepted file is accepted too.
        let bytes_max = options.accepted.iter().map(Vec::len).max().unwrap_or(0) as u64;
        for (index, input) in report.inputs.iter_mut().enumerate() {
            let is_copy = || {
                let content = self.inputs[index].read(bytes_max);
                content.is_ok_and(|content| accepted.contains(&(&content[..], &marks[index])))
            };
            let is_excused = || options.excused_inputs.binary_search(&index).is_ok() || is_copy();
            if input.acceptance == Some(Acceptance::Accepted)
                || input.acceptance.is_none()
                    && !self.symptoms(&records[index]).is_empty()
                    && is_excused()
            {
                (input.verdict, input.acceptance) = (Verdict::Agree, Some(Acceptance::Accepted));
            }
        }
        let failing = (0..first).filter(|index| {
            let is_refused = matches!(report.inputs[*index].verdict, Verdict::Disagree(_));
            is_refused && !records[*index].trial.is_varied()
        });
        for index in Vec::from_iter(failing.take(HINTS_MAX)) {
            let Ok(content) = self.inputs[index].read(SHRUNK_BYTES_MAX) else { continue };
            report.warnings.push(format!(
                "if the results for `{}` are right, copy it to the directory of --accept as `{}`",
                report.inputs[index].input,
                self.accepted_name(&records[index], &content, &marks[index])
            ));
        }
        for (index, input) in report.inputs.iter().enumerate().skip(first) {
            if input.verdict != Verdict::Agree {
                let content = self.inputs[index].read(SHRUNK_BYTES_MAX).unwrap_or_default();
                report.unaccepted.push((content_digits(&content), marks[index].clone()));
            }
        }
        changes.retain(|change| !report.inputs[change.index].is_accepted());
        changes
    }

    /// Compares the last guest with its reviewed build, on the `findings` without a symptom.
    fn changes_since_review(
        &self,
        findings: &[TrialRecord],
        options: &ReportOptions,
    ) -> Vec<Explanation> {
        let Some((reviewed, last)) = options.reviewed.as_ref().zip(self.guests.last()) else {
            return Vec::new();
        };
        let pair = Comparison {
            verifier: self.verifier,
            expected: None,
            guests: vec![reviewed.clone(), last.clone()],
            inputs: self.inputs.clone(),
            rules: ComparisonRules { ignores_rejected: false, ..self.rules.clone() },
            threads: self.threads,
            bar: self.bar.clone(),
        };
        let is_plain = |it: &&TrialRecord| !it.judgement.is_ignored && self.symptoms(it).is_empty();
        let trials: Vec<_> = findings.iter().filter(is_plain).map(|it| it.trial).collect();
        pair.begin_phase("findings on the reviewed build", trials.len());
        let mut changes = Vec::new();
        for record in pair.run_trials(&trials) {
            if let Some(mismatch) = record.judgement.mismatches.first() {
                let mut change =
                    pair.explain(&record, &[0, 1], mismatch.sentence(&pair.side_names()));
                // No command can name that build.
                change.sides[0].command.clear();
                changes.push(change);
            }
        }
        changes
    }

    fn accepted_name(&self, record: &TrialRecord, content: &[u8], marks: &str) -> String {
        let kind = if traps(record) { "trap" } else { "difference" };
        let name = format!("{kind}-{}-{marks}", content_digits(content));
        let extension = self.inputs[record.trial.input].file.source.extension();
        Path::new(&name).with_extension(extension.unwrap_or_default()).display().to_string()
    }

    /// Also returns the end of a warning about the file.
    fn acceptance(
        &self,
        record: &TrialRecord,
        change: Option<&Explanation>,
        content: &[u8],
        marks: &str,
    ) -> (Acceptance, Option<String>) {
        let input = &self.inputs[record.trial.input];
        let differs = change.is_some() || !record.judgement.mismatches.is_empty();
        match RecordedResults::of(input, content) {
            RecordedResults::Costly if !differs && !traps(record) => (Acceptance::Accepted, None),
            _ if !differs && self.symptoms(record).is_empty() => (
                Acceptance::Obsolete,
                Some("shows no difference and no trap; remove it".to_owned()),
            ),
            RecordedResults::Marks(recorded) if recorded == marks => (Acceptance::Accepted, None),
            recorded => {
                let why = match recorded {
                    RecordedResults::Marks(_) => "has other results than were accepted",
                    _ => {
                        "is not accepted, because its name does not record its content and results"
                    }
                };
                let name = self.accepted_name(record, content, marks);
                let warning = format!("{why}; if its results are right, rename it to `{name}`");
                (Acceptance::Changed, Some(warning))
            }
        }
    }
}

impl ComparisonReport {
    pub fn has_accepted_and_new_findings(&self) -> bool {
        self.counts.accepted > 0 && !self.unaccepted.is_empty()
    }
}

fn traps(record: &TrialRecord) -> bool {
    record.sides.iter().flatten().any(|side| side.class == RunClass::Trapped)
}
