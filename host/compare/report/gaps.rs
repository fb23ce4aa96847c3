//! `ComparisonGap`: something that equal results say nothing about.

use std::collections::HashSet;
use std::fmt::Display;
use std::path::Path;

use compute_files::left_out::LeftOutReason;
use compute_interface::figures::counted;
use compute_layout::Verdict;

use super::inputs::InputCounts;
use super::{ComparisonReport, ReportOptions};
use crate::comparison::{Comparison, TrialRecord};
use crate::expected::ExpectedResults;
use crate::result::RunClass;
use crate::rules::Aspect;

const UNREAD_REMEDY: &str = "a guest that takes a path needs `--arg /in/slice`, and one that needs \
    no input takes an empty file";

/// The comparisons that a gap makes unverifiable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GapRefusal {
    Always,
    WithRequireAll,
    Never,
}

pub struct ComparisonGap {
    pub refusal: GapRefusal,
    /// Stands beside the verdict.
    pub summary: String,
    pub warning: String,
}

impl ComparisonGap {
    fn new(refusal: GapRefusal, summary: String, remedy: &str) -> Self {
        Self { refusal, warning: format!("{summary}; {remedy}"), summary }
    }

    fn with_example(summary: String, example: impl Display, remedy: &str) -> Self {
        let warning = format!("{summary}, such as `{example}`; {remedy}");
        Self { refusal: GapRefusal::Always, warning, summary }
    }
}

impl Comparison<'_> {
    pub(super) fn gaps(
        &self,
        report: &ComparisonReport,
        records: &[TrialRecord],
        options: &ReportOptions,
    ) -> Vec<ComparisonGap> {
        let mut gaps = gaps_of_runs(report, options);
        gaps.extend(self.gaps_of_paths(options));
        gaps.extend(self.expected.iter().flat_map(|it| self.gaps_of_expected(it, records)));
        if let ([only], None, None) = (&report.coverage.guests[..], &self.expected, options.search)
            && only.engines.len() == 1
        {
            let summary = "only one guest has run, on one engine".to_owned();
            let remedy = "name another guest, or add `--engines all`";
            gaps.push(ComparisonGap::new(GapRefusal::WithRequireAll, summary, remedy));
        }
        gaps
    }

    fn gaps_of_paths(&self, options: &ReportOptions) -> Vec<ComparisonGap> {
        let mut gaps = Vec::new();
        if let [first, ..] = &options.programs[..] {
            let summary =
                format!("the inputs include {}", counted(options.programs.len() as u64, "program"));
            let remedy = "it is no guest, and has not run; name each guest with --guest, or \
                compare with the results of a native program by --expected";
            gaps.push(ComparisonGap::with_example(summary, first.display(), remedy));
        }
        let expected: HashSet<_> = self.expected.iter().flat_map(ExpectedResults::files).collect();
        // `run` may have written `a.slice.output` beside `a.slice`.
        let is_result = |path: &Path| {
            expected.contains(path) || path.with_extension("").extension() == Some("slice".as_ref())
        };
        for group in &options.left_out {
            let (noun, place) = match group.code {
                LeftOutReason::DirectoryLink => ("linked folder", ""),
                LeftOutReason::OtherExtension => ("file", " beside `.slice` files"),
                _ => continue,
            };
            let paths: Vec<_> = group.paths.iter().filter(|it| !is_result(it.as_ref())).collect();
            if let Some(first) = paths.first() {
                let summary =
                    format!("the inputs lack {}{place}", counted(paths.len() as u64, noun));
                let remedy = "name it too, or leave it out with --exclude";
                gaps.push(ComparisonGap::with_example(summary, first, remedy));
            }
        }
        gaps
    }

    fn gaps_of_expected(
        &self,
        expected: &ExpectedResults,
        records: &[TrialRecord],
    ) -> Vec<ComparisonGap> {
        let mut gaps = Vec::new();
        let unused = expected.unused(&self.inputs);
        if let Some(first) = unused.first() {
            let results = counted(unused.len() as u64, "expected result");
            let summary = format!("there is no input for {results}");
            let remedy = "add it, or remove the result";
            gaps.push(ComparisonGap::with_example(summary, first.display(), remedy));
        }
        let writing = records.iter().filter(|it| it.has_unknown_files && !it.judgement.is_ignored);
        // Several guests are compared with each other.
        if let ([first, more @ ..], [_]) = (&Vec::from_iter(writing)[..], &self.guests[..])
            && self.rules.aspects.contains(&Aspect::Files)
        {
            let inputs = counted(1 + more.len() as u64, "input");
            let summary = format!("the expected results lack written files for {inputs}");
            let first = self.inputs[first.trial.input].file.source.display();
            let remedy = "compare with the guest that has computed them, or leave the files out \
                with `--only outcome,exit-code,output,hash`";
            gaps.push(ComparisonGap::with_example(summary, first, remedy));
        }
        gaps
    }
}

fn gaps_of_runs(report: &ComparisonReport, options: &ReportOptions) -> Vec<ComparisonGap> {
    let InputCounts { inputs, answered, trapped, unread, accepted, .. } = report.counts;
    let inputs = counted(inputs, "input");
    let of_class = |class, summary, remedy| {
        let equal = report.inputs.iter().filter(|it| it.is_equal && !it.is_accepted());
        let first =
            equal.filter(|it| it.class == class).min_by_key(|it| it.verdict == Verdict::Agree)?;
        let mut gap = ComparisonGap::with_example(summary, &first.input, remedy);
        if first.verdict == Verdict::Agree {
            gap.refusal = GapRefusal::WithRequireAll;
        }
        Some(gap)
    };
    let mut gaps = Vec::new();
    if options.search.is_none() {
        let summary = format!("a guest traps on {trapped} of {inputs}");
        gaps.extend(of_class(RunClass::Trapped, summary, "`node run` shows the backtrace"));
    }
    let summary = format!("no guest reads {unread} of {inputs}");
    gaps.extend(of_class(RunClass::Unread, summary, UNREAD_REMEDY));
    if accepted > 0 && answered == 0 && options.search.is_none_or(|it| it.answered == 0) {
        let summary = "the guests answer no input alike".to_owned();
        let remedy = "only --accept lets them pass";
        gaps.push(ComparisonGap::new(GapRefusal::Never, summary, remedy));
    }
    if let Some(search) = options.search {
        let stop_remedy = "a costlier seed raises its limit on gas";
        for (refusal, count, start, remedy) in [
            (GapRefusal::Always, search.unread, "no guest reads", UNREAD_REMEDY),
            (GapRefusal::WithRequireAll, search.stopped, "the search has stopped", stop_remedy),
        ] {
            let summary = format!("{start} {}", counted(count, "mutation"));
            gaps.extend((count > 0).then(|| ComparisonGap::new(refusal, summary, remedy)));
        }
    }
    gaps
}
