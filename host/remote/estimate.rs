//! Estimates: of a whole command from a sample, and of the next job from those before it.

use std::collections::{BTreeMap, HashMap};

use compute_base::digest::Digest;
use compute_market::{Money, PriceList};
use compute_proof::{Claim, Job};

/// Limit on the input sizes that are remembered for one module and its arguments.
const SIZES_MAX: usize = 1_024;

/// Some results of a command, computed on the buyer's machine, and the work that they stand for.
#[derive(Default)]
pub struct WorkSample {
    pub claims: Vec<Claim>,
    /// The number of the command's files.
    pub files: u64,
    pub parts: Vec<EstimatedWork>,
}

/// Runs in the lane of `job`, with the sums of their gas and their bytes.
pub struct EstimatedWork {
    pub job: Job,
    pub runs: u64,
    pub gas: u64,
    pub bytes: u64,
}

impl WorkSample {
    /// Returns the sample of a batch with `bytes` in all. Gas and output are taken to grow with the
    /// input.
    pub fn of_files(claims: Vec<Claim>, files: u64, bytes: u64) -> Self {
        let sum = |of: fn(&Claim) -> u64| claims.iter().map(|it| of(it) as f64).sum::<f64>();
        let scale = match sum(|claim| claim.job().input.bytes) {
            0.0 => files as f64 / claims.len() as f64,
            sampled => bytes as f64 / sampled,
        };
        let part = claims.first().map(|first| EstimatedWork {
            job: first.job().clone(),
            runs: files,
            gas: (scale * sum(Claim::gas)).round() as u64,
            bytes: bytes.saturating_add((scale * sum(|it| it.output().bytes)).round() as u64),
        });
        Self { claims, files, parts: part.into_iter().collect() }
    }

    pub(crate) fn cost(&self, prices: &PriceList) -> Money {
        let cost = |EstimatedWork { job, runs, gas, bytes }: &EstimatedWork| {
            prices.lane_of(job).1.of_runs(*runs, *gas, *bytes)
        };
        self.parts.iter().map(cost).sum()
    }
}

/// The least gas that inputs of each size have used, by module and arguments.
#[derive(Default)]
pub struct KnownGas(HashMap<(Digest, Digest), BTreeMap<u64, u64>>);

impl KnownGas {
    pub fn add(&mut self, claim: &Claim) {
        let job = claim.job();
        let sizes = self.0.entry((job.module, job.args)).or_default();
        if sizes.len() < SIZES_MAX {
            let gas = sizes.entry(job.input.bytes).or_insert(u64::MAX);
            *gas = claim.gas().min(*gas);
        }
    }

    /// Returns the gas of the next smaller input, or else the share of a larger one. A job that is
    /// refused cannot correct its estimate, so this errs on the low side.
    pub fn of(&self, job: &Job) -> u64 {
        let Some(sizes) = self.0.get(&(job.module, job.args)) else { return 0 };
        let bytes = job.input.bytes;
        match (sizes.range(..=bytes).next_back(), sizes.first_key_value()) {
            (Some((_, gas)), _) => *gas,
            (None, Some((larger, gas))) => (*gas as f64 * bytes as f64 / *larger as f64) as u64,
            (None, None) => 0,
        }
    }
}
