//! State of a fleet: the members that a node knows, the runs that wait for one of them, and those
//! that were sent. Nothing here sends a message or reads a clock.
//!
//! A run waits, is sent to a member, and leaves with its result. If the member fails or falls
//! silent, the run waits again, for another member. After three members, or if no member
//! is left for it, the node gets it back.

mod assign;
mod shares;
mod location;
mod recall;
mod member_contents;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

pub use self::assign::AHEAD_US;
pub use self::location::WaitingSlices;
use self::member_contents::MemberContents;
use self::shares::OwnerShares;
use super::message::{BYTES_PER_SECOND_MIN, BatchId, Heartbeat, MemberId, NodeId};
use crate::digest::Digest;
use crate::job::{OwnerName, Tenant};
use crate::key::PublicKey;

/// Time that a member needs for each slice besides running the guest, in microseconds.
const OVERHEAD_US: u64 = 50;
/// Guests whose times are remembered.
const GUESTS_MAX: usize = 10_000;

/// Members of one owner, and jobs of one member, that a node uses.
const OWNER_MEMBERS_MAX: usize = 1_000;
const JOBS_MAX: u64 = 1_024;
/// Longest version that a member can have, in bytes.
const VERSION_BYTES_MAX: usize = 64;

/// Longest time of a slice that counts, in microseconds: 12 days.
const COST_US_MAX: u64 = 1 << 40;

/// Time without a heartbeat after which the runs of a member are given to others. It sends one
/// every two seconds, or every six seconds if it has no run.
const SILENT_AFTER: Duration = Duration::from_secs(10);
const IDLE_SILENT_AFTER: Duration = Duration::from_secs(20);
/// Time after which a member must list a batch that it has accepted.
const LISTED_AFTER: Duration = Duration::from_secs(5);

/// A member keeps a batch for too long if it takes this time, that of the longest run, so many
/// times the usual one of all its runs, and that of a slow link for their slices.
const LATE_AFTER: Duration = Duration::from_secs(30);
const LATE_FACTOR: u32 = 10;

/// The caller of a run.
pub trait Wanted {
    /// Returns whether somebody still waits for the result.
    fn is_wanted(&self) -> bool;
}

/// One of several runs of a slice, each of which goes to another owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceCopy {
    pub slice: u64,
    /// Runs with one number can be in one batch.
    pub number: u8,
}

/// The runs of a tenant that can be in one batch, in their order.
type QueueKey = (Tenant, u8);

/// A run that waits for a member.
#[derive(Debug)]
pub struct WaitingRun<R> {
    pub run: R,
    pub tenant: Tenant,
    pub module: Digest,
    /// The module and the assets that a member has to fetch.
    pub contents: Vec<Digest>,
    /// Whether the run has held up a batch. It then goes alone.
    pub is_long: bool,
    /// Runs that agree in this digest can be in one batch.
    pub group: Digest,
    /// Bytes that the run adds to a message.
    pub inline_bytes: u64,
    pub fetched_bytes: u64,
    /// Present if members of several owners run the slice.
    pub copy: Option<SliceCopy>,
    /// Owners whose members may get it; all of them if there is none.
    pub owners: Vec<OwnerName>,
    /// Highest price of a member that may get it.
    pub price_max: u64,
    pub failed_at: Vec<MemberId>,
    /// Longest time of its guest. Without a limit, a member can keep the run for ever.
    pub time_max: Option<Duration>,
}

struct FleetMember {
    heartbeat: Heartbeat,
    seen: Instant,
    /// Whether it has refused a batch, or not replied, since its last heartbeat.
    is_busy: bool,
    /// Whether a result or an output has come since the last [`FleetState::recall`].
    has_reported: bool,
    contents: MemberContents,
}

impl<R> WaitingRun<R> {
    fn queue(&self) -> QueueKey {
        (self.tenant.clone(), self.copy.map_or(0, |copy| copy.number))
    }
}

struct SentBatch<R> {
    member: MemberId,
    tenant: Tenant,
    sent: Instant,
    /// `None` for runs that have left.
    runs: Vec<Option<WaitingRun<R>>>,
    /// Number of the others.
    left: u64,
    /// Expected time of each run.
    cost_us: u64,
    /// The part of a long output that has come, with the position of its slice.
    output: (usize, Vec<u8>),
}

/// Runs that are to be sent to a member.
#[derive(Debug)]
pub struct Assignment<R> {
    pub batch: BatchId,
    pub member: MemberId,
    pub runs: Vec<R>,
}

/// One member, for the node's owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub id: MemberId,
    pub key: PublicKey,
    pub version: String,
    pub jobs: u64,
    pub price: u64,
    pub is_leaving: bool,
    /// Slices that it has from this node.
    pub slices: u64,
}

pub struct FleetState<R> {
    members: BTreeMap<MemberId, FleetMember>,
    waiting: HashMap<QueueKey, VecDeque<WaitingRun<R>>>,
    /// The queues with waiting runs, in the order of their turns.
    round_robin: VecDeque<QueueKey>,
    /// The owners that have a copy of a slice, or have ended one.
    copies: HashMap<u64, Vec<OwnerName>>,
    shares: OwnerShares,
    /// Owners whose members get no work, with the reasons.
    expelled: BTreeMap<OwnerName, String>,
    /// Members with a higher price get no work.
    price_max: u64,
    sent: BTreeMap<BatchId, SentBatch<R>>,
    next_batch: u64,
    /// Usual time of a slice, by guest, in microseconds.
    costs: HashMap<Digest, u64>,
    /// Runs that no member can do.
    given_up: Vec<R>,
}

impl<R: Wanted + Clone> FleetState<R> {
    pub fn new(expelled: BTreeMap<OwnerName, String>, price_max: Option<u64>) -> Self {
        Self {
            members: BTreeMap::new(),
            waiting: HashMap::new(),
            round_robin: VecDeque::new(),
            copies: HashMap::new(),
            shares: OwnerShares::default(),
            expelled,
            price_max: price_max.unwrap_or(u64::MAX),
            sent: BTreeMap::new(),
            next_batch: 0,
            costs: HashMap::new(),
            given_up: Vec::new(),
        }
    }

    /// Returns whether a member gets work at all.
    const fn accepts(&self, member: &FleetMember) -> bool {
        !member.heartbeat.is_leaving && member.heartbeat.price <= self.price_max
    }

    /// Returns the members of an owner.
    pub fn members_of(&self, owner: &OwnerName) -> impl Iterator<Item = &MemberId> {
        self.members.keys().filter(move |member| member.owner == *owner)
    }

    /// Returns a member, as it last described itself, without its batches.
    pub fn member(&self, id: &MemberId) -> Option<&Heartbeat> {
        self.members.get(id).map(|member| &member.heartbeat)
    }

    pub fn add(&mut self, run: WaitingRun<R>) {
        let queue = self.waiting.entry(run.queue()).or_default();
        if queue.is_empty() {
            self.round_robin.push_back(run.queue());
        }
        queue.push_back(run);
    }

    /// Notes what a member says. Runs that it has lost wait again. Returns whether its price is
    /// new.
    pub fn note_heartbeat(
        &mut self,
        id: MemberId,
        mut heartbeat: Heartbeat,
        node: &NodeId,
        now: Instant,
    ) -> bool {
        let is_known = self.members.contains_key(&id);
        if self.expelled.contains_key(&id.owner)
            || heartbeat.version.len() > VERSION_BYTES_MAX
            || !is_known && self.members_of(&id.owner).count() >= OWNER_MEMBERS_MAX
        {
            return false;
        }
        heartbeat.jobs = heartbeat.jobs.clamp(1, JOBS_MAX);
        let is_listed = |batch: &BatchId| {
            heartbeat.batches.iter().any(|(from, id)| from == node && id == batch)
        };
        let lost = self.sent.iter().filter(|(batch, sent)| {
            sent.member == id && now > sent.sent + LISTED_AFTER && !is_listed(batch)
        });
        for batch in lost.map(|(batch, _)| *batch).collect::<Vec<_>>() {
            self.fail_batch(&batch, &id);
        }
        heartbeat.batches = Vec::new();
        let former = self.members.remove(&id);
        let is_new = former.as_ref().is_none_or(|it| it.heartbeat.price != heartbeat.price);
        let has_reported = former.as_ref().is_some_and(|it| it.has_reported);
        let contents = former.map(|it| it.contents).unwrap_or_default();
        let member = FleetMember { heartbeat, seen: now, is_busy: false, has_reported, contents };
        self.members.insert(id, member);
        is_new
    }

    /// Removes the members that have fallen silent, and takes back the batches that a member keeps
    /// for too long. Their runs wait again.
    pub fn expire(&mut self, now: Instant) {
        self.shares.forget(now);
        let is_late = |sent: &SentBatch<R>| {
            let time_max = sent.runs.iter().flatten().next().and_then(|run| run.time_max);
            let expected = Duration::from_micros(sent.left * sent.cost_us);
            let fetched: u64 = sent.runs.iter().flatten().map(|run| run.fetched_bytes).sum();
            let fetch = Duration::from_secs(fetched / BYTES_PER_SECOND_MIN);
            time_max.is_some_and(|time_max| {
                now > sent.sent + LATE_AFTER + time_max + expected * LATE_FACTOR + fetch
            })
        };
        let late = self.sent.iter().filter(|(_, sent)| is_late(sent));
        let late: Vec<_> = late.map(|(batch, sent)| (*batch, sent.member.clone())).collect();
        late.iter().for_each(|(batch, member)| self.fail_batch(batch, member));
        let busy: BTreeSet<&MemberId> = self.sent.values().map(|sent| &sent.member).collect();
        let silent = self.members.iter().filter(|(id, member)| {
            now > member.seen + if busy.contains(id) { SILENT_AFTER } else { IDLE_SILENT_AFTER }
        });
        for id in silent.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove_member(&id);
        }
    }

    /// Removes a member that cannot be reached. Its runs wait again.
    pub fn remove_member(&mut self, id: &MemberId) {
        let batches = self.sent.iter().filter(|(_, sent)| sent.member == *id);
        let slices: u64 = batches.clone().map(|(_, sent)| sent.left).sum();
        if self.members.remove(id).is_some_and(|it| !it.heartbeat.is_leaving || slices > 0) {
            tracing::warn!(member = %id, slices, "lost a member; its slices wait again");
        }
        for batch in batches.map(|(batch, _)| *batch).collect::<Vec<_>>() {
            self.fail_batch(&batch, id);
        }
    }

    /// Notes that a member did not accept a batch. The runs wait again.
    pub fn refuse(&mut self, batch: &BatchId) {
        if let Some(sent) = self.sent.remove(batch) {
            if let Some(member) = self.members.get_mut(&sent.member) {
                member.is_busy = true;
            }
            sent.runs.into_iter().flatten().rev().for_each(|run| self.requeue(run, &sent.member));
        }
    }

    pub fn run(&self, batch: &BatchId, member: &MemberId, slice: usize) -> Option<&R> {
        let sent = self.sent.get(batch).filter(|sent| sent.member == *member)?;
        Some(&sent.runs.get(slice)?.as_ref()?.run)
    }

    /// Returns the part of a long output that has come from `member`. There is one for each batch:
    /// that of another slice is dropped.
    pub fn output(
        &mut self,
        batch: &BatchId,
        member: &MemberId,
        slice: usize,
    ) -> Option<&mut Vec<u8>> {
        self.run(batch, member, slice)?;
        self.members.get_mut(member)?.has_reported = true;
        let output = &mut self.sent.get_mut(batch)?.output;
        if output.0 != slice {
            *output = (slice, Vec::new());
        }
        Some(&mut output.1)
    }

    /// Returns the runs of a batch that have not left.
    pub fn runs(&self, batch: &BatchId, member: &MemberId) -> Vec<R> {
        let sent = self.sent.get(batch).filter(|sent| sent.member == *member);
        let runs = sent.into_iter().flat_map(|sent| sent.runs.iter().flatten());
        runs.map(|run| run.run.clone()).collect()
    }

    /// Removes a run whose result has come from `member`, after so much time of its guest.
    pub fn finish(
        &mut self,
        batch: &BatchId,
        member: &MemberId,
        slice: usize,
        duration_us: u64,
    ) -> Option<R> {
        let run = self.take(batch, member, slice)?;
        if let Some(member) = self.members.get_mut(member) {
            member.has_reported = true;
            member.contents.note_used(&run.contents);
        }
        let known = self.costs.get(&run.module).copied();
        let took_us = duration_us.min(COST_US_MAX) + OVERHEAD_US;
        if known.is_some() || self.costs.len() < GUESTS_MAX {
            let usual = known.map_or(took_us, |known| (known * 7 + took_us) / 8);
            self.costs.insert(run.module, usual);
        }
        Some(run.run)
    }

    /// Notes that `member` has failed with a run, which then waits for another member.
    pub fn fail(&mut self, batch: &BatchId, member: &MemberId, slice: usize) {
        if let Some(run) = self.take(batch, member, slice) {
            self.fail_run(run, member);
        }
    }

    fn take(&mut self, batch: &BatchId, member: &MemberId, slice: usize) -> Option<WaitingRun<R>> {
        let sent = self.sent.get_mut(batch).filter(|sent| sent.member == *member)?;
        let run = sent.runs.get_mut(slice)?.take()?;
        sent.left -= 1;
        if sent.left == 0 {
            self.sent.remove(batch);
        }
        Some(run)
    }

    /// Notes that a member has not replied. It gets nothing until its next heartbeat.
    pub fn note_no_reply(&mut self, batch: &BatchId, member: &MemberId) {
        if let Some(missed) = self.members.get_mut(member) {
            missed.is_busy = true;
        }
        self.fail_batch(batch, member);
    }

    /// Notes that a member has failed with a whole batch. The runs wait for another one.
    pub fn fail_batch(&mut self, batch: &BatchId, member: &MemberId) {
        if self.sent.get(batch).is_some_and(|sent| sent.member == *member)
            && let Some(sent) = self.sent.remove(batch)
        {
            sent.runs.into_iter().flatten().rev().for_each(|run| self.fail_run(run, member));
        }
    }

    fn fail_run(&mut self, mut run: WaitingRun<R>, member: &MemberId) {
        run.failed_at.push(member.clone());
        self.requeue(run, member);
    }

    /// Puts a run that `member` did not end at the front of its queue.
    fn requeue(&mut self, run: WaitingRun<R>, member: &MemberId) {
        if let Some(owners) = run.copy.and_then(|copy| self.copies.get_mut(&copy.slice)) {
            owners.retain(|owner| *owner != member.owner);
        }
        let queue = self.waiting.entry(run.queue()).or_default();
        if queue.is_empty() {
            self.round_robin.push_front(run.queue());
        }
        queue.push_front(run);
    }

    /// Forgets which owners have run a slice.
    pub fn forget(&mut self, slice: u64) {
        self.copies.remove(&slice);
    }

    /// Removes the members of an owner, and accepts none until the owner is readmitted.
    pub fn expel(&mut self, owner: OwnerName, reason: String) {
        for member in self.members_of(&owner).cloned().collect::<Vec<_>>() {
            // The member is not logged as lost.
            self.members.remove(&member);
            self.remove_member(&member);
        }
        self.expelled.insert(owner, reason);
    }

    pub fn readmit(&mut self, owner: &OwnerName) {
        self.expelled.remove(owner);
    }

    /// Returns why the members of an owner get no work at this price.
    pub fn refusal(&self, owner: &OwnerName, price: u64) -> Option<String> {
        let is_dear = price > self.price_max;
        let dear = || format!("a node pays at most {} for 10^9 gas", self.price_max);
        let expelled = self.expelled.get(owner);
        expelled.map(|why| format!("a node has expelled `{owner}`: {why}")).or(is_dear.then(dear))
    }

    pub const fn expelled(&self) -> &BTreeMap<OwnerName, String> {
        &self.expelled
    }

    /// Returns the runs that the node must do itself.
    pub fn take_given_up(&mut self) -> Vec<R> {
        std::mem::take(&mut self.given_up)
    }
}

#[cfg(test)]
mod tests;
