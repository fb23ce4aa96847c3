//! Assignment: chooses which runs go next, how many at once, and to which member.
//!
//! A member with a free core comes first. Only if there is none, runs that are known to be short go
//! to a busy member, and so do the runs of a tenant that other tenants would keep out.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use super::{Assignment, FleetMember, FleetState, QueueKey, SentBatch, WaitingRun, Wanted};
use crate::job::{OwnerName, Tenant};
use crate::message::{BatchId, Heartbeat, MemberId};

/// Work that one core of a member may have ahead, in microseconds. So a new tenant waits no longer
/// than this behind others, and a member does not run out of work while a message travels.
pub const AHEAD_US: u64 = 50_000;
/// Batches that a member has at once, one of which travels. It gets more only if its cores would be
/// idle: the fewer batches there are, the more slices each of them has. One batch of 32 at a time
/// would halve the wait during a flood of another tenant, and the slices a second too
/// (`cargo bench -p compute-benches --bench cluster -- flood`).
const BATCHES_AT_ONCE: u64 = 2;

/// Runs with other policies that are tried when the first run of a queue finds no member.
const OVERTAKERS_MAX: usize = 16;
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
    /// Slices of the tenant whose turn it is.
    of_tenant: u64,
}

type MemberLoads<'a> = HashMap<&'a MemberId, MemberLoad>;

/// A member that can get a run now.
struct FreeMember<'a> {
    id: &'a MemberId,
    free_cores: usize,
    /// Number of the run's contents that it has.
    contents: usize,
}

impl FleetMember {
    /// Returns whether the member can get one more batch. A tenant that has nothing there finds
    /// capacity although others fill the member.
    const fn has_capacity(&self, load: &MemberLoad) -> bool {
        let factor = if load.of_tenant > 0 { 1 } else { 2 };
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
            let Some(mut free) = self.members_for_next(&mut queue) else {
                self.keep_waiting(key, queue);
                queues_left -= 1;
                continue;
            };
            let all_cores: usize = free.iter().map(|it| it.free_cores.max(1)).sum();
            // An owner with many members is as likely as one with few.
            let owners = owners_of(free.iter().map(|it| it.id));
            let owner = owners[choose(owners.len())];
            free.retain(|it| it.id.owner == *owner);
            let most = free.iter().map(|it| it.contents).max();
            free.retain(|it| Some(it.contents) == most);
            let chosen = &free[choose(free.len())];
            // The other free cores get their share of the queue.
            let share = (queue.len() * chosen.free_cores.max(1)).div_ceil(all_cores);
            let member = chosen.id.clone();
            let (runs, cost_us) = self.batch_for(&member, &mut queue, share);
            if let (Some(first), Some(chosen)) = (runs.first(), self.members.get_mut(&member)) {
                chosen.contents.note_sent(&first.contents);
            }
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

    /// Returns the members for the first run of a queue. If there is none, a run that other members
    /// may get becomes the first.
    fn members_for_next(&self, queue: &mut VecDeque<WaitingRun<R>>) -> Option<Vec<FreeMember<'_>>> {
        let first = queue.front()?;
        let loads = self.loads(&first.tenant);
        let free = self.free_members(first, &loads);
        if !free.is_empty() {
            return Some(free);
        }
        if self.able_members(first).count() == self.members.len() {
            return None;
        }
        let others = queue.iter().enumerate().filter(|(_, run)| {
            let is_alike = run.owners == first.owners
                && run.price_max == first.price_max
                && run.copy.is_some() == first.copy.is_some()
                && run.failed_at == first.failed_at;
            !is_alike && run.failed_at.len() < FAILURES_MAX && run.run.is_wanted()
        });
        let (position, free) = others
            .take(OVERTAKERS_MAX)
            .map(|(position, run)| (position, self.free_members(run, &loads)))
            .find(|(_, free)| !free.is_empty())?;
        let next = queue.remove(position)?;
        queue.push_front(next);
        Some(free)
    }

    fn free_members(&self, run: &WaitingRun<R>, loads: &MemberLoads<'_>) -> Vec<FreeMember<'_>> {
        let mut free = Vec::new();
        let able: Vec<_> = self.able_members(run).collect();
        for &(id, member) in &able {
            let load = loads.get(id).copied().unwrap_or_default();
            let jobs = member.heartbeat.jobs;
            if member.has_capacity(&load)
                && (load.of_tenant < jobs || self.cost_at(member, run) < AHEAD_US)
            {
                let free_cores = jobs.saturating_sub(load.slices) as usize;
                let contents = member.contents.count(&run.contents);
                free.push(FreeMember { id, free_cores, contents });
            }
        }
        if run.copy.is_some() {
            let owners = owners_of(able.iter().map(|(id, _)| *id)).len();
            free.retain(|it| self.shares.has_capacity(&it.id.owner, owners));
        }
        if free.iter().any(|it| it.free_cores > 0) {
            free.retain(|it| it.free_cores > 0);
        }
        free
    }

    fn keep_waiting(&mut self, key: QueueKey, queue: VecDeque<WaitingRun<R>>) {
        if !queue.is_empty() {
            self.round_robin.push_back(key.clone());
            self.waiting.insert(key, queue);
        }
    }

    fn loads(&self, tenant: &Tenant) -> MemberLoads<'_> {
        let mut loads = MemberLoads::new();
        for sent in self.sent.values() {
            let load = loads.entry(&sent.member).or_default();
            load.batches += 1;
            load.slices += sent.left;
            load.us += sent.left * sent.cost_us;
            if sent.tenant == *tenant {
                load.of_tenant += sent.left;
            }
        }
        loads
    }

    /// Returns the expected time of a run in microseconds, at most `AHEAD_US`: a long run occupies
    /// one core, however long it is. A run of unknown time counts as long.
    fn cost_at(&self, member: &FleetMember, run: &WaitingRun<R>) -> u64 {
        let is_usual = !run.is_long && member.contents.are_ready(&run.contents);
        let usual = self.costs.get(&run.module).filter(|_| is_usual);
        usual.map_or(AHEAD_US, |usual| AHEAD_US.min(*usual))
    }

    /// Returns the members that can get a run, whether they have capacity or not.
    pub(super) fn able_members<'a>(
        &'a self,
        run: &WaitingRun<R>,
    ) -> impl Iterator<Item = (&'a MemberId, &'a FleetMember)> {
        let is_able = |(id, member): &(&_, &_)| {
            self.accepts(member) && self.is_allowed(run, id, &member.heartbeat)
        };
        self.members.iter().filter(is_able)
    }

    /// Returns whether a member can get a run: its owner may have the slice and has no other copy,
    /// and the member is cheap enough, and has not failed with it.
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
        share: usize,
    ) -> (Vec<WaitingRun<R>>, u64) {
        let mut runs: Vec<WaitingRun<R>> = queue.pop_front().into_iter().collect();
        let (Some(first), Some(chosen)) = (runs.first(), self.members.get(member)) else {
            return (runs, 0);
        };
        let heartbeat = &chosen.heartbeat;
        let (group, failures) = (first.group, first.failed_at.len());
        let cost_us = self.cost_at(chosen, first);
        if cost_us == AHEAD_US {
            return (runs, cost_us);
        }
        let by_time = (heartbeat.jobs * AHEAD_US / cost_us) as usize;
        let slices_max = SLICES_MAX / SMALLER_BY.pow(failures as u32);
        let (mut bytes, mut fetched) = (first.inline_bytes, first.fetched_bytes);
        while runs.len() < slices_max.min(by_time).min(share)
            && let Some(next) = queue.front()
            && next.group == group
            && !next.is_long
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
fn owners_of<'a>(members: impl Iterator<Item = &'a MemberId>) -> Vec<&'a OwnerName> {
    let mut owners: Vec<_> = members.map(|id| &id.owner).collect();
    owners.dedup();
    owners
}
