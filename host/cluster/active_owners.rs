//! Active owners of a cluster: the subscription of each, and the rate limit of its heartbeats.

use std::collections::HashMap;

use tokio::task::JoinSet;

use crate::job::OwnerName;

/// Heartbeats of one owner that are accepted in a second. Each member sends one every two seconds,
/// and one for each node that starts.
const BEATS_MAX: u32 = 2_000;

/// The owners whose members send heartbeats. Each has a subscription of its own for its reports, so
/// if one owner sends too many, the client library drops only that owner's.
#[derive(Default)]
pub struct ActiveOwners(HashMap<OwnerName, ActiveOwner>);

#[derive(Default)]
struct ActiveOwner {
    /// Heartbeats since the last check.
    heartbeats: u32,
    /// The task that takes the reports. It ends when this is dropped.
    reports: JoinSet<()>,
}

impl ActiveOwners {
    /// Returns whether a heartbeat of `owner` is accepted.
    pub fn count_beat(&mut self, owner: &OwnerName) -> bool {
        let active = self.0.entry(owner.clone()).or_default();
        active.heartbeats += 1;
        if active.heartbeats == BEATS_MAX {
            tracing::warn!(%owner, "an owner's members send more than {BEATS_MAX} heartbeats a second");
        }
        active.heartbeats < BEATS_MAX
    }

    pub fn has_reports(&self, owner: &OwnerName) -> bool {
        self.0.get(owner).is_some_and(|active| !active.reports.is_empty())
    }

    /// Spawns the task that takes the reports of `owner`.
    pub fn set_reports(
        &mut self,
        owner: &OwnerName,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        // No owner: one task.
        self.0.entry(owner.clone()).or_default().reports.spawn(task);
    }

    /// Forgets the owners that have sent no heartbeat since the last check and that have no member.
    pub fn check(&mut self, has_member: impl Fn(&OwnerName) -> bool) {
        self.0.retain(|owner, active| {
            std::mem::take(&mut active.heartbeats) > 0 || has_member(owner)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn heartbeats_of_an_owner_are_rate_limited() {
        let (mut owners, [anna, bob]) =
            (ActiveOwners::default(), ["anna", "bob"].map(|owner| owner.parse().unwrap()));
        let heartbeats = (0..2 * BEATS_MAX).filter(|_| owners.count_beat(&anna)).count();
        assert_eq!(heartbeats as u32, BEATS_MAX - 1);
        assert!(owners.count_beat(&bob));
        owners.set_reports(&anna, std::future::pending());
        owners.check(|_| false);
        assert!(owners.count_beat(&anna) && owners.has_reports(&anna), "the next second");
        owners.check(|owner| *owner == anna);
        owners.check(|owner| *owner == anna);
        assert_eq!(owners.0.len(), 1, "bob is silent and has no member");
        owners.check(|_| false);
        assert!(!owners.has_reports(&anna));
    }
}
