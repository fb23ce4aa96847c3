//! `SearchCampaign`: the sequence of tasks. Each is made when a fixed number of earlier ones is
//! merged, so the sequence depends neither on the workers nor on time.

use std::collections::VecDeque;

use anyhow::Context as _;
use compute_compare::ComparedInput;
use fastrand::Rng;

use crate::corpus::{START_GAS, SearchCorpus};
use crate::features::InputStatus;
use crate::messages::{INPUT_BYTES_MAX, MutationBatch, SearchTask, SearchWork};
use crate::pool::{SearchPool, TASKS_MAX};
use crate::report::SearchReport;

/// A mutation may need this multiple of the gas of the costliest seed.
const GAS_FACTOR: u64 = 200;
const GAS_MIN: u64 = 30_000_000;

/// The inputs of one task. A costly parent gets fewer.
const BATCH_GAS: u64 = 32_000_000;
const BATCH_MIN: u64 = 8;
const BATCH_MAX: u64 = 64;

/// A young corpus changes fast, so few tasks run ahead of it: one for so many inputs so far.
const INPUTS_PER_TASK_AHEAD: u64 = 1_000;
const AHEAD_MIN: usize = 4;

const DONORS: usize = 32;
const DONOR_BYTES_MAX: usize = 16 << 10;

/// One task in so many mutates a seed, because a wrong value needs no new code.
const SEED_SHARE: u8 = 8;

/// One part in so many of the gas goes to costly parents, which would hardly get a turn.
const COSTLY_SHARE: u64 = 12;
const COSTLY_SAMPLE: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SeedOrigin {
    User,
    /// An earlier search has made it.
    Search,
}

/// Seeds by their results.
#[derive(Default)]
pub struct SeedResults<'a> {
    /// The indices of those with a difference or a trap, and of the reviewed ones among them.
    pub failed: Vec<usize>,
    pub reviewed: Vec<usize>,
    pub stopped: Vec<&'a ComparedInput>,
    pub unread: Vec<&'a ComparedInput>,
}

pub struct SearchCampaign<'a> {
    pub corpus: SearchCorpus<'a>,
    pub report: SearchReport,
    /// The most gas that each guest has used for a user's seed, and the most bytes of one.
    seed_gas: Vec<u64>,
    pub seed_bytes: usize,
    /// The gas of the merged mutations.
    pub gas: u64,
    rng: Rng,
    /// Recent parents, whose parts go into the mutations of others.
    donors: Vec<Vec<u8>>,
    /// The number of the last input of each task that runs.
    running: VecDeque<u64>,
    /// Estimated gas that is due to costly parents.
    costly_credit: i128,
}

impl<'a> SearchCampaign<'a> {
    pub fn new(corpus: SearchCorpus<'a>, guests: usize, seed: u64) -> Self {
        Self {
            corpus,
            report: SearchReport::with_seed(seed),
            seed_gas: vec![0; guests],
            seed_bytes: 0,
            gas: 0,
            rng: Rng::with_seed(seed),
            donors: Vec::new(),
            running: VecDeque::new(),
            costly_credit: 0,
        }
    }

    pub fn task(&self, work: SearchWork) -> SearchTask {
        let limits = self.seed_gas.iter().map(|gas| gas.saturating_mul(GAS_FACTOR).max(GAS_MIN));
        SearchTask { usual: self.corpus.usual.clone(), gas_max: Some(limits.collect()), work }
    }

    /// Runs inputs as they are. The user's have the limits of the job, and set those of all others.
    pub fn add_seeds<'b>(
        &mut self,
        pool: &mut SearchPool,
        seeds: &'b [ComparedInput],
        origin: SeedOrigin,
        is_ended: &dyn Fn() -> bool,
    ) -> anyhow::Result<SeedResults<'b>> {
        let are_users = origin == SeedOrigin::User;
        let mut results = SeedResults::default();
        let context = |seed: &ComparedInput| {
            format!("cannot record the coverage of `{}`", seed.file.source.display())
        };
        let mut unsent = seeds.iter();
        for (index, oldest) in seeds.iter().enumerate() {
            for seed in unsent.by_ref().take(AHEAD_MIN.saturating_sub(pool.waiting())) {
                let bytes = seed.read(INPUT_BYTES_MAX).with_context(|| context(seed))?;
                // The limit on gas is not meant for longer inputs than this search makes.
                let is_unlimited = are_users || bytes.len() > self.report.bytes_max;
                let mut task = self.task(SearchWork::Run(bytes));
                task.gas_max.take_if(|_| is_unlimited);
                pool.submit(task);
            }
            let Some(reply) = pool.next(is_ended).with_context(|| context(oldest))? else { break };
            results.unread.extend((reply.tally.unread > 0).then_some(oldest));
            for proposal in reply.proposals {
                match proposal.status {
                    InputStatus::Suspect if reply.tally.stopped > 0 => results.stopped.push(oldest),
                    InputStatus::Suspect => {
                        results.failed.push(index);
                        results.reviewed.extend(proposal.is_reviewed.then_some(index));
                    }
                    _ => {}
                }
                if are_users {
                    self.seed_bytes = self.seed_bytes.max(proposal.input.bytes.len());
                    for (most, gas) in self.seed_gas.iter_mut().zip(&proposal.gas) {
                        *most = gas.unwrap_or(0).max(*most);
                    }
                }
                self.corpus.merge(proposal, are_users)?;
            }
        }
        Ok(results)
    }

    /// Merges the next task of a search of so many `inputs`. Returns `false` at its end.
    pub fn step(
        &mut self,
        pool: &mut SearchPool,
        inputs: u64,
        is_ended: &dyn Fn() -> bool,
    ) -> anyhow::Result<bool> {
        let ahead = (self.report.inputs / INPUTS_PER_TASK_AHEAD) as usize;
        while self.running.len() < ahead.clamp(AHEAD_MIN, TASKS_MAX) {
            let last = self.running.back().copied().unwrap_or(self.report.inputs);
            if last == inputs {
                break;
            }
            let batch = self.next_batch(last, inputs - last);
            self.running.push_back(batch.numbers.end - 1);
            pool.submit(self.task(SearchWork::Mutate(batch)));
        }
        let Some((reply, last)) = pool.next(is_ended)?.zip(self.running.pop_front()) else {
            return Ok(false);
        };
        self.report.inputs = last;
        self.report.tally.add(reply.tally);
        self.gas = self.gas.saturating_add(reply.gas);
        reply.proposals.into_iter().try_for_each(|proposal| self.corpus.merge(proposal, false))?;
        reply.causes.iter().for_each(|(cause, count)| self.corpus.count_mutations(cause, *count));
        Ok(true)
    }

    fn next_batch(&mut self, last: u64, count_max: u64) -> MutationBatch {
        let sample = self.corpus.sample(&mut self.rng, COSTLY_SAMPLE);
        let is_costly = self.costly_credit > 0;
        let kept = match is_costly {
            true => sample.into_iter().max_by_key(|it| it.gas).filter(|_| self.rng.u8(..4) > 0),
            false => self.corpus.next_parent(self.rng.u8(..SEED_SHARE) == 0),
        };
        let is_fresh = !is_costly && kept.is_some_and(|it| it.own_turns == 1);
        let kept = kept.map(|it| (it.gas.unwrap_or(GAS_MIN), it.input.bytes.clone()));
        let (gas, parent) = kept.unwrap_or_else(|| self.corpus.costliest.clone());
        let gas = gas.saturating_add(START_GAS);
        let count = (BATCH_GAS / gas).clamp(BATCH_MIN, BATCH_MAX).min(count_max);
        let cost = i128::from(gas) * i128::from(count);
        self.costly_credit += cost / i128::from(COSTLY_SHARE) - if is_costly { cost } else { 0 };
        let donors = self.donors.clone();
        if !is_costly {
            if self.donors.len() == DONORS {
                self.donors.swap_remove(self.rng.usize(..DONORS));
            }
            self.donors.push(parent[..parent.len().min(DONOR_BYTES_MAX)].to_vec());
        }
        let numbers = last + 1..last + 1 + count;
        MutationBatch {
            parent,
            is_fresh,
            donors,
            seed: self.rng.u64(..),
            numbers,
            bytes_max: self.report.bytes_max,
        }
    }
}
