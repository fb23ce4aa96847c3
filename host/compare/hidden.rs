//! Variation of the hidden inputs, as reprotest does for builds: a sample runs again with other
//! seeds, and with other times.

use std::collections::BTreeSet;

use compute_proof::shown::YEAR_10000_MS;
use serde::Serialize;

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::guest::HiddenInputs;
use crate::result::WorldUse;
use crate::schedule::spread;

/// Default number of inputs that run again, for each guest.
pub const VARIED_INPUTS: usize = 8;

/// A small sample gets more values, because a result may change with only half of them.
const TRIALS_WANTED: usize = 16;
const VALUES_MAX: u64 = 8;

/// Gas for the values after the first: a few seconds.
const GAS_BUDGET: u64 = 10_000_000_000;

/// Each field of a date changes with this step. From the default time, the values are in the years
/// 2029 to 2037, before a 32-bit `time_t` overflows.
const TIME_STEP_MS: u64 = ((398 * 24 + 6) * 3_600 + 23 * 60 + 17) * 1_000 + 123;
const TIME_STEPS_MIN: u64 = 26;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum HiddenInput {
    Seed,
    Time,
}

impl HiddenInput {
    pub const ALL: [Self; 2] = [Self::Seed, Self::Time];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Seed => "seed",
            Self::Time => "time",
        }
    }

    /// Returns the option of `run` that sets this input.
    pub fn option(self, values: HiddenInputs) -> String {
        match self {
            Self::Seed => format!("--seed {}", values.seed),
            Self::Time => format!("--time {}", values.time()),
        }
    }

    const fn amount_read(self, world: WorldUse) -> u64 {
        match self {
            Self::Seed => world.random_bytes,
            Self::Time => world.elapsed_ns,
        }
    }

    const fn varied(self, mut values: HiddenInputs, step: u64) -> HiddenInputs {
        match self {
            Self::Seed => values.seed = values.seed.wrapping_add(step),
            Self::Time => {
                let later_ms = values.time_unix_ms + (TIME_STEPS_MIN + step) * TIME_STEP_MS;
                values.time_unix_ms = later_ms % YEAR_10000_MS;
            }
        }
        values
    }
}

/// A guest whose result has changed with a hidden input.
pub struct Dependence {
    pub side: usize,
    pub on: HiddenInput,
    /// The first trial with another result.
    pub trial: Trial,
}

#[derive(Default)]
pub struct Variations {
    /// The number of inputs that ran again, for each hidden input that a guest can have read.
    pub sampled: Vec<(HiddenInput, usize)>,
    pub dependences: Vec<Dependence>,
    pub records: Vec<TrialRecord>,
}

impl Comparison<'_> {
    /// Varies up to `sample` inputs of `sampled` for each guest, and all of `findings`, which may
    /// need any of the values. Both have first trials.
    pub(crate) fn vary(
        &self,
        sampled: &[TrialRecord],
        findings: &[TrialRecord],
        sample: usize,
    ) -> Variations {
        let mut variations = Variations::default();
        let mut trials = Vec::new();
        for hidden_input in HiddenInput::ALL {
            let mut inputs = self.readers(hidden_input, sampled, sample);
            trials.extend(self.varied_trials(hidden_input, &inputs, inputs.len()));
            for finding in findings.chunks(1) {
                let reader = self.readers(hidden_input, finding, 1);
                trials.extend(self.varied_trials(hidden_input, &reader, 1));
                inputs.extend(reader);
            }
            variations.sampled.extend((!inputs.is_empty()).then_some((hidden_input, inputs.len())));
        }
        self.begin_phase("runs with another seed or time", trials.len());
        variations.records = self.run_trials(&trials);
        let firsts: Vec<_> = sampled.iter().chain(findings).collect();
        for varied in &variations.records {
            for new in self.dependences(firsts[varied.trial.input], varied) {
                if !variations.dependences.iter().any(|it| (it.side, it.on) == (new.side, new.on)) {
                    variations.dependences.push(new);
                }
            }
        }
        variations
    }

    /// Returns the trials that [`Self::vary`] has for any `sample` of these first trials.
    pub(crate) fn screening_trials(&self, firsts: &[TrialRecord], sample: usize) -> Vec<Trial> {
        let of = |hidden_input| {
            let sampled = self.readers(hidden_input, firsts, sample).len();
            let readers = self.readers(hidden_input, firsts, usize::MAX);
            // A sample of fewer inputs would get more values.
            let sample = sampled.min(readers.len().div_ceil(TRIALS_WANTED));
            readers.into_iter().flat_map(move |it| self.varied_trials(hidden_input, &[it], sample))
        };
        HiddenInput::ALL.into_iter().flat_map(of).collect()
    }

    /// Returns all other seeds and times that an input may run with, in pairs and in their order.
    pub fn other_hidden(&self) -> impl Iterator<Item = HiddenInputs> {
        let both = |step| HiddenInput::ALL.iter().fold(self.hidden(), |it, of| of.varied(it, step));
        (1..=VALUES_MAX).map(both)
    }

    /// Returns trials with other values for some of the inputs of a sample of `sample` inputs.
    fn varied_trials(&self, of: HiddenInput, firsts: &[&TrialRecord], sample: usize) -> Vec<Trial> {
        let results = firsts.iter().flat_map(|first| &first.sides).flatten();
        let gas = results.filter_map(|result| result.gas).fold(1, u64::saturating_add);
        let wanted = TRIALS_WANTED.div_ceil(sample.max(1)) as u64;
        let mut trials = Vec::new();
        for step in 1..=wanted.min(1 + GAS_BUDGET / gas).min(VALUES_MAX) {
            let hidden = of.varied(self.hidden(), step);
            trials.extend(firsts.iter().map(|first| Trial { hidden, ..first.trial }));
        }
        trials
    }

    /// Returns the guests whose results differ between two trials of one input.
    pub(crate) fn dependences(&self, first: &TrialRecord, varied: &TrialRecord) -> Vec<Dependence> {
        let trial = varied.trial;
        let has_same_seed = trial.hidden.seed == self.hidden().seed;
        let on = if has_same_seed { HiddenInput::Time } else { HiddenInput::Seed };
        let differs = |side: &usize| {
            let results = first.sides[*side].zip(varied.sides[*side]);
            results.is_some_and(|(first, now)| first.fingerprint != now.fingerprint)
        };
        let sides = self.guest_sides().map(|(side, _)| side).filter(differs);
        sides.map(|side| Dependence { side, on, trial }).collect()
    }

    /// Returns the end of a sentence about a trial: ` with --seed 1`, or nothing.
    pub(crate) fn variation_of(&self, trial: Trial) -> String {
        let is_varied =
            |input: &&HiddenInput| input.option(trial.hidden) != input.option(self.hidden());
        let varied = HiddenInput::ALL.iter().filter(is_varied);
        varied.map(|input| format!(" with {}", input.option(trial.hidden))).collect()
    }

    /// Returns whether the guests must agree with these values: the user has chosen no others.
    pub(crate) fn allows(&self, hidden: HiddenInputs) -> bool {
        let world = &self.guests[0].settings.world;
        world.seed.is_none_or(|seed| seed == hidden.seed)
            && self.rules.chosen_time_ms.is_none_or(|time| time == hidden.time_unix_ms)
    }

    /// Returns a sample of the inputs on which a guest has read a hidden input. It includes the one
    /// on which the guest has read the most.
    fn readers<'a>(
        &self,
        of: HiddenInput,
        records: &'a [TrialRecord],
        sample: usize,
    ) -> Vec<&'a TrialRecord> {
        let mut indices = BTreeSet::new();
        for (side, _) in self.guest_sides() {
            let mut runs = Vec::new();
            for (index, record) in records.iter().enumerate() {
                if let Some(run) = record.sides[side]
                    && run.world.has_world
                    && self.stopped_side(record).is_none()
                {
                    runs.push((of.amount_read(run.world), run.class.is_success(), run.gas, index));
                }
            }
            if of == HiddenInput::Time {
                // A file's time shows the time to a guest that reads no clock.
                indices.extend(runs.iter().max().map(|(.., index)| index));
            }
            runs.retain(|(amount, ..)| *amount > 0);
            indices.extend(spread(runs, sample).into_iter().map(|(.., index)| index));
        }
        indices.into_iter().map(|index| &records[index]).collect()
    }
}
