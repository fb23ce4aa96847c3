//! Runs inputs again with other choices, as reprotest does for builds.
//!
//! 1. Each round varies all choices together that the first run has met, and that have the round.
//! 2. If a result changes, each of them is varied alone.
//! 3. If none matters alone, the choices that the change does not need are left out.
//!
//! The trials of an input follow from its own runs. So it has the same findings in any set.

use std::collections::BTreeMap;

use compute_rerun::EngineJob;
use compute_sandbox::examine::{Choice, Choices, Variation};

use crate::choices::{OF_BUILD, SHARED, setting_of};
use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::guest::run_jobs;
use crate::result::SideResult;

/// Gas of one input for the seeds after the first: a few seconds.
const SEEDS_GAS: u64 = 10_000_000_000;

/// A guest whose result has changed with a choice.
#[derive(Clone, Copy)]
pub struct Dependence {
    pub side: usize,
    pub on: Choice,
    /// The first trial with another result. It varies more choices only if it needs them.
    pub trial: Trial,
}

#[derive(Default)]
pub struct Variations {
    /// The number of inputs for which each choice was varied.
    pub varied: BTreeMap<Choice, usize>,
    /// The choices that the code of each side can vary, once a run has shown them.
    pub code_choices: BTreeMap<usize, Choices>,
    /// For each side and choice, the number of runs that had no result.
    pub lost: BTreeMap<(usize, Choice), u64>,
    /// In the order of the inputs.
    pub dependences: Vec<Dependence>,
    /// The trials of one choice in which a guest has no result, or of a shared one with a mismatch.
    pub records: Vec<TrialRecord>,
}

impl Comparison<'_> {
    /// Varies the inputs of these first trials, and adds to `found`.
    pub(crate) fn vary(&self, firsts: &[&TrialRecord], found: &mut Variations) {
        let is_judged = |it: &&TrialRecord| {
            !it.judgement.is_ignored && self.guest_sides().all(|(side, _)| it.sides[side].is_some())
        };
        let firsts = firsts.iter().copied().filter(is_judged);
        let firsts: BTreeMap<_, _> = firsts.map(|it| (it.trial.input, it)).collect();
        let code_choices = self.code_choices(found);
        let together = firsts.values().flat_map(|first| self.rounds(first, code_choices));
        let together = self.run_varied("runs with other choices", together.collect());

        let mut changed: BTreeMap<usize, Vec<TrialRecord>> = BTreeMap::new();
        let mut apart = Vec::new();
        for record in together {
            let Trial { input, variation } = record.trial;
            let met = variation.choices & (firsts[&input].met() | record.met());
            if variation.round == 0 {
                self.note_varied(&record, met, found);
            }
            if self.guest_sides().all(|(side, _)| record.is_same(firsts[&input], side)) {
                continue;
            }
            if variation.choices.only().is_none() {
                // A run without a result does not tell which choices of code it has met.
                let is_lost = self.stopped_side(&record).is_some();
                let suspects = if is_lost { variation.choices } else { met };
                apart.extend(suspects.iter().map(|choice| record.trial.with(choice.into())));
            }
            changed.entry(input).or_default().push(record);
        }
        for record in self.run_varied("choices told apart", apart) {
            changed.entry(record.trial.input).or_default().push(record);
        }
        for (input, mut records) in changed {
            records.sort_by_key(|record| record.trial.variation.round);
            for (side, _) in self.guest_sides() {
                found.dependences.extend(self.dependences(firsts[&input], &records, side));
            }
            records.into_iter().for_each(|record| self.note_alone(record, found));
        }
    }

    /// Returns the choices of code that are worth a run. Only such a run tells if it meets them.
    fn code_choices(&self, found: &Variations) -> Choices {
        let of_guests = self.guest_sides().flat_map(|(side, guest)| {
            guest.variable(*found.code_choices.get(&side).unwrap_or(&Choices::OF_CODE)).iter()
        });
        of_guests.collect()
    }

    /// Returns the trials that vary the choices of an input together.
    fn rounds(&self, first: &TrialRecord, code_choices: Choices) -> Vec<Trial> {
        let mut choices = code_choices;
        let mut gas: u64 = 1;
        for (side, guest) in self.guest_sides() {
            let Some(run) = first.sides[side] else { continue };
            choices = choices | guest.variable(run.world.met);
            gas = gas.saturating_add(run.gas.unwrap_or(0));
        }
        let has_round = |choice: Choice, round: u8| {
            round < choice.rounds()
                && (choice != Choice::Seed || u64::from(round) <= SEEDS_GAS / gas)
        };
        let trial = |round| {
            let choices = (choices - self.rules.allowed).iter().filter(|it| has_round(*it, round));
            let variation = Variation { choices: choices.collect(), round, focus: None };
            Trial { variation, ..first.trial }
        };
        (0..u8::MAX).map(trial).take_while(|trial| trial.is_varied()).collect()
    }

    fn run_varied(&self, phase: &'static str, mut trials: Vec<Trial>) -> Vec<TrialRecord> {
        // A process has the plain code of a guest, or the varied one.
        trials.sort_by_key(|trial| !trial.variation.varies_code());
        let (of_code, others) =
            trials.split_at(trials.partition_point(|trial| trial.variation.varies_code()));
        if let [first, _, ..] = of_code {
            self.precompile(*first);
        }
        self.begin_phase(phase, trials.len());
        [of_code, others].into_iter().flat_map(|trials| self.run_trials(trials)).collect()
    }

    fn note_varied(&self, record: &TrialRecord, met: Choices, found: &mut Variations) {
        for choice in met.iter() {
            *found.varied.entry(choice).or_default() += 1;
        }
        for (side, guest) in self.guest_sides() {
            let varied = guest.variable(record.trial.variation.choices) & Choices::OF_CODE;
            if let Some(run) = record.sides[side].filter(|_| !varied.is_empty()) {
                found.code_choices.insert(side, run.world.code_choices);
            }
        }
    }

    /// Keeps what a trial of one choice shows besides a dependence.
    fn note_alone(&self, record: TrialRecord, found: &mut Variations) {
        let Some(choice) = record.trial.variation.choices.only() else { return };
        for (side, _) in self.guest_sides().filter(|(side, _)| record.sides[*side].is_none()) {
            *found.lost.entry((side, choice)).or_default() += 1;
        }
        let differs = SHARED.contains(choice) && !record.judgement.mismatches.is_empty();
        if differs || self.stopped_side(&record).is_some() {
            found.records.push(record);
        }
    }

    /// Returns the dependences of one guest on one input, without those that another explains.
    fn dependences(
        &self,
        first: &TrialRecord,
        records: &[TrialRecord],
        side: usize,
    ) -> Vec<Dependence> {
        let differs = |record: &TrialRecord| self.differs(first, record, side);
        let mut alone = BTreeMap::new();
        for record in records {
            if let Some(on) = record.trial.variation.choices.only()
                && !alone.contains_key(&on)
                && differs(record)
            {
                alone.insert(on, Dependence { side, on, trial: record.trial });
            }
        }
        if alone.is_empty() {
            let together = records.iter().find(|record| differs(record));
            return Vec::from_iter(together.and_then(|it| self.combination(first, it.trial, side)));
        }
        if let Some(of_build) = OF_BUILD.iter().find_map(|choice| alone.get(&choice)) {
            return vec![*of_build];
        }
        // A guest that prints the time also shows how fast it passes.
        let shows_allowed_time = || {
            let trial = first.trial.with(Choice::Time.into());
            self.rules.allowed.contains(Choice::Time) && differs(&self.run_trials(&[trial])[0])
        };
        if alone.contains_key(&Choice::Clock)
            && (alone.contains_key(&Choice::Time) || shows_allowed_time())
        {
            alone.remove(&Choice::Clock);
        }
        alone.into_values().collect()
    }

    /// Leaves out each choice that the change does not need, and blames the last of the others.
    fn combination(
        &self,
        first: &TrialRecord,
        mut trial: Trial,
        side: usize,
    ) -> Option<Dependence> {
        for choice in trial.variation.choices.iter() {
            let fewer = trial.with(trial.variation.choices - choice.into());
            if self.differs(first, &self.run_trials(&[fewer])[0], side) {
                trial = fewer;
            }
        }
        trial.variation.choices.iter().last().map(|on| Dependence { side, on, trial })
    }

    /// Returns whether a guest has a result in both trials, and the rules tell them apart.
    fn differs(&self, first: &TrialRecord, varied: &TrialRecord, side: usize) -> bool {
        let is_beyond_tolerance = || {
            let [one, other] = [first, varied].map(|it| self.rerun(side, it.trial));
            one.zip(other).is_none_or(|(one, other)| self.are_different(&one, &other))
        };
        varied.sides[side].is_some()
            && !varied.is_same(first, side)
            && (self.rules.tolerance.is_none() || is_beyond_tolerance())
    }

    /// A run that has met a limit decides nothing.
    pub(crate) fn are_different(&self, one: &SideResult, other: &SideResult) -> bool {
        let (Ok(one), Ok(other)) = (one, other) else { return false };
        !one.differences(other, &self.rules).is_empty()
    }

    /// Runs one guest, with the detail that the rules need.
    pub(crate) fn rerun(&self, side: usize, trial: Trial) -> Option<SideResult> {
        let job = self.job(self.guest_of(side)?, trial);
        let job = EngineJob { observes: Some(self.rules.detail()), ..job };
        run_jobs(self.verifier, &[job]).results.pop()
    }

    /// Returns the choices that the user has set with an option. No other value must give the same.
    pub(crate) fn pinned(&self) -> Choices {
        let seed = self.guests[0].settings.world.seed.map(|_| Choice::Seed);
        seed.into_iter().chain(self.rules.chosen_time_ms.map(|_| Choice::Time)).collect()
    }

    /// Returns whether the guests must agree in a trial of [`Variations::records`].
    pub(crate) fn must_agree(&self, trial: Trial) -> bool {
        (trial.variation.choices - (SHARED - self.pinned())).is_empty()
    }

    /// Returns the end of a sentence about a trial: ` with --seed 1`, or nothing.
    pub(crate) fn variation_of(&self, Trial { variation, .. }: Trial) -> String {
        let settings = variation.choices.iter().map(|it| setting_of(it, variation, self.hidden()));
        let settings = Vec::from_iter(settings).join(" and ");
        if settings.is_empty() { settings } else { format!(" with {settings}") }
    }
}
