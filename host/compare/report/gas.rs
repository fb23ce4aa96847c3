//! The gas of each side, on the inputs on which all have succeeded. A failed run forfeits gas, so
//! it says nothing about cost.

use compute_layout::Verdict;
use serde::Serialize;

use crate::comparison::{ResultSummary, TrialRecord};

#[derive(Serialize)]
pub struct GasTotals {
    /// The number of inputs in each total.
    pub inputs: u64,
    /// Expected results without proofs are not among these.
    pub guests: Vec<GasTotal>,
}

#[derive(Serialize)]
pub struct GasTotal {
    pub guest: String,
    pub gas: u64,
    /// Relative to the first guest.
    pub increase_percent: f64,
}

impl GasTotals {
    pub fn of(names: &[String], records: &[TrialRecord]) -> Self {
        let is_done =
            |side: &Option<ResultSummary>| side.is_some_and(|side| side.class.is_success());
        let mut done: Vec<_> = records.iter().filter(|it| it.sides.iter().all(is_done)).collect();
        // Some expected results may lack a proof.
        let has_gas = |record: &&TrialRecord| record.sides[0].is_some_and(|it| it.gas.is_some());
        if done.iter().any(has_gas) {
            done.retain(has_gas);
        }
        let mut guests: Vec<GasTotal> = Vec::new();
        for (side, name) in names.iter().enumerate() {
            let add = |sum: u64, record: &&TrialRecord| sum.checked_add(record.sides[side]?.gas?);
            if let Some(gas @ 1..) = done.iter().try_fold(0, add) {
                let first = guests.first().map_or(gas, |first| first.gas) as f64;
                let increase_percent = (gas as f64 - first) * 100.0 / first;
                guests.push(GasTotal { guest: name.clone(), gas, increase_percent });
            }
        }
        Self { inputs: done.len() as u64, guests }
    }

    pub fn check(&self, increase_percent_max: f64) -> Verdict {
        let [first, _, ..] = &self.guests[..] else {
            let why = "--gas-increase-max needs two guests that succeed on an input, or expected \
                       results with their proofs";
            return Verdict::Unverifiable(why.to_owned());
        };
        match self.guests.iter().find(|total| total.increase_percent > increase_percent_max) {
            Some(GasTotal { guest, increase_percent, .. }) => Verdict::Disagree(format!(
                "{guest} needs {increase_percent:.2}% more gas than {}; --gas-increase-max allows \
                 {increase_percent_max}%",
                first.guest
            )),
            None => Verdict::Agree,
        }
    }
}
