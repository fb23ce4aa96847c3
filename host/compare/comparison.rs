//! `Comparison`: guests and inputs, and the runs of all guests on any of these.

use std::time::Duration;

use compute_rerun::{Detail, EngineJob, SliceSource, Verifier};
use compute_sandbox::digest::Digest;
use compute_sandbox::examine::{Choices, Variation};
use compute_sandbox::{EngineKind, Outcome};
use indicatif::ProgressBar;

use crate::expected::ExpectedResults;
use crate::guest::{ComparedGuest, ComparedInput, DEFAULT_SEED, HiddenInputs, run_jobs};
use crate::judgement::Judgement;
use crate::numbers::NumberPair;
use crate::result::{KnownFiles, NoResult, RunClass, SideResult, WorldUse};
use crate::rules::{Aspect, ComparisonRules};
use crate::schedule::in_chunks;

/// Bytes of code from which a guest is compiled beforehand, and not by each thread.
const PRECOMPILED_BYTES_MIN: u64 = 256 << 10;

/// Trials whose outputs one thread has in memory, to apply a tolerance.
const WITH_CONTENTS_MAX: usize = 8;

pub struct Comparison<'a> {
    pub verifier: &'a Verifier,
    /// The first side, if there is one.
    pub expected: Option<ExpectedResults>,
    /// At least one. All get the seed and the time of the first.
    pub guests: Vec<ComparedGuest>,
    /// The user's inputs, then the accepted findings, and then the findings of a search.
    pub inputs: Vec<ComparedInput>,
    pub rules: ComparisonRules,
    pub threads: usize,
    pub bar: ProgressBar,
}

/// One input, by its index, with the choices that differ from the usual ones.
#[derive(Clone, Copy)]
pub struct Trial {
    pub input: usize,
    pub variation: Variation,
}

impl Trial {
    /// Returns the trial that varies nothing.
    pub fn first(input: usize) -> Self {
        Self { input, variation: Variation::default() }
    }

    /// Returns the trial of the same round that varies these choices.
    pub const fn with(self, choices: Choices) -> Self {
        Self { variation: Variation { choices, ..self.variation }, ..self }
    }

    pub const fn is_varied(self) -> bool {
        !self.variation.choices.is_empty()
    }
}

/// The part of a result that stays in memory.
#[derive(Clone, Copy)]
pub struct ResultSummary {
    pub fingerprint: Digest,
    pub outcome: Outcome,
    pub class: RunClass,
    pub is_edited: bool,
    pub gas: Option<u64>,
    pub world: WorldUse,
}

pub struct TrialRecord {
    pub trial: Trial,
    /// `None` for a side that has no result.
    pub sides: Vec<Option<ResultSummary>>,
    pub judgement: Judgement,
    /// The aspects that the expected result does not record, and the files that it does.
    pub unrecorded: Vec<Aspect>,
    pub known_files: KnownFiles,
    /// Whether the last guest has written files that the first side does not know of.
    pub has_unknown_files: bool,
    /// With a tolerance, the numbers that differ most.
    pub worst_numbers: Option<NumberPair>,
}

impl TrialRecord {
    /// Returns the choices that any side has met.
    pub fn met(&self) -> Choices {
        self.sides.iter().flatten().flat_map(|side| side.world.met.iter()).collect()
    }

    pub fn is_same(&self, other: &Self, side: usize) -> bool {
        self.sides[side].map(|it| it.fingerprint) == other.sides[side].map(|it| it.fingerprint)
    }

    pub fn class(&self) -> RunClass {
        let classes = self.sides.iter().map(|side| side.map_or(RunClass::Stopped, |it| it.class));
        classes.max().filter(|_| !self.judgement.is_ignored).unwrap_or(RunClass::Rejected)
    }
}

impl Comparison<'_> {
    pub(crate) fn side_names(&self) -> Vec<String> {
        let expected = self.expected.iter().map(|expected| expected.name.clone());
        expected.chain(self.guests.iter().map(|guest| guest.guest.name.clone())).collect()
    }

    /// Returns each guest with the index of its side.
    pub(crate) fn guest_sides(&self) -> impl Iterator<Item = (usize, &ComparedGuest)> {
        (usize::from(self.expected.is_some())..).zip(&self.guests)
    }

    pub(crate) fn guest_of(&self, side: usize) -> Option<&ComparedGuest> {
        self.guests.get(side.checked_sub(usize::from(self.expected.is_some()))?)
    }

    /// Returns the first guest that has no result where one is needed.
    pub(crate) fn stopped_side(&self, record: &TrialRecord) -> Option<usize> {
        let mut undecided = record.judgement.undecided.iter().map(|(side, _)| *side);
        undecided.find(|side| self.guest_of(*side).is_some() && record.sides[*side].is_none())
    }

    pub fn hidden(&self) -> HiddenInputs {
        let world = &self.guests[0].settings.world;
        HiddenInputs { seed: world.seed.unwrap_or(DEFAULT_SEED), time_unix_ms: world.time_unix_ms }
    }

    pub(crate) fn job(&self, guest: &ComparedGuest, trial: Trial) -> EngineJob {
        let input = &self.inputs[trial.input];
        let job = guest.job(&input.file, input.slice.clone(), self.hidden());
        let variation = trial.with(guest.variable(trial.variation.choices)).variation;
        // Only the engines that serve runs pass a variation to the code.
        let can_vary = !variation.varies_code() || job.engine.tier().is_some();
        let engine = if can_vary { job.engine } else { EngineKind::Cranelift };
        EngineJob { engine, variation, ..job }
    }

    pub fn begin_phase(&self, name: &'static str, steps: usize) {
        self.bar.set_position(0);
        self.bar.set_message(name);
        self.bar.set_length(steps as u64);
    }

    /// Compiles the code that the large guests need for a trial.
    pub(crate) fn precompile(&self, trial: Trial) {
        self.begin_phase("guests compiled", self.guests.len());
        for guest in &self.guests {
            if guest.code_bytes() >= PRECOMPILED_BYTES_MIN {
                let mut job = EngineJob { runs: 0, ..self.job(guest, trial) };
                job.inputs.slice = SliceSource::Bytes([].into());
                self.verifier.run(&job);
            }
            self.bar.inc(1);
        }
    }

    /// Compiles the large guests, and returns the first trial of each input.
    pub(crate) fn prepare_trials(&self) -> Vec<Trial> {
        if self.inputs.len() > 1 {
            self.precompile(Trial::first(0));
        }
        (0..self.inputs.len()).map(Trial::first).collect()
    }

    /// Runs all guests on all inputs.
    pub(crate) fn run_inputs(&self) -> Vec<TrialRecord> {
        let trials = self.prepare_trials();
        self.begin_phase("inputs", trials.len());
        self.run_trials(&trials)
    }

    pub(crate) fn run_trials(&self, trials: &[Trial]) -> Vec<TrialRecord> {
        in_chunks(trials, self.threads, |chunk| {
            let (mut records, trial_time) = self.run_chunk(chunk, Detail::Digests);
            if self.rules.tolerance.is_some() {
                self.judge_contents(&mut records);
            }
            self.bar.inc(chunk.len() as u64);
            (records, trial_time)
        })
    }

    /// Also returns the usual time of one trial.
    fn run_chunk(&self, chunk: &[Trial], detail: Detail) -> (Vec<TrialRecord>, Duration) {
        let mut trial_time = Duration::ZERO;
        let mut of_guests = Vec::new();
        for guest in &self.guests {
            let job =
                |trial: &Trial| EngineJob { observes: Some(detail), ..self.job(guest, *trial) };
            let series = run_jobs(self.verifier, &chunk.iter().map(job).collect::<Vec<_>>());
            trial_time += series.run_time;
            of_guests.push(series.results.into_iter());
        }
        let mut records = Vec::new();
        for trial in chunk {
            let mut results = Vec::from_iter(self.expected_of(*trial));
            results.extend(of_guests.iter_mut().filter_map(Iterator::next));
            records.push(self.record(*trial, &results));
        }
        (records, trial_time)
    }

    /// Repeats the trials whose digests differ.
    fn judge_contents(&self, records: &mut [TrialRecord]) {
        let mut differing: Vec<_> =
            records.iter_mut().filter(|it| !it.judgement.mismatches.is_empty()).collect();
        for group in differing.chunks_mut(WITH_CONTENTS_MAX) {
            let trials: Vec<_> = group.iter().map(|record| record.trial).collect();
            for (record, judged) in
                group.iter_mut().zip(self.run_chunk(&trials, Detail::Contents).0)
            {
                **record = judged;
            }
        }
    }

    pub(crate) fn expected_of(&self, trial: Trial) -> Option<SideResult> {
        let expected = self.expected.as_ref()?;
        if trial.is_varied() {
            return Some(Err(NoResult::Failed("it is of other choices".to_owned())));
        }
        let result =
            expected.read(&self.inputs[trial.input], &self.guests[0].settings, &self.rules.aspects);
        Some(result.map_err(|error| NoResult::Failed(format!("{error:#}"))))
    }

    fn record(&self, trial: Trial, results: &[SideResult]) -> TrialRecord {
        let summary = |side: &SideResult| {
            side.as_ref().ok().map(|result| ResultSummary {
                fingerprint: result.fingerprint(&self.rules),
                outcome: result.outcome,
                class: RunClass::of(side, &self.rules),
                is_edited: result.is_edited,
                gas: result.gas,
                world: result.world,
            })
        };
        let first = results[0].as_ref();
        let is_unrecorded = |aspect: &Aspect| first.is_ok_and(|first| !first.records(*aspect));
        let others = results[1..].iter().flatten().filter(|_| self.rules.tolerance.is_some());
        let numbers = others.filter_map(|other| first.ok()?.worst_numbers(other, &self.rules));
        TrialRecord {
            trial,
            worst_numbers: NumberPair::worst(numbers),
            sides: results.iter().map(summary).collect(),
            judgement: Judgement::of(results, &self.rules),
            unrecorded: self.rules.aspects.iter().copied().filter(is_unrecorded).collect(),
            known_files: first.map_or(KnownFiles::All, |first| first.known_files),
            has_unknown_files: match (first, results.last()) {
                (Ok(first), Some(Ok(last))) => last.has_files_beyond(first.known_files),
                _ => false,
            },
        }
    }
}
