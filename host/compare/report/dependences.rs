//! The dependences of a report: one for each guest and choice, with its first input.

use std::collections::BTreeMap;

use compute_layout::Verdict;
use compute_sandbox::examine::{Choice, Choices, Variation};
use serde::Serialize;

use super::{ComparisonReport, ReportOptions};
use crate::choices::{ChoiceWords, OF_OPTIONS, setting_of};
use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::explanation::Explanation;
use crate::shrink::ShrinkBudget;
use crate::variations::{Dependence, Variations};

#[derive(Serialize)]
pub struct NamedDependence {
    guest: String,
    on: Choice,
    input: String,
    /// The number of inputs that show it.
    inputs: usize,
    /// Whether it fails the comparison. Otherwise it is a warning.
    fails: bool,
    pub(super) explanation: Option<Explanation>,
    #[serde(skip)]
    pub warning: String,
}

impl NamedDependence {
    /// Returns the reason for a disagreement.
    pub(super) fn objection(&self, options: &ReportOptions) -> Option<String> {
        let why = match options.tests_determinism {
            true => format!("{} is not deterministic", self.guest),
            false => sentence(&self.guest, self.on),
        };
        self.fails.then_some(why)
    }
}

fn sentence(guest: &str, on: Choice) -> String {
    format!("the result of {guest} depends on {}", ChoiceWords::of(on).noun)
}

impl ComparisonReport {
    /// Returns the explanations of the differences, and then those of the dependences.
    pub(super) fn explanations(&self) -> impl Iterator<Item = &Explanation> {
        self.differences.iter().chain(self.dependences.iter().flat_map(|it| &it.explanation))
    }

    pub fn explanations_mut(&mut self) -> impl Iterator<Item = &mut Explanation> {
        let of_dependences = self.dependences.iter_mut().flat_map(|it| &mut it.explanation);
        self.differences.iter_mut().chain(of_dependences)
    }

    /// Returns the limit that the dependences put on an agreement.
    pub(super) fn remark_on_dependences(&self) -> Option<String> {
        let is_of_options = self.dependences.iter().all(|it| OF_OPTIONS.contains(it.on));
        let same = if is_of_options { "seed and time" } else { "open choices" };
        (!self.dependences.is_empty())
            .then(|| format!("but only with the same {same}; --strict refuses that"))
    }
}

impl Comparison<'_> {
    /// Returns whether a dependence on these choices fails the comparison.
    pub(super) fn refuses_dependence(&self, on: Choices, options: &ReportOptions) -> bool {
        options.is_strict || options.tests_determinism && (on & self.pinned()).is_empty()
    }

    /// Adds the dependences to a report that has the verdict on each input. Those that fail come
    /// first.
    pub(super) fn add_dependences(
        &self,
        variations: &Variations,
        records: &[TrialRecord],
        options: &ReportOptions,
        report: &mut ComparisonReport,
    ) {
        let names = self.side_names();
        let mut groups = BTreeMap::new();
        for dependence @ Dependence { side, on, trial } in &variations.dependences {
            let fails = self.refuses_dependence((*on).into(), options);
            groups.entry((!fails, *side, *on)).or_insert((*dependence, 0)).1 += 1;
            let input = &mut report.inputs[trial.input];
            if fails && !matches!(input.verdict, Verdict::Disagree(_)) {
                input.verdict = Verdict::Disagree(sentence(&names[*side], *on));
                (input.is_dependent, input.acceptance) = (true, None);
            }
        }
        self.begin_phase("dependences examined", groups.len().min(options.explained));
        for ((is_warning, side, on), (dependence, inputs)) in groups {
            let Trial { input, variation } = dependence.trial;
            let record = &records[input];
            let input = report.inputs[input].input.clone();
            let why = sentence(&names[side], on);
            let mut warning = if OF_OPTIONS.contains(on) {
                let [usual, other] =
                    [Variation::default(), variation].map(|it| setting_of(on, it, self.hidden()));
                format!("{why}: for `{input}`, it differs between {usual} and {other}")
            } else {
                format!("{why}: for `{input}`, it changes{}", self.variation_of(dependence.trial))
            };
            if on == Choice::Seed {
                warning += "; without --seed, `run` gives each build other random bytes";
            }
            if is_warning && !report.warnings.contains(&warning) {
                report.warnings.push(warning.clone());
            }
            let mut explanation = None;
            if report.dependences.len() < options.explained {
                let mut explained = self.explain_dependence(dependence, why);
                if let Some(time) = options.shrink_budget {
                    let shrunk =
                        self.shrink_dependence(record, dependence, ShrinkBudget::of_time(time));
                    self.add_shrunk(shrunk, &mut explained, report);
                }
                explanation = Some(explained);
                self.bar.inc(1);
            }
            report.dependences.push(NamedDependence {
                guest: names[side].clone(),
                on,
                input,
                inputs,
                fails: !is_warning,
                explanation,
                warning,
            });
        }
    }
}
