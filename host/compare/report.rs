//! `ComparisonReport`: the findings of a comparison, and its verdict.

mod gas;
mod coverage;
mod accepted;
mod inputs;
mod differences;
mod dependences;
mod gaps;
mod conclusion;
mod text;
mod junit;

use std::path::PathBuf;
use std::time::Duration;

use compute_files::left_out::LeftOutGroup;
use compute_interface::figures::counted;
use compute_layout::Verdict;
use compute_sandbox::EngineKind;
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use self::coverage::Coverage;
use self::dependences::NamedDependence;
use self::gas::GasTotals;
use self::inputs::{InputCounts, InputVerdict};
pub use self::junit::JUNIT_START;
use crate::comparison::{Comparison, TrialRecord};
use crate::explanation::Explanation;
use crate::guest::ComparedGuest;
use crate::numbers::NumberPair;
use crate::schedule::spread;
use crate::variations::Variations;

/// Default number of inputs that run again on other engines.
const ENGINE_INPUTS: usize = 3;

/// Inputs for each thread whose varied trials are in memory at once.
const VARIED_AT_ONCE: usize = 512;

#[derive(Default)]
pub struct ReportOptions {
    /// Engines that run their sample without a budget. By default all do, within one.
    pub engines: Option<Vec<EngineKind>>,
    pub sample: Option<usize>,
    /// The number of differences that are explained.
    pub explained: usize,
    /// The time to shrink the input of each of these.
    pub shrink_budget: Option<Duration>,
    pub gas_increase_percent_max: Option<f64>,
    /// Whether each dependence is a disagreement.
    pub is_strict: bool,
    /// Whether a dependence is one, unless the user has pinned its choice.
    pub tests_determinism: bool,
    /// Whether the lesser gaps also prevent an agreement.
    pub requires_all: bool,
    /// The inputs that the user may have meant as guests.
    pub programs: Vec<PathBuf>,
    /// The entries of the named directories that are no inputs.
    pub left_out: Vec<LeftOutGroup>,
    /// The contents of the accepted findings.
    pub accepted: Vec<Vec<u8>>,
    /// Whether the user accepts findings, even if there is none yet.
    pub accepts: bool,
    /// The reviewed build of the last guest, unless it is that guest.
    pub reviewed: Option<ComparedGuest>,
    /// The indices of the user's inputs that a search has excused.
    pub excused_inputs: Vec<usize>,
    pub search: Option<SearchTotals>,
}

/// A search that has preceded the comparison.
#[derive(Clone, Copy)]
pub struct SearchTotals {
    /// The number of its inputs on which all guests were compared.
    pub compared: u64,
    pub answered: u64,
    pub unread: u64,
    pub stopped: u64,
    /// The number of its inputs that an accepted finding excuses.
    pub excused: u64,
    /// Its findings are the last inputs of the comparison.
    pub findings: usize,
}

impl ReportOptions {
    /// Returns the records of the user's inputs, and those of the findings, accepted or new.
    fn split<'a, T>(&self, records: &'a [T]) -> (&'a [T], &'a [T]) {
        let findings = self.accepted.len() + self.search.map_or(0, |search| search.findings);
        records.split_at(records.len() - findings)
    }
}

#[derive(Serialize)]
pub struct ComparisonReport {
    #[serde(flatten, serialize_with = "as_fields")]
    pub verdict: Verdict,
    /// The limits of an agreement.
    remarks: Vec<String>,
    counts: InputCounts,
    gas: GasTotals,
    #[serde(flatten)]
    coverage: Coverage,
    left_out: Vec<LeftOutGroup>,
    pub dependences: Vec<NamedDependence>,
    pub warnings: Vec<String>,
    pub differences: Vec<Explanation>,
    pub inputs: Vec<InputVerdict>,
    /// With `--accept`, the content digits and the marks of each finding that fails.
    #[serde(skip)]
    pub unaccepted: Vec<(String, String)>,
    /// Further parts of the summary, each with its label.
    #[serde(skip)]
    pub more_rows: Vec<(&'static str, Vec<String>)>,
}

fn as_fields<S: Serializer>(verdict: &Verdict, to: S) -> Result<S::Ok, S::Error> {
    let mut fields = to.serialize_map(None)?;
    fields.serialize_entry("verdict", verdict.word())?;
    fields.serialize_entry("why", &verdict.why())?;
    fields.end()
}

impl Comparison<'_> {
    /// Runs the comparison.
    pub fn report(&self, options: &ReportOptions) -> ComparisonReport {
        let names = self.side_names();
        let mut records = self.run_inputs();
        let (named, findings) = options.split(&records);
        let mut variations = self.vary_inputs(named, findings, options.sample);
        let sample = options.sample.unwrap_or(ENGINE_INPUTS);
        let (samples, faults) = self.cross_check(&records, options.engines.as_deref(), sample);
        let mut report = ComparisonReport {
            verdict: Verdict::Agree,
            remarks: Vec::new(),
            counts: InputCounts::default(),
            gas: GasTotals::of(&names, named),
            coverage: Coverage::of(self, &records, &variations, &samples),
            left_out: options.left_out.clone(),
            dependences: Vec::new(),
            warnings: self
                .edit_warning(&records)
                .into_iter()
                .chain(self.tolerance_warning(&records))
                .collect(),
            differences: Vec::new(),
            inputs: Vec::new(),
            unaccepted: Vec::new(),
            more_rows: Vec::new(),
        };
        let marks = options.accepts.then(|| Vec::from_iter(records.iter().map(TrialRecord::marks)));
        for varied in std::mem::take(&mut variations.records) {
            let record = &mut records[varied.trial.input];
            if self.outweighs(&varied, record, options) {
                *record = varied;
            }
        }
        report.inputs = records.iter().map(|it| self.verdict_on(it, &names, options)).collect();
        let changes = marks.map(|marks| self.accept(&records, &marks, options, &mut report));
        for fault in &faults {
            let explanation = self.explain_fault(fault, &names[fault.side]);
            report.inputs[fault.input].verdict = Verdict::Disagree(explanation.why.clone());
            report.inputs[fault.input].is_equal = false;
            report.inputs[fault.input].acceptance = None;
            report.differences.push(explanation);
        }
        report.differences.truncate(options.explained);
        report.differences.extend(changes.into_iter().flatten());
        self.add_explanations(&records, options, &mut report);
        self.add_dependences(&variations, &records, options, &mut report);
        self.conclude(&mut report, &records, &samples, options);
        report
    }

    /// Varies each of `findings`, and each of `named` or a `sample` of them.
    fn vary_inputs(
        &self,
        named: &[TrialRecord],
        findings: &[TrialRecord],
        sample: Option<usize>,
    ) -> Variations {
        let gas = |record: &TrialRecord| record.sides.iter().flatten().map(|it| it.gas).max();
        let ranked = named.iter().map(|record| (gas(record), record.trial.input));
        let mut sampled = spread(ranked.collect(), sample.unwrap_or(usize::MAX));
        sampled.sort_unstable_by_key(|(_, input)| *input);
        let firsts: Vec<_> = sampled.iter().map(|(_, it)| &named[*it]).chain(findings).collect();
        let mut variations = Variations::default();
        for firsts in firsts.chunks(VARIED_AT_ONCE * self.threads) {
            self.vary(firsts, &mut variations);
        }
        variations
    }

    /// Returns whether a trial with another choice decides about its input instead.
    fn outweighs(
        &self,
        varied: &TrialRecord,
        first: &TrialRecord,
        options: &ReportOptions,
    ) -> bool {
        let must_agree = self.must_agree(varied.trial);
        if must_agree && !varied.judgement.mismatches.is_empty() {
            return first.judgement.mismatches.is_empty();
        }
        let choices = varied.trial.variation.choices;
        let needs_result = must_agree || self.refuses_dependence(choices, options);
        needs_result && self.stopped_side(varied).is_some() && first.judgement.agrees()
    }

    fn edit_warning(&self, records: &[TrialRecord]) -> Option<String> {
        let mut edited = records.iter().filter(|it| it.sides[0].is_some_and(|side| side.is_edited));
        let first = self.inputs[edited.next()?.trial.input].file.source.display();
        let inputs = counted(1 + edited.count() as u64, "input");
        Some(format!(
            "for {inputs}, such as `{first}`, the expected file is not the output of the proof \
             beside it; the file counts, without that proof's hash and gas"
        ))
    }

    /// Names the worst numbers that only an absolute part makes equal, unless the user chose that.
    fn tolerance_warning(&self, records: &[TrialRecord]) -> Option<String> {
        let tolerance = self.rules.tolerance.filter(|it| it.absolute.is_none())?;
        let equal = || records.iter().filter(|record| record.judgement.mismatches.is_empty());
        let worst = NumberPair::worst(equal().filter_map(|record| record.worst_numbers));
        let worst = worst.filter(|pair| pair.relative() > tolerance.relative)?;
        let record = equal().find(|record| record.worst_numbers == Some(worst))?;
        let input = self.inputs[record.trial.input].file.source.display();
        let [one, other] = worst.values;
        Some(format!(
            "for `{input}`, {one:?} equals {other:?} only because the tolerance is absolute below \
             1; `--tolerance {tolerance},0` is always relative"
        ))
    }
}
