//! The verdict of a comparison, which follows from the counts of what was compared.

use std::collections::BTreeSet;

use compute_files::left_out::LeftOutReason;
use compute_interface::figures::counted;
use compute_layout::Verdict;
use compute_sandbox::Outcome;

use super::accepted::Acceptance;
use super::gaps::{ComparisonGap, GapRefusal};
use super::inputs::InputCounts;
use super::{ComparisonReport, ReportOptions};
use crate::comparison::{Comparison, TrialRecord};
use crate::engines::EngineSample;

/// Exit codes that a message names.
const SHOWN_CODES_MAX: usize = 8;

impl Comparison<'_> {
    pub(super) fn conclude(
        &self,
        report: &mut ComparisonReport,
        records: &[TrialRecord],
        samples: &[EngineSample],
        options: &ReportOptions,
    ) {
        report.counts = InputCounts::of(&report.inputs);
        let gaps = self.gaps(report, records, options);
        report.warnings.extend(gaps.iter().map(|gap| gap.warning.clone()));
        let failed = samples.iter().find(|it| options.engines.is_some() && it.failure.is_some());

        report.verdict = if let Some(verdict) = report.objection(options) {
            verdict
        } else if let Some(why) = self.lack_of_success(records, options) {
            if let ([], Some(first)) = (&report.differences[..], records.first()) {
                let sides: Vec<_> = (0..first.sides.len()).collect();
                report.differences.push(self.explain(first, &sides, "each guest fails".to_owned()));
            }
            Verdict::Unverifiable(why)
        } else if let Some(EngineSample { side, engine, .. }) = failed {
            Verdict::Unverifiable(format!("{} has no result on {engine}", self.side_names()[*side]))
        } else if let Some(why) = summary(&gaps, GapRefusal::Always) {
            Verdict::Unverifiable(why)
        } else if options.requires_all
            && let Some(why) = summary(&gaps, GapRefusal::WithRequireAll)
        {
            Verdict::Unverifiable(format!("{why}, which --require-all refuses"))
        } else {
            report.remarks = self.remarks(report, &gaps, options);
            Verdict::Agree
        };
    }

    /// Returns a message if no guest has succeeded.
    fn lack_of_success(&self, records: &[TrialRecord], options: &ReportOptions) -> Option<String> {
        if options.search.is_some_and(|search| search.answered > 0) {
            return None;
        }
        let mut codes = BTreeSet::new();
        for record in records.iter().filter(|record| !record.judgement.is_ignored) {
            for run in self.guest_sides().filter_map(|(side, _)| record.sides[side]) {
                match run.outcome {
                    _ if run.class.is_success() => return None,
                    Outcome::Failed(code) => drop(codes.insert(code)),
                    _ => {}
                }
            }
        }
        let mut why =
            "no guest has succeeded on any input; check their arguments and the inputs".to_owned();
        if !codes.is_empty() {
            let codes: Vec<_> = codes.iter().take(SHOWN_CODES_MAX).map(i32::to_string).collect();
            why += &format!(
                "; if their exit codes are answers, add --answer-codes={}",
                codes.join(",")
            );
        }
        Some(why)
    }

    fn remarks(
        &self,
        report: &ComparisonReport,
        gaps: &[ComparisonGap],
        options: &ReportOptions,
    ) -> Vec<String> {
        let mut remarks = Vec::new();
        if let Some(search) = options.search.filter(|search| search.compared > 0) {
            let sought = if self.guests.len() > 1 { "difference" } else { "trap" };
            let other = if report.counts.accepted > 0 { "other " } else { "" };
            remarks.push(format!("no {other}{sought} in {}", counted(search.compared, "input")));
        }
        let obsolete =
            report.inputs.iter().filter(|it| it.acceptance == Some(Acceptance::Obsolete));
        // The user's inputs and new findings can be copies of these.
        let files = options.split(&report.inputs).1.iter().take(options.accepted.len());
        // The other rules of selection are the user's, or have a gap of their own.
        let unseen = [LeftOutReason::Hidden, LeftOutReason::OtherExtension];
        let left_out = options.left_out.iter().filter(|group| unseen.contains(&group.code));
        for (count, noun, state) in [
            (files.filter(|it| it.is_accepted()).count() as u64, "finding", "accepted"),
            (options.search.map_or(0, |it| it.excused), "input", "as in the reviewed build"),
            (obsolete.count() as u64, "accepted file", "without a difference"),
            (left_out.map(|group| group.paths.len() as u64).sum(), "path", "left out"),
        ] {
            remarks.extend((count > 0).then(|| format!("{} {state}", counted(count, noun))));
        }
        remarks.extend(self.rules.tolerance.map(|it| format!("within --tolerance {it}")));
        remarks.extend(report.remark_on_dependences());
        remarks.extend(summary(gaps, GapRefusal::Never).map(|gaps| format!("but {gaps}")));
        if let Some(gaps) = summary(gaps, GapRefusal::WithRequireAll) {
            remarks.push(format!("but {gaps}; --require-all refuses that"));
        }
        remarks
    }
}

fn summary(gaps: &[ComparisonGap], refusal: GapRefusal) -> Option<String> {
    let summaries = gaps.iter().filter(|gap| gap.refusal == refusal).map(|gap| &*gap.summary);
    let summary = Vec::from_iter(summaries).join(", and ");
    (!summary.is_empty()).then_some(summary)
}

impl ComparisonReport {
    /// A disagreement outweighs any number of inputs that decide nothing.
    fn objection(&self, options: &ReportOptions) -> Option<Verdict> {
        let InputCounts { inputs, different, trapped, stopped, .. } = self.counts;
        let inputs = counted(inputs, "input");
        let of_gas = options.gas_increase_percent_max.map(|percent| self.gas.check(percent));
        Some(if different > 0 {
            Verdict::Disagree(format!("the results differ for {different} of {inputs}"))
        } else if trapped > 0 && options.search.is_some() {
            Verdict::Disagree(format!("a guest traps on {trapped} of {inputs}"))
        } else if let Some(why) = self.dependences.iter().find_map(|it| it.objection(options)) {
            Verdict::Disagree(why)
        } else if stopped == 0 || matches!(of_gas, Some(Verdict::Disagree(_))) {
            of_gas.filter(|verdict| *verdict != Verdict::Agree)?
        } else {
            let why = format!("nothing is decided for {stopped} of {inputs}");
            let mut verdicts = self.inputs.iter().filter(|it| !it.is_equal).map(|it| &it.verdict);
            match verdicts.any(|verdict| matches!(verdict, Verdict::Unverifiable(_))) {
                true => Verdict::Unverifiable(why),
                false => Verdict::NotComparable(why),
            }
        })
    }
}
