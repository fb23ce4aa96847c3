//! Screening: of many inputs, keeps one short example for each symptom and each dependence.

use std::collections::HashSet;
use std::io;

use crate::comparison::{Comparison, TrialRecord};
use crate::finding_name::RecordedResults;
use crate::guest::ComparedInput;
use crate::result::RunClass;
use crate::shrink::ShrinkBudget;
use crate::symptom::{SHRUNK_BYTES_MAX, ShrunkResults};
use crate::variations::Variations;

/// Inputs for each thread between two checks for an interrupt.
const STEP_INPUTS: usize = 32;

/// A run of a script takes tenths of a second.
const SHRINK_RUNS: usize = 100;

pub struct ScreeningOptions<'a> {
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
    /// `None` if a guest's result depends on an open choice.
    pub class: Option<RunClass>,
    pub bytes: Vec<u8>,
    /// The number of inputs that it stands for.
    pub inputs: u64,
}

impl Comparison<'_> {
    /// Returns the class and the content of each of the `saved` findings that is not `accepted`,
    /// and still has a symptom with the results that its name records.
    pub fn open_findings(
        &mut self,
        saved: &[&ComparedInput],
        accepted: &[Vec<u8>],
    ) -> io::Result<Vec<(RunClass, Vec<u8>)>> {
        let mut named = Vec::new();
        let mut inputs = Vec::new();
        for &file in saved {
            let content = file.read(SHRUNK_BYTES_MAX)?;
            if let RecordedResults::Marks(marks) = RecordedResults::of(file, &content)
                && !accepted.contains(&content)
            {
                named.push((marks, content));
                inputs.push(file.clone());
            }
        }
        let seeds = std::mem::replace(&mut self.inputs, inputs);
        let records = if named.is_empty() { Vec::new() } else { self.run_inputs() };
        let open = records.iter().zip(named).filter_map(|(record, (marks, content))| {
            let is_open = record.marks() == marks && !self.symptoms(record).is_empty();
            is_open.then(|| (record.class(), content))
        });
        let open = open.collect();
        self.inputs = seeds;
        Ok(open)
    }

    /// Runs the inputs that a search has kept, also with other choices. Without a script,
    /// the search has judged their first trials itself.
    pub fn screen(&self, options: &ScreeningOptions<'_>) -> anyhow::Result<Screening> {
        let has_script = self.guests.iter().any(|guest| guest.is_script);
        let mut firsts = Vec::new();
        let mut variations = Variations::default();
        let trials = self.prepare_trials();
        let steps = trials.chunks(STEP_INPUTS * self.threads);
        for trials in steps.take_while(|_| !(options.is_interrupted)()) {
            self.begin_phase("kept inputs", trials.len());
            let records = self.run_trials(trials);
            self.vary(&Vec::from_iter(&records), &mut variations);
            firsts.extend(records);
        }
        let Variations { records: varied, dependences, .. } = variations;

        let is_new = |it: &&TrialRecord| {
            let is_faulty = self.must_agree(it.trial) && !it.judgement.mismatches.is_empty();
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
        let budget = ShrinkBudget::of_runs(SHRINK_RUNS);
        let mut examples = Vec::new();
        for (symptom, record, inputs) in grouped(symptoms) {
            let shrunk = self.shrink(record, &symptom, budget);
            let bytes = self.example(record, shrunk, options.accepted)?;
            let index = record.trial.input;
            let class = Some(record.class());
            examples.push(ScreenedInput { index, class, bytes, inputs });
        }
        let keyed = dependences.iter().map(|it| ((it.side, it.on), &firsts[it.trial.input]));
        for (key, record, inputs) in grouped(keyed.collect()) {
            let index = record.trial.input;
            let Some(first) = dependences.iter().find(|it| (it.side, it.on) == key) else {
                continue;
            };
            let shrunk = self.shrink_dependence(record, *first, budget);
            let bytes = self.example(record, shrunk, options.accepted)?;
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
        shrunk: anyhow::Result<ShrunkResults>,
        accepted: &[Vec<u8>],
    ) -> std::io::Result<Vec<u8>> {
        match shrunk {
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
