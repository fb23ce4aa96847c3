//! Screening: of many inputs, keeps one short example for each symptom and each dependence.

use std::collections::HashSet;

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::hidden::VARIED_INPUTS;
use crate::result::RunClass;
use crate::shrink::ShrinkBudget;
use crate::symptom::{SHRUNK_BYTES_MAX, Symptom};

/// Inputs for each thread between two checks for an interrupt.
const STEP_INPUTS: usize = 32;

/// A run of a script takes tenths of a second.
const SHRINK_RUNS: usize = 100;

pub struct ScreeningOptions<'a> {
    /// As in [`ReportOptions`](crate::ReportOptions).
    pub sample: Option<usize>,
    /// None of these may become an example, because it would excuse all that it stands for.
    pub accepted: &'a [Vec<u8>],
    pub is_interrupted: &'a dyn Fn() -> bool,
}

#[derive(Default)]
pub struct Screening {
    /// The number of inputs that were compared.
    pub inputs: usize,
    pub examples: Vec<ScreenedInput>,
}

pub struct ScreenedInput {
    /// The input from which it was shrunk.
    pub index: usize,
    /// `None` if a guest's result depends on the seed or the time.
    pub class: Option<RunClass>,
    pub bytes: Vec<u8>,
    /// The number of inputs that it stands for.
    pub inputs: u64,
}

impl Comparison<'_> {
    /// Runs the inputs that a search has kept, also with other seeds and times. Without a script,
    /// the search has judged their first trials itself.
    pub fn screen(&self, options: &ScreeningOptions<'_>) -> anyhow::Result<Screening> {
        let has_script = self.guests.iter().any(|guest| guest.is_script);
        let run = |phase, trials: Vec<Trial>| -> Vec<_> {
            self.begin_phase(phase, trials.len());
            let steps = trials.chunks(STEP_INPUTS * self.threads);
            steps
                .take_while(|_| !(options.is_interrupted)())
                .flat_map(|it| self.run_trials(it))
                .collect()
        };
        let firsts = run("kept inputs", self.prepare_trials());
        let sample = options.sample.unwrap_or(VARIED_INPUTS);
        let trials = self.screening_trials(&firsts, sample);
        let varied = run("kept inputs with another seed or time", trials);

        let is_new = |it: &&TrialRecord| {
            let is_faulty = self.allows(it.trial.hidden) && !it.judgement.mismatches.is_empty();
            firsts[it.trial.input].judgement.agrees()
                && (is_faulty || self.stopped_side(it).is_some())
        };
        let mut symptoms = Vec::new();
        for record in firsts.iter().filter(|_| has_script).chain(varied.iter().filter(is_new)) {
            let is_accepted =
                || self.bytes_of(record).is_ok_and(|it| options.accepted.contains(&it));
            symptoms.extend(
                self.symptoms(record).into_iter().filter(|_| !is_accepted()).map(|it| (it, record)),
            );
        }
        let mut examples = Vec::new();
        for (symptom, record, inputs) in grouped(symptoms) {
            let bytes = self.example(record, &symptom, options.accepted)?;
            let index = record.trial.input;
            let class = Some(record.class());
            examples.push(ScreenedInput { index, class, bytes, inputs });
        }
        let dependences = varied.iter().flat_map(|record| {
            let all = self.dependences(&firsts[record.trial.input], record).into_iter();
            all.map(move |it| ((it.side, it.on), record))
        });
        for (_, record, inputs) in grouped(dependences.collect()) {
            let index = record.trial.input;
            let bytes = self.bytes_of(record)?;
            examples.push(ScreenedInput { index, class: None, bytes, inputs });
        }
        let inputs = firsts.iter().filter(|record| !record.judgement.is_ignored).count();
        Ok(Screening { inputs, examples })
    }

    fn bytes_of(&self, record: &TrialRecord) -> std::io::Result<Vec<u8>> {
        self.inputs[record.trial.input].read(SHRUNK_BYTES_MAX)
    }

    fn example(
        &self,
        record: &TrialRecord,
        symptom: &Symptom,
        accepted: &[Vec<u8>],
    ) -> std::io::Result<Vec<u8>> {
        match self.shrink(record, symptom, ShrinkBudget::of_runs(SHRINK_RUNS)) {
            Ok((shrunk, _)) if !accepted.contains(&shrunk.bytes) => Ok(shrunk.bytes),
            _ => self.bytes_of(record),
        }
    }
}

/// Returns each key with its first record, and with the number of inputs that have it.
fn grouped<K: PartialEq>(all: Vec<(K, &TrialRecord)>) -> Vec<(K, &TrialRecord, u64)> {
    let mut groups: Vec<(K, &TrialRecord, HashSet<usize>)> = Vec::new();
    for (key, record) in all {
        match groups.iter_mut().find(|(known, ..)| *known == key) {
            Some((.., inputs)) => _ = inputs.insert(record.trial.input),
            None => groups.push((key, record, [record.trial.input].into())),
        }
    }
    groups.into_iter().map(|(key, first, inputs)| (key, first, inputs.len() as u64)).collect()
}
