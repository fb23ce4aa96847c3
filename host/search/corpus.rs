//! `SearchCorpus`: the best input for each feature and cause, and the choice of the next parent.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anyhow::ensure;
use fastrand::Rng;

use crate::cause::{FINDINGS_MAX, FindingCause, FindingKind, SuspectRank, UsualPaths};
use crate::code_map::{BlockSet, CodeMap};
use crate::features::{CoverageFeature, InputStatus};
use crate::messages::{InputProposal, MutationCount, NumberedInput, SuspectGroup};

/// Limit on the bytes of all kept inputs.
const BYTES_MAX: usize = 2 << 30;

/// Limit on the causes. With so many, triage has more findings than a report shows.
const CAUSES_MAX: usize = 4 << 10;

/// The cost of starting the guests, as gas.
pub const START_GAS: u64 = 200_000;

/// Weights in the schedule, where a new count has 1.
const BLOCK_WEIGHT: u64 = 24;
const CHANGED_FACTOR: u64 = 4;
const ANSWERED_FACTOR: u64 = 2;

/// A block that is found late is hard to reach, so its weight grows by 1 in so many inputs.
const NEW_BLOCK_INPUTS: u64 = 200;
const FIRST_ANSWER_INPUTS: u64 = 1_600;

pub struct KeptInput {
    pub input: NumberedInput,
    status: InputStatus,
    /// `None` if a guest was stopped.
    pub gas: Option<u64>,
    /// A user's seed has more structure than the shortest inputs, so it stays.
    is_pinned: bool,
    /// The number of its features for each weight.
    held: BTreeMap<u64, u32>,
    /// Includes those of the input that it has replaced.
    turns: u64,
    pub own_turns: u64,
    /// The input with the least is mutated next.
    due: u64,
}

impl KeptInput {
    pub fn is_suspect(&self) -> bool {
        self.status == InputStatus::Suspect
    }

    pub fn is_stopped(&self) -> bool {
        self.gas.is_none()
    }

    /// Returns whether it is the shortest input for some feature.
    pub fn is_needed(&self) -> bool {
        !self.held.is_empty()
    }

    /// Stride scheduling: each input gets a share of the gas, by the weight of its best feature.
    fn update_due(&mut self) {
        let least = if self.is_pinned { BLOCK_WEIGHT } else { 1 };
        let weight = self.held.keys().next_back().map_or(least, |best| least.max(*best));
        // A new block gets its first turn at once.
        let turns = self.turns + u64::from(weight < BLOCK_WEIGHT);
        let cost = |gas: u64| gas.saturating_add(START_GAS).saturating_mul(turns) / weight;
        self.due = self.gas.map_or(u64::MAX, cost);
    }
}

#[derive(Clone, Copy)]
struct FeatureHolder {
    slot: u32,
    weight: u32,
}

pub struct SearchCorpus<'a> {
    map: &'a CodeMap,
    /// A free slot is used again.
    slots: Vec<Option<KeptInput>>,
    holders: BTreeMap<CoverageFeature, FeatureHolder>,
    bytes: usize,
    pub suspects: BTreeMap<FindingCause, (SuspectRank, SuspectGroup)>,
    /// Whether a cause has found no room there.
    pub has_lost_causes: bool,
    /// The input with the most gas that no limit has stopped.
    pub costliest: (u64, Vec<u8>),
    pub usual: UsualPaths,
    pub reached: BlockSet,
}

impl<'a> SearchCorpus<'a> {
    pub fn new(map: &'a CodeMap) -> Self {
        Self {
            map,
            slots: Vec::new(),
            holders: BTreeMap::new(),
            bytes: 0,
            suspects: BTreeMap::new(),
            has_lost_causes: false,
            costliest: (0, Vec::new()),
            usual: UsualPaths::default(),
            reached: BlockSet::default(),
        }
    }

    pub fn shortest_first(&self, is_wanted: impl Fn(&KeptInput) -> bool) -> Vec<NumberedInput> {
        let kept = self.slots.iter().flatten().filter(|it| is_wanted(it));
        let mut inputs: Vec<_> = kept.map(|it| it.input.clone()).collect();
        inputs.sort_by_key(|input| input.bytes.len());
        inputs
    }

    pub fn count_mutations(&mut self, cause: &FindingCause, all: u64) {
        let variants = self.variants(cause);
        let known = variants.iter().find(|(_, it)| it == cause).or(variants.first());
        if let Some((_, group)) = known.and_then(|(_, it)| self.suspects.get_mut(it)) {
            let stopped = if cause.kind == FindingKind::Costly { all } else { 0 };
            group.mutations.add(MutationCount { all, stopped });
        }
    }

    pub fn merge(&mut self, proposal: InputProposal, is_users: bool) -> anyhow::Result<()> {
        let gas = proposal.total_gas();
        let InputProposal { input, status, mut features, cause, .. } = proposal;
        ensure!(
            features.iter().all(|it| it.is_valid(self.map.blocks.len())),
            "a worker of the search names an unknown block"
        );
        ensure!(
            self.bytes <= BYTES_MAX,
            "the search has kept more than {} GiB of inputs; use shorter seeds, or lower \
            --search-bytes",
            BYTES_MAX >> 30
        );
        if let Some((cause, rank)) = cause {
            self.add_suspect(cause, rank, &input);
        }
        if let Some(gas) = gas.filter(|gas| *gas > self.costliest.0) {
            self.costliest = (gas, input.bytes.clone());
        }
        let is_pinned = is_users && features.iter().any(|it| !self.holders.contains_key(it));
        features
            .retain(|it| self.holder(it).is_none_or(|it| it.input.bytes.len() > input.bytes.len()));
        if !features.is_empty() {
            self.keep(
                KeptInput {
                    input,
                    status,
                    gas,
                    is_pinned,
                    held: BTreeMap::new(),
                    turns: 0,
                    own_turns: 0,
                    due: 0,
                },
                features,
            );
        }
        Ok(())
    }

    fn holder(&self, feature: &CoverageFeature) -> Option<&KeptInput> {
        self.slots[self.holders.get(feature)?.slot as usize].as_ref()
    }

    /// Returns the known causes that differ from `cause` at most in their results.
    fn variants(&self, cause: &FindingCause) -> Vec<(SuspectRank, FindingCause)> {
        let first = cause.without_results();
        let all = self.suspects.range(&first..).take_while(|(it, _)| it.without_results() == first);
        all.map(|(cause, (rank, _))| (*rank, cause.clone())).collect()
    }

    fn add_suspect(&mut self, cause: FindingCause, rank: SuspectRank, input: &NumberedInput) {
        // Each input may have results of its own, so only the best variants stay.
        let variants = self.variants(&cause);
        if variants.len() >= FINDINGS_MAX
            && !self.suspects.contains_key(&cause)
            && let Some((worst_rank, worst)) = variants.iter().max()
        {
            if rank >= *worst_rank {
                return;
            }
            let replaced = self.suspects.remove(worst);
            self.suspects.extend(replaced.map(|it| (cause.clone(), it)));
        }
        let has_room = self.suspects.len() < CAUSES_MAX;
        match self.suspects.get_mut(&cause) {
            Some((best, SuspectGroup { example: kept, .. })) if rank < *best => {
                self.bytes = self.bytes + input.bytes.len() - kept.bytes.len();
                *best = rank;
                kept.bytes.clone_from(&input.bytes);
            }
            None if has_room => {
                self.usual
                    .costly
                    .extend((cause.kind == FindingKind::Costly).then(|| cause.clone()));
                self.bytes += input.bytes.len();
                let group = SuspectGroup {
                    cause: cause.clone(),
                    example: input.clone(),
                    mutations: MutationCount::default(),
                    is_accepted: false,
                };
                self.suspects.insert(cause, (rank, group));
            }
            None => self.has_lost_causes = true,
            Some(_) => {}
        }
    }

    fn keep(&mut self, mut kept: KeptInput, features: Vec<CoverageFeature>) {
        let slot = self.slots.iter().position(Option::is_none).unwrap_or(self.slots.len());
        self.slots.resize_with(self.slots.len().max(slot + 1), || None);
        let weight = |feature| self.weight_of(feature, kept.input.number);
        let features: Vec<_> = features.into_iter().map(|it| (weight(it), it)).collect();
        // An input that is only shorter than another continues its turns.
        let former = features.iter().max().and_then(|(_, best)| self.holder(best));
        kept.turns = former.filter(|it| !it.is_pinned).map_or(0, |it| it.turns);
        for (weight, feature) in features {
            *kept.held.entry(weight.into()).or_default() += 1;
            if let Some(former) =
                self.holders.insert(feature, FeatureHolder { slot: slot as u32, weight })
            {
                self.release(former);
            }
            self.usual.add(feature.block, feature.status);
            self.reached.insert(feature.block);
        }
        kept.update_due();
        self.bytes += kept.input.bytes.len();
        self.slots[slot] = Some(kept);
    }

    fn weight_of(&self, feature: CoverageFeature, number: u64) -> u32 {
        if let Some(holder) = self.holders.get(&feature) {
            return holder.weight;
        }
        let mut weight = match feature.level {
            0 if !self.reached.contains(feature.block) => BLOCK_WEIGHT + number / NEW_BLOCK_INPUTS,
            0 if feature.status == InputStatus::Answered => {
                BLOCK_WEIGHT + number / FIRST_ANSWER_INPUTS
            }
            _ => 1,
        };
        if self.map.blocks[feature.block as usize].is_changed {
            weight *= CHANGED_FACTOR;
        }
        if feature.status == InputStatus::Answered {
            weight *= ANSWERED_FACTOR;
        }
        weight.try_into().unwrap_or(u32::MAX)
    }

    fn release(&mut self, FeatureHolder { slot, weight }: FeatureHolder) {
        let slot = &mut self.slots[slot as usize];
        let Some(kept) = slot else { return };
        if let Entry::Occupied(count) = kept.held.entry(weight.into()).and_modify(|it| *it -= 1)
            && *count.get() == 0
        {
            count.remove();
            kept.update_due();
        }
        if kept.held.is_empty() && !kept.is_pinned {
            self.bytes -= kept.input.bytes.len();
            *slot = None;
        }
    }

    pub fn next_parent(&mut self, prefers_seed: bool) -> Option<&KeptInput> {
        let order = |it: &&mut KeptInput| (it.is_stopped(), prefers_seed && !it.is_pinned, it.due);
        let kept = self.slots.iter_mut().flatten().min_by_key(order)?;
        kept.turns += 1;
        kept.own_turns += 1;
        kept.update_due();
        Some(kept)
    }

    /// Returns up to `count` inputs at random.
    pub fn sample(&self, rng: &mut Rng, count: usize) -> Vec<&KeptInput> {
        (0..count).filter_map(|_| rng.choice(&self.slots)?.as_ref()).collect()
    }
}
