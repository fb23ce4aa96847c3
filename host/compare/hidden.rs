//! Variation of the hidden inputs, as reprotest does for builds: a sample runs again with other
//! seeds, and with other times.

use std::collections::BTreeSet;

use compute_proof::shown::YEAR_10000_MS;
use serde::Serialize;

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::guest::HiddenInputs;
use crate::result::WorldUse;
use crate::schedule::spread;

/// A small sample gets more values, because a result may change with only half of them.
const TRIALS_WANTED: usize = 16;
const VALUES_MAX: u64 = 8;

/// Gas for the values after the first: a few seconds.
const GAS_BUDGET: u64 = 10_000_000_000;

/// Each field of a date changes with this step. From the default time, the values are in the years
/// 2029 to 2037, before a 32-bit `time_t` overflows.
const TIME_STEP_MS: u64 = ((398 * 24 + 6) * 3_600 + 23 * 60 + 17) * 1_000 + 123;
const TIME_STEPS_MIN: u64 = 26;

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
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
    /// `records` has the first trial of each input. Each guest adds up to `sample` inputs.
    pub(crate) fn vary(&self, records: &[TrialRecord], sample: usize) -> Variations {
        let mut variations = Variations::default();
        let mut trials = Vec::new();
        for hidden_input in HiddenInput::ALL {
            let inputs = self.readers(hidden_input, records, sample);
            if inputs.is_empty() {
                continue;
            }
            let results = inputs.iter().flat_map(|input| &records[*input].sides).flatten();
            let gas = results.filter_map(|result| result.gas).fold(1, u64::saturating_add);
            let wanted = TRIALS_WANTED.div_ceil(inputs.len()) as u64;
            for step in 1..=wanted.min(1 + GAS_BUDGET / gas).min(VALUES_MAX) {
                let hidden = hidden_input.varied(self.hidden(), step);
                trials.extend(inputs.iter().map(|input| Trial { input: *input, hidden }));
            }
            variations.sampled.push((hidden_input, inputs.len()));
        }
        self.begin_phase("runs with another seed or time", trials.len());
        variations.records = self.run_trials(&trials);
        for TrialRecord { trial, sides, .. } in &variations.records {
            let has_same_seed = trial.hidden.seed == self.hidden().seed;
            let on = if has_same_seed { HiddenInput::Time } else { HiddenInput::Seed };
            for (side, _) in self.guest_sides() {
                if let (Some(first), Some(now)) = (records[trial.input].sides[side], sides[side])
                    && first.fingerprint != now.fingerprint
                    && !variations.dependences.iter().any(|it| it.side == side && it.on == on)
                {
                    variations.dependences.push(Dependence { side, on, trial: *trial });
                }
            }
        }
        variations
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
    fn readers(&self, of: HiddenInput, records: &[TrialRecord], sample: usize) -> BTreeSet<usize> {
        let mut inputs = BTreeSet::new();
        for (side, _) in self.guest_sides() {
            let mut runs = Vec::new();
            for record in records.iter().filter(|it| self.stopped_side(it).is_none()) {
                if let Some(run) = record.sides[side]
                    && run.world.has_world
                {
                    let amount = of.amount_read(run.world);
                    runs.push((amount, run.class.is_success(), run.gas, record.trial.input));
                }
            }
            if of == HiddenInput::Time {
                // A file's time shows the time to a guest that reads no clock.
                inputs.extend(runs.iter().max().map(|(.., input)| input));
            }
            runs.retain(|(amount, ..)| *amount > 0);
            inputs.extend(spread(runs, sample).into_iter().map(|(.., input)| input));
        }
        inputs
    }
}
