//! `ComparisonReport`: the findings of a comparison, and its verdict.

mod gas;
mod coverage;
mod differences;
mod text;
mod junit;

use std::time::Duration;

use compute_interface::figures::counted;
use compute_sandbox::EngineKind;
use compute_slices::verdict::Verdict;
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use self::coverage::Coverage;
use self::gas::GasTotals;
pub use self::junit::JUNIT_START;
use crate::comparison::{Comparison, TrialRecord};
use crate::explanation::Explanation;
use crate::hidden::{Dependence, HiddenInput};

/// Default number of inputs that run again with other hidden inputs, and on other engines.
const VARIED_INPUTS: usize = 8;
const ENGINE_INPUTS: usize = 3;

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
    /// Whether a result that depends on a hidden input is a disagreement.
    pub is_strict: bool,
}

#[derive(Serialize)]
pub struct ComparisonReport {
    #[serde(flatten, serialize_with = "as_fields")]
    pub verdict: Verdict,
    counts: InputCounts,
    gas: GasTotals,
    #[serde(flatten)]
    coverage: Coverage,
    dependences: Vec<NamedDependence>,
    pub warnings: Vec<String>,
    pub differences: Vec<Explanation>,
    pub inputs: Vec<InputVerdict>,
}

#[derive(Serialize)]
pub struct InputVerdict {
    input: String,
    #[serde(flatten, serialize_with = "as_fields")]
    pub verdict: Verdict,
    /// Whether all sides agree, and have failed.
    is_rejected: bool,
}

#[derive(Default, Serialize)]
struct InputCounts {
    inputs: u64,
    /// Includes the rejected ones.
    agree: u64,
    rejected: u64,
    disagree: u64,
    undecided: u64,
}

#[derive(Serialize)]
struct NamedDependence {
    guest: String,
    on: HiddenInput,
    input: String,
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
        let variations = self.vary(&records, options.sample.unwrap_or(VARIED_INPUTS));
        let sample = options.sample.unwrap_or(ENGINE_INPUTS);
        let (samples, faults) = self.cross_check(&records, options.engines.as_deref(), sample);
        let mut report = ComparisonReport {
            verdict: Verdict::Agree,
            counts: InputCounts::default(),
            gas: GasTotals::of(&names, &records),
            coverage: Coverage::of(self, &records, &variations, &samples),
            dependences: Vec::new(),
            warnings: Vec::from_iter(self.edit_warning(&records)),
            differences: Vec::new(),
            inputs: Vec::new(),
        };
        for dependence in &variations.dependences {
            self.add_dependence(dependence, &mut report);
        }
        for varied in variations.records {
            let record = &mut records[varied.trial.input];
            let differs = !varied.judgement.mismatches.is_empty();
            if differs && record.judgement.agrees() && self.allows(varied.trial.hidden) {
                *record = varied;
            }
        }
        report.inputs = records.iter().map(|record| self.verdict_on(record, &names)).collect();
        for fault in &faults {
            let explanation = self.explain_fault(fault, &names[fault.side]);
            report.inputs[fault.input].verdict = Verdict::Disagree(explanation.why.clone());
            report.differences.push(explanation);
        }
        report.differences.truncate(options.explained);
        self.add_explanations(&records, options, &mut report);
        report.count_inputs();

        let succeeds =
            |side: usize| records.iter().filter_map(|it| it.sides[side]).any(|it| it.is_done);
        let is_idle = !self.guest_sides().any(|(side, _)| succeeds(side));
        report.verdict = report.conclusion(options);
        if report.verdict == Verdict::Agree && is_idle {
            let why = "no guest has succeeded on any input; check their arguments and the inputs";
            report.verdict = Verdict::Unverifiable(why.to_owned());
            let sides: Vec<_> = (0..names.len()).collect();
            let why = "each guest fails".to_owned();
            report
                .differences
                .extend(records.first().map(|it| self.explain(it.trial, &sides, why)));
        }
        if report.verdict == Verdict::Agree
            && options.engines.is_some()
            && let Some(failed) = samples.iter().find(|sample| sample.failure.is_some())
        {
            let why = format!("{} has no result on {}", names[failed.side], failed.engine);
            report.verdict = Verdict::Unverifiable(why);
        }
        report
    }

    fn verdict_on(&self, record: &TrialRecord, names: &[String]) -> InputVerdict {
        let judgement = &record.judgement;
        let verdict = if !judgement.mismatches.is_empty() {
            let sentences = judgement.mismatches.iter().map(|it| self.sentence(record, it, names));
            Verdict::Disagree(sentences.collect::<Vec<_>>().join("; "))
        } else if let Some((side, why)) = judgement.undecided.last() {
            let alike = judgement.undecided.iter().filter(|(_, other)| other == why);
            let alike: Vec<_> = alike.map(|(side, _)| &*names[*side]).collect();
            let why = format!("{}: {why}", alike.join(", "));
            match self.guest_of(*side) {
                Some(_) => Verdict::Unverifiable(why),
                None => Verdict::NotComparable(why),
            }
        } else {
            Verdict::Agree
        };
        InputVerdict {
            input: self.inputs[record.trial.input].file.source.display().to_string(),
            is_rejected: judgement.agrees() && record.sides.iter().flatten().all(|it| !it.is_done),
            verdict,
        }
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

    fn add_dependence(&self, dependence: &Dependence, report: &mut ComparisonReport) {
        let Dependence { side, on, trial } = *dependence;
        let guest = self.side_names().swap_remove(side);
        let input = self.inputs[trial.input].file.source.display().to_string();
        let [first, other] = [self.hidden(), trial.hidden].map(|values| on.option(values));
        let mut warning = format!(
            "the result of {guest} depends on the {}: for `{input}`, it differs between {first} \
             and {other}",
            on.name()
        );
        if on == HiddenInput::Seed {
            warning += "; without --seed, `run` gives each build other random bytes";
        }
        report.warnings.push(warning);
        report.dependences.push(NamedDependence { guest, on, input });
    }
}

impl ComparisonReport {
    fn count_inputs(&mut self) {
        for input in &self.inputs {
            self.counts.inputs += 1;
            match input.verdict {
                Verdict::Agree => {
                    self.counts.agree += 1;
                    self.counts.rejected += u64::from(input.is_rejected);
                }
                Verdict::Disagree(_) => self.counts.disagree += 1,
                Verdict::NotComparable(_) | Verdict::Unverifiable(_) => self.counts.undecided += 1,
            }
        }
    }

    /// A disagreement outweighs any number of inputs that decide nothing.
    fn conclusion(&self, options: &ReportOptions) -> Verdict {
        let InputCounts { inputs, disagree, undecided, .. } = self.counts;
        let inputs = counted(inputs, "input");
        if disagree > 0 {
            return Verdict::Disagree(format!("the results differ for {disagree} of {inputs}"));
        }
        if options.is_strict
            && let Some(NamedDependence { guest, on, .. }) = self.dependences.first()
        {
            return Verdict::Disagree(format!(
                "the result of {guest} depends on the {}",
                on.name()
            ));
        }
        let of_gas =
            options.gas_increase_percent_max.map_or(Verdict::Agree, |it| self.gas.check(it));
        if undecided == 0 || matches!(of_gas, Verdict::Disagree(_)) {
            return of_gas;
        }
        let why = format!("nothing is decided for {undecided} of {inputs}");
        if self.inputs.iter().any(|input| matches!(input.verdict, Verdict::Unverifiable(_))) {
            return Verdict::Unverifiable(why);
        }
        Verdict::NotComparable(why)
    }
}
