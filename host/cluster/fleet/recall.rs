//! Recall: takes batches back from members. Short runs are sent before a core is free for them.
//! If they turn out to be long, they return to the queue, where any member can get them.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::assign::AHEAD_US;
use super::{FleetState, SentBatch, Wanted};
use crate::job::Tenant;
use crate::message::{BatchId, MemberId};

/// Age at which a batch of short runs is overdue, in microseconds.
const OVERDUE_US: u64 = 10 * AHEAD_US;

impl<R: Wanted + Clone> FleetState<R> {
    /// Takes back the overdue batches with runs that have no core, and returns them with their
    /// members. A member can only stop a whole batch, so this happens early, while little is lost.
    pub fn recall(&mut self, now: Instant) -> Vec<(BatchId, MemberId)> {
        let mut recalled = Vec::new();
        // The runs of earlier batches, which get the cores first.
        let mut earlier = HashMap::<MemberId, HashMap<Tenant, u64>>::new();
        for (batch, sent) in &mut self.sent {
            let Some(member) = self.members.get(&sent.member) else { continue };
            let Some(first) = sent.runs.iter().flatten().next() else { continue };
            let jobs = member.heartbeat.jobs;
            let cost_us = self.costs.get(&first.module).copied().unwrap_or_default();
            let is_slow = !member.has_reported || sent.left * cost_us > jobs * OVERDUE_US;
            let is_overdue = is_slow && now > sent.sent + Duration::from_micros(OVERDUE_US);
            let by_tenant = earlier.entry(sent.member.clone()).or_default();
            let has_cores = by_tenant.values().sum::<u64>() + sent.left <= jobs;
            let of_tenant = by_tenant.entry(sent.tenant.clone()).or_default();
            if is_overdue && sent.cost_us < AHEAD_US {
                sent.cost_us = AHEAD_US;
                self.costs.entry(first.module).and_modify(|it| *it = cost_us.max(OVERDUE_US));
            }
            // A member has a spare job for the first run of a tenant.
            if is_overdue && !has_cores && *of_tenant + sent.left > 1 {
                let started = sent.runs.iter_mut().flatten().take(jobs as usize);
                started.for_each(|run| run.is_long = true);
                recalled.push((*batch, sent.member.clone()));
            } else {
                *of_tenant += sent.left;
            }
        }
        self.members.values_mut().for_each(|member| member.has_reported = false);
        for (batch, member) in recalled.iter().rev() {
            let Some(sent) = self.sent.remove(batch) else { continue };
            sent.runs.into_iter().flatten().rev().for_each(|run| self.requeue(run, member));
        }
        recalled
    }

    /// Removes the batches whose results nobody wants any more, and returns them with their
    /// members.
    pub fn take_unwanted(&mut self) -> Vec<(BatchId, MemberId)> {
        let is_unwanted =
            |sent: &SentBatch<R>| sent.runs.iter().flatten().all(|run| !run.run.is_wanted());
        let unwanted = self.sent.iter().filter(|(_, sent)| is_unwanted(sent));
        let unwanted: Vec<_> = unwanted.map(|(id, sent)| (*id, sent.member.clone())).collect();
        unwanted.iter().for_each(|(batch, _)| drop(self.sent.remove(batch)));
        unwanted
    }
}
