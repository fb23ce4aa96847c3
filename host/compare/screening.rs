//! Screening: of many inputs, keeps one short example for each symptom.

use std::collections::HashSet;

use crate::comparison::{Comparison, Trial};
use crate::result::RunClass;
use crate::shrink::ShrinkBudget;

/// Inputs for each thread between two checks for an interrupt.
const STEP_INPUTS: usize = 32;

/// A run of a script takes tenths of a second.
const SHRINK_RUNS: usize = 100;

#[derive(Default)]
pub struct Screening {
    /// The number of inputs that were compared.
    pub inputs: usize,
    pub examples: Vec<ScreenedInput>,
}

pub struct ScreenedInput {
    /// The input from which it was shrunk.
    pub index: usize,
    pub class: RunClass,
    pub bytes: Vec<u8>,
}

impl Comparison<'_> {
    pub fn screen(&self, is_interrupted: impl Fn() -> bool) -> anyhow::Result<Screening> {
        let hidden = self.hidden();
        let trials: Vec<_> = (0..self.inputs.len()).map(|input| Trial { input, hidden }).collect();
        let mut screening = Screening::default();
        let mut seen = HashSet::new();
        self.begin_phase("kept inputs", trials.len());
        for step in trials.chunks(STEP_INPUTS * self.threads).take_while(|_| !is_interrupted()) {
            for record in self.run_trials(step) {
                screening.inputs += usize::from(!record.judgement.is_ignored);
                let index = record.trial.input;
                for symptom in
                    self.symptoms(&record).into_iter().filter(|it| seen.insert(it.clone()))
                {
                    let bytes =
                        match self.shrink(&record, &symptom, ShrinkBudget::of_runs(SHRINK_RUNS)) {
                            Ok((shrunk, _)) => shrunk.bytes,
                            Err(_) => self.inputs[index].read(u64::MAX)?,
                        };
                    screening.examples.push(ScreenedInput { index, class: record.class(), bytes });
                }
            }
        }
        Ok(screening)
    }
}
