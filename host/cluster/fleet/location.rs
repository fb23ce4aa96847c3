//! Location: where the runs of a slice are at this moment.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::{FleetMember, FleetState, MemberStatus, Wanted};
use crate::job::OwnerName;
use crate::message::{Heartbeat, MemberId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunLocation {
    /// The run waits. `able` members may have it, and `failed` have failed with it.
    Waits {
        able: usize,
        failed: usize,
    },
    At {
        member: MemberId,
        time: Duration,
    },
}

impl fmt::Display for RunLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waits { able, failed } => {
                write!(f, "it waits for a member: {able} may run it, and all have enough to do")?;
                match failed {
                    0 => Ok(()),
                    failed => write!(f, "; {failed} have failed with it"),
                }
            }
            Self::At { member, time } => {
                let (owner, id, seconds) = (&member.owner, &member.id, time.as_secs());
                write!(f, "{owner}'s member {id} has had it for {seconds} s")
            }
        }
    }
}

/// The slices of one token that wait for a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingSlices {
    /// `None` for the node's owner.
    pub token: Option<String>,
    pub slices: u64,
    /// Members that may run the next one. All of them have enough to do.
    pub members: u64,
}

impl<R: Wanted + Clone> FleetState<R> {
    /// Returns the members, each with the number of its runs.
    pub fn members(&self) -> Vec<MemberStatus> {
        let runs = |id: &MemberId| {
            let sent = self.sent.values().filter(|sent| sent.member == *id);
            sent.map(|sent| sent.left).sum()
        };
        let status = |(id, member): (&MemberId, &FleetMember)| {
            let Heartbeat { key, jobs, price, is_leaving, .. } = member.heartbeat;
            let version = member.heartbeat.version.clone();
            let (id, slices) = (id.clone(), runs(id));
            MemberStatus { id, key, version, jobs, price, is_leaving, slices }
        };
        self.members.iter().map(status).collect()
    }

    /// Returns the jobs of all members that accept work.
    pub fn cores(&self) -> usize {
        let members = self.members.values().filter(|member| self.accepts(member));
        members.map(|member| member.heartbeat.jobs as usize).sum()
    }

    /// Returns whether a member accepts work at this price. Empty `owners` allow all owners.
    pub fn has_member_for(&self, owners: &[OwnerName], price_max: u64) -> bool {
        self.members.iter().any(|(id, member)| {
            let is_named = owners.is_empty() || owners.contains(&id.owner);
            is_named && self.accepts(member) && member.heartbeat.price <= price_max
        })
    }

    /// Returns the number of wanted jobs that wait. The copies of a slice count once.
    pub fn waiting_jobs(&self) -> u64 {
        let mut slices = HashSet::new();
        let wanted = self.waiting.values().flatten().filter(|run| run.run.is_wanted());
        wanted.filter(|run| run.copy.is_none_or(|copy| slices.insert(copy.slice))).count() as u64
    }

    /// Returns the waiting slices of each token.
    pub fn queues(&self) -> Vec<WaitingSlices> {
        let mut queues = BTreeMap::<Option<String>, WaitingSlices>::new();
        for ((tenant, _), queue) in &self.waiting {
            let token = tenant.token().map(str::to_owned);
            let members = queue.front().map_or(0, |next| self.able_members(next).count() as u64);
            let slices = queue.len() as u64;
            let known = queues.entry(token.clone());
            known.and_modify(|known| known.slices += slices).or_insert(WaitingSlices {
                token,
                slices,
                members,
            });
        }
        queues.into_values().collect()
    }

    /// Returns the locations of all runs that `is_meant` accepts.
    pub fn locations(&self, is_meant: impl Fn(&R) -> bool, now: Instant) -> Vec<RunLocation> {
        let waiting = self.waiting.values().flatten().filter(|waiting| is_meant(&waiting.run));
        let waits = waiting.map(|run| {
            let able = self.able_members(run).count();
            RunLocation::Waits { able, failed: run.failed_at.len() }
        });
        let sent = self.sent.values().filter(|sent| {
            let mut runs = sent.runs.iter().flatten();
            runs.any(|waiting| is_meant(&waiting.run))
        });
        let at = sent.map(|sent| RunLocation::At {
            member: sent.member.clone(),
            time: now.saturating_duration_since(sent.sent),
        });
        waits.chain(at).collect()
    }
}
