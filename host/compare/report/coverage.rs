//! `Coverage`: all that a comparison has examined, and all that it has not.

use std::collections::BTreeMap;
use std::fmt;

use compute_interface::figures::counted;
use compute_sandbox::examine::{Choice, Choices};
use compute_sandbox::{Asset, OutputSource};
use serde::{Serialize, Serializer};

use crate::choices::{OF_BUILD, names_of};
use crate::comparison::{Comparison, TrialRecord};
use crate::engines::EngineSample;
use crate::guest::ComparedGuest;
use crate::numbers::Tolerance;
use crate::result::KnownFiles;
use crate::rules::Aspect;
use crate::variations::Variations;

#[derive(Serialize)]
pub struct Coverage {
    pub compared: Vec<Aspect>,
    /// The relative part.
    #[serde(serialize_with = "relative_part")]
    pub tolerance: Option<Tolerance>,
    absolute_tolerance: Option<f64>,
    pub answer_codes: Vec<i32>,
    #[serde(skip)]
    pub ignores_rejected: bool,
    #[serde(skip)]
    pub are_rejections_equal: bool,
    pub not_compared: Vec<String>,
    pub seed: u64,
    pub time: String,
    varied: Vec<VariedInputs>,
    pub not_varied: Vec<UnvariedChoices>,
    pub guests: Vec<GuestEngines>,
}

fn relative_part<S: Serializer>(tolerance: &Option<Tolerance>, to: S) -> Result<S::Ok, S::Error> {
    tolerance.map(|it| it.relative).serialize(to)
}

#[derive(Serialize)]
struct VariedInputs {
    name: Choice,
    inputs: usize,
}

#[derive(Serialize)]
pub struct UnvariedChoices {
    names: Vec<Choice>,
    /// Empty for all guests.
    guests: Vec<String>,
    why: &'static str,
}

impl fmt::Display for UnvariedChoices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&names_of(self.names.iter().copied().collect()))?;
        if !self.guests.is_empty() {
            write!(f, " of {}", self.guests.join(", "))?;
        }
        write!(f, " ({})", self.why)
    }
}

#[derive(Serialize)]
pub struct GuestEngines {
    pub guest: String,
    /// The first one has run all inputs.
    pub engines: Vec<EngineInputs>,
}

#[derive(PartialEq, Eq, Serialize)]
pub struct EngineInputs {
    pub engine: &'static str,
    pub inputs: usize,
}

impl Coverage {
    pub fn of(
        comparison: &Comparison<'_>,
        records: &[TrialRecord],
        variations: &Variations,
        samples: &[EngineSample],
    ) -> Self {
        let varied = variations.varied.iter().map(|(&name, &inputs)| VariedInputs { name, inputs });
        let mut coverage = Self {
            compared: comparison.rules.aspects.clone(),
            tolerance: comparison.rules.tolerance,
            absolute_tolerance: comparison
                .rules
                .tolerance
                .map(|it| it.absolute.unwrap_or(it.relative)),
            are_rejections_equal: comparison.rules.are_rejections_equal,
            answer_codes: comparison.rules.answer_codes.clone(),
            ignores_rejected: comparison.rules.ignores_rejected,
            not_compared: omissions(comparison, records),
            seed: comparison.hidden().seed,
            time: comparison.hidden().time(),
            varied: varied.collect(),
            not_varied: unvaried(comparison, variations),
            guests: Vec::new(),
        };
        let mut unrecorded = comparison.rules.aspects.clone();
        unrecorded.retain(|aspect| records.iter().any(|record| record.unrecorded.contains(aspect)));
        if !unrecorded.is_empty() {
            let aspects = Aspect::list(&unrecorded);
            let lacking = records.iter().filter(|record| !record.unrecorded.is_empty());
            let inputs = counted(lacking.count() as u64, "input");
            let omission = format!("{aspects}, which the expected results lack for {inputs}");
            coverage.not_compared.push(omission);
            coverage.compared.retain(|aspect| {
                records.iter().any(|it| it.sides[0].is_some() && !it.unrecorded.contains(aspect))
            });
        }
        for (side, guest) in comparison.guest_sides() {
            coverage.add_guest(guest, records.len(), samples.iter().filter(|it| it.side == side));
            for ((_, choice), lost) in variations.lost.iter().filter(|(key, _)| key.0 == side) {
                let (runs, name) = (counted(*lost, "run"), &guest.guest.name);
                let omission = format!("{runs} of {name} that varied {}", choice.name());
                coverage.not_compared.push(omission + ", and met a limit");
            }
        }
        coverage
    }

    /// Returns a line for the choices that were varied for the same number of inputs.
    pub fn varied_lines(&self) -> Vec<String> {
        let mut groups: BTreeMap<usize, Choices> = BTreeMap::new();
        for VariedInputs { name, inputs } in &self.varied {
            let group = groups.entry(*inputs).or_default();
            *group = *group | (*name).into();
        }
        let line = |(inputs, choices): (usize, Choices)| {
            format!("{} for {}", names_of(choices), counted(inputs as u64, "input"))
        };
        groups.into_iter().rev().map(line).collect()
    }

    fn add_guest<'a>(
        &mut self,
        guest: &ComparedGuest,
        inputs: usize,
        samples: impl Iterator<Item = &'a EngineSample>,
    ) {
        let name = &guest.guest.name;
        let mut engines = vec![EngineInputs { engine: guest.engine.name(), inputs }];
        let mut too_slow = Vec::new();
        for sample in samples {
            let engine = sample.engine.name();
            match (&sample.failure, sample.inputs.len()) {
                (Some(why), _) => self.not_compared.push(format!("{name} on {engine}: {why}")),
                (None, 0) => too_slow.push(engine),
                (None, inputs) => engines.push(EngineInputs { engine, inputs }),
            }
        }
        if !too_slow.is_empty() {
            let engines = too_slow.join(", ");
            self.not_compared.push(format!("{name} on {engines} (slow; add `--engines all`)"));
        }
        self.guests.push(GuestEngines { guest: name.clone(), engines });
    }
}

/// Returns the choices that a guest may have met, but that were not varied.
fn unvaried(comparison: &Comparison<'_>, variations: &Variations) -> Vec<UnvariedChoices> {
    let allowed = comparison.rules.allowed;
    let mut all: Vec<UnvariedChoices> = Vec::new();
    for (side, guest) in comparison.guest_sides() {
        let found = variations.code_choices.get(&side);
        let lacking = found.map(|found| guest.variable(OF_BUILD) - *found).unwrap_or_default();
        let stack = Choices::from(Choice::Stack);
        let unfound =
            [(lacking & stack, "found no frames"), (lacking - stack, "found no `malloc`")];
        for (choices, why) in guest.fixed_choices().into_iter().chain(unfound) {
            let names = Vec::from_iter((choices - allowed).iter());
            let guest = guest.guest.name.clone();
            match all.iter_mut().find(|it| it.why == why) {
                Some(UnvariedChoices { guests, .. }) if !names.is_empty() => guests.push(guest),
                None if !names.is_empty() => {
                    all.push(UnvariedChoices { names, guests: vec![guest], why });
                }
                _ => {}
            }
        }
    }
    for unvaried in all.iter_mut().filter(|it| it.guests.len() == comparison.guests.len()) {
        unvaried.guests.clear();
    }
    if !allowed.is_empty() {
        let names = allowed.iter().collect();
        all.push(UnvariedChoices { names, guests: Vec::new(), why: "--allow" });
    }
    all
}

/// Returns the products of the guests that were not compared.
fn omissions(comparison: &Comparison<'_>, records: &[TrialRecord]) -> Vec<String> {
    let mut omissions = vec!["logs (standard error)".to_owned()];
    let mut excluded = Aspect::ALL.to_vec();
    excluded.retain(|aspect| !comparison.rules.aspects.contains(aspect));
    if !excluded.is_empty() {
        omissions.push(format!("{} (--only)", Aspect::list(&excluded)));
    }
    if comparison.rules.ignores_rejected {
        let first = &comparison.side_names()[0];
        omissions.push(format!("inputs that {first} rejects (--ignore-rejected)"));
    }
    if comparison.rules.are_rejections_equal {
        omissions.push("the results for inputs that all reject (--equal-rejections)".to_owned());
    }
    let prints_to_log = |guest: &ComparedGuest| match guest.settings.world.output {
        OutputSource::Stdout => false,
        OutputSource::File(_) | OutputSource::Changes => true,
        OutputSource::Tree => !guest.settings.assets.iter().any(Asset::is_script),
    };
    if comparison.guests.iter().any(prints_to_log) {
        omissions.push("standard output, which --output-from sends to the log".to_owned());
    }
    if records.iter().flat_map(|it| &it.sides).flatten().any(|it| it.world.has_scratch_files) {
        omissions.push("files in /tmp".to_owned());
    }
    if records.iter().any(|record| record.known_files == KnownFiles::OutputTree) {
        omissions.push("files outside /out, which the expected results do not record".to_owned());
    }
    omissions
}
