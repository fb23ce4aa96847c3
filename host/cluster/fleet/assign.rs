//! Assignment: chooses which runs go next, how many at once, and to which member.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use super::{Assignment, FleetMember, FleetState, QueueKey, SentBatch, WaitingRun, Wanted};
use crate::digest::Digest;
use crate::job::{OwnerName, Tenant};
use crate::message::{BatchId, Heartbeat, MemberId};

/// Work that one core of a member may have ahead, in microseconds. So a new tenant waits no longer
/// than this behind others, and a member does not run out of work while a message travels.
const AHEAD_US: u64 = 50_000;
/// Batches that a member has at once, one of which travels. It gets more only if its cores would be
/// idle: the fewer batches there are, the more slices each of them has. One batch of 32 at a time
/// would halve the wait during a flood of another tenant, and the slices a second too
/// (`cargo bench -p compute-benches --bench cluster -- flood`).
const BATCHES_AT_ONCE: u64 = 2;

/// Assumed time of a slice for a guest that has not run yet, in microseconds.
const UNKNOWN_US: u64 = AHEAD_US / 4;
/// Maximum slices of a batch, as many as share a signature.
const SLICES_MAX: usize = crate::proof::BATCH_MAX;
/// Bytes of slices in a message. Longer slices are fetched by the member.
pub const INLINE_BYTES_MAX: u64 = 192 << 10;
/// Bytes that a member fetches for a batch, unless one slice alone is longer. A member can have
/// several batches, and a NATS server disconnects it if more than 64 MiB wait for it.
pub const FETCHED_BYTES_MAX: u64 = 8 << 20;

/// Members that may fail with a run.
const FAILURES_MAX: usize = 3;
/// With each failure, a run goes into batches that are smaller by this factor. So one slice that
/// breaks each member soon runs alone.
const SMALLER_BY: usize = 16;

/// Work that a member has from this node.
#[derive(Clone, Copy, Default)]
struct MemberLoad {
    batches: u64,
    slices: u64,
    /// Expected time of the runs, in microseconds.
    us: u64,
    /// Whether some of it is for the tenant whose turn it is.
    has_tenant: bool,
}

impl FleetMember {
    /// Returns whether the member can get one more batch. A tenant that has nothing there finds
    /// capacity although others fill the member.
    const fn has_capacity(&self, load: &MemberLoad) -> bool {
        let factor = if load.has_tenant { 1 } else { 2 };
        let jobs = self.heartbeat.jobs * factor;
        let is_idle = load.batches < BATCHES_AT_ONCE * factor || load.slices < jobs;
        !self.is_busy && is_idle && load.us < jobs * AHEAD_US
    }
}

impl<R: Wanted + Clone> FleetState<R> {
    /// Chooses the next runs and a member for them. `choose` returns a random number below its
    /// argument.
    pub fn assign(
        &mut self,
        now: Instant,
        mut choose: impl FnMut(usize) -> usize,
    ) -> Option<Assignment<R>> {
        let mut queues_left = self.round_robin.len();
        while queues_left > 0 {
            let key = self.round_robin.pop_front()?;
            let mut queue = self.waiting.remove(&key)?;
            while queue.front().is_some_and(|first| !first.run.is_wanted()) {
                queue.pop_front();
            }
            let Some(first) = queue.front() else { continue };
            let has_member = self.able_members(first).next().is_some();
            if first.failed_at.len() >= FAILURES_MAX || !has_member {
                // The next run of this tenant may have a member.
                self.given_up.extend(queue.pop_front().map(|run| run.run));
                self.keep_waiting(key, queue);
                continue;
            }
            let loads = self.loads(&key.0);
            let has_capacity = |(id, member): &(&MemberId, &FleetMember)| {
                member.has_capacity(&loads.get(id).copied().unwrap_or_default())
            };
            let mut free: Vec<_> = self.able_members(first).filter(has_capacity).collect();
            if first.copy.is_some() {
                let owners = owners_of(self.able_members(first)).len();
                free.retain(|(id, _)| self.shares.has_capacity(&id.owner, owners));
            }
            if free.is_empty() {
                self.keep_waiting(key, queue);
                queues_left -= 1;
                continue;
            }
            // An owner with many members is as likely as one with few.
            let owners = owners_of(free.iter().copied());
            let owner = owners[choose(owners.len())].clone();
            free.retain(|(id, _)| id.owner == owner);
            let member = free[choose(free.len())].0.clone();
            let (runs, cost_us) = self.batch_for(&member, &mut queue);
            let tenant = key.0.clone();
            self.keep_waiting(key, queue);
            for run in &runs {
                self.note_copy(run, &member.owner);
            }
            if runs.iter().any(|run| run.copy.is_some()) {
                self.shares.add(&member.owner, runs.len() as u64);
            }
            let batch = BatchId(self.next_batch);
            self.next_batch += 1;
            let assigned = runs.iter().map(|run| run.run.clone()).collect();
            let left = runs.len() as u64;
            let runs = runs.into_iter().map(Some).collect();
            let sent = SentBatch {
                member: member.clone(),
                tenant,
                sent: now,
                runs,
                left,
                cost_us,
                output: Default::default(),
            };
            self.sent.insert(batch, sent);
            return Some(Assignment { batch, member, runs: assigned });
        }
        None
    }

    fn keep_waiting(&mut self, key: QueueKey, queue: VecDeque<WaitingRun<R>>) {
        if !queue.is_empty() {
            self.round_robin.push_back(key.clone());
            self.waiting.insert(key, queue);
        }
    }

    fn loads(&self, tenant: &Tenant) -> HashMap<&MemberId, MemberLoad> {
        let mut loads = HashMap::<&MemberId, MemberLoad>::new();
        for sent in self.sent.values() {
            let load = loads.entry(&sent.member).or_default();
            load.batches += 1;
            load.slices += sent.left;
            load.us += sent.left * sent.cost_us;
            load.has_tenant |= sent.tenant == *tenant;
        }
        loads
    }

    fn cost_of(&self, module: &Digest) -> u64 {
        self.costs.get(module).copied().unwrap_or(UNKNOWN_US)
    }

    /// Returns the members that can get a run, whether they have capacity or not.
    pub(super) fn able_members<'a>(
        &'a self,
        run: &'a WaitingRun<R>,
    ) -> impl Iterator<Item = (&'a MemberId, &'a FleetMember)> {
        let is_able = |(id, member): &(&_, &_)| {
            self.accepts(member) && self.is_allowed(run, id, &member.heartbeat)
        };
        self.members.iter().filter(is_able)
    }

    /// Returns whether a member can get a run: its owner may have the slice and has no other copy,
    /// and the member is cheap enough and has not failed with it.
    fn is_allowed(&self, run: &WaitingRun<R>, member: &MemberId, heartbeat: &Heartbeat) -> bool {
        let copies = run.copy.and_then(|copy| self.copies.get(&copy.slice));
        let has_copy = copies.is_some_and(|owners| owners.contains(&member.owner));
        let is_named = run.owners.is_empty() || run.owners.contains(&member.owner);
        let is_cheap = heartbeat.price <= run.price_max;
        is_named && is_cheap && !has_copy && !run.failed_at.contains(member)
    }

    fn note_copy(&mut self, run: &WaitingRun<R>, owner: &OwnerName) {
        if let Some(copy) = run.copy {
            self.copies.entry(copy.slice).or_default().push(owner.clone());
        }
    }

    /// Takes the first runs of a queue that can be in one batch for a member.
    fn batch_for(
        &self,
        member: &MemberId,
        queue: &mut VecDeque<WaitingRun<R>>,
    ) -> (Vec<WaitingRun<R>>, u64) {
        let mut runs: Vec<WaitingRun<R>> = queue.pop_front().into_iter().collect();
        let (Some(first), Some(heartbeat)) = (runs.first(), self.member(member)) else {
            return (runs, 0);
        };
        let (group, module, failures) = (first.group, first.module, first.failed_at.len());
        // A long run occupies one core, however long it is.
        let cost_us = self.cost_of(&module).min(AHEAD_US);
        let by_time = (heartbeat.jobs * AHEAD_US / cost_us) as usize;
        let slices_max = SLICES_MAX / SMALLER_BY.pow(failures as u32);
        let (mut bytes, mut fetched) = (first.inline_bytes, first.fetched_bytes);
        while runs.len() < slices_max.min(by_time)
            && let Some(next) = queue.front()
            && next.group == group
            && next.failed_at.len() == failures
            && bytes + next.inline_bytes <= INLINE_BYTES_MAX
            && fetched + next.fetched_bytes <= FETCHED_BYTES_MAX
            && self.is_allowed(next, member, heartbeat)
        {
            bytes += next.inline_bytes;
            fetched += next.fetched_bytes;
            runs.extend(queue.pop_front().filter(|run| run.run.is_wanted()));
        }
        (runs, cost_us)
    }
}

/// Returns the owners of some members, which are in the order of their owners.
fn owners_of<'a>(
    members: impl Iterator<Item = (&'a MemberId, &'a FleetMember)>,
) -> Vec<&'a OwnerName> {
    let mut owners: Vec<_> = members.map(|(id, _)| &id.owner).collect();
    owners.dedup();
    owners
}
