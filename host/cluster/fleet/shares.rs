//! Shares: how many of the recent slices with a quorum each owner got. Without them, owners who
//! work together could offer many machines that reply at once, get most slices, and lie.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::job::OwnerName;

/// Slices after which the numbers are halved, so that the recent ones count most.
const RECENT: u64 = 16_384;
/// Time after which they are halved too. So slices wait a minute at most for owners that take none.
const FORGET_EVERY: Duration = Duration::from_secs(10);

/// Slices that an owner can get beyond its share: one batch.
const AHEAD: u64 = crate::proof::BATCH_MAX as u64;

#[derive(Default)]
pub struct OwnerShares {
    by_owner: HashMap<OwnerName, u64>,
    total: u64,
    halved: Option<Instant>,
}

impl OwnerShares {
    pub fn add(&mut self, owner: &OwnerName, slices: u64) {
        *self.by_owner.entry(owner.clone()).or_default() += slices;
        self.total += slices;
        if self.total >= RECENT {
            self.halve();
        }
    }

    /// Lets time pass.
    pub fn forget(&mut self, now: Instant) {
        if now >= *self.halved.get_or_insert(now) + FORGET_EVERY {
            self.halved = Some(now);
            self.halve();
        }
    }

    fn halve(&mut self) {
        self.by_owner.values_mut().for_each(|slices| *slices /= 2);
        self.by_owner.retain(|_, slices| *slices > 0);
        self.total = self.by_owner.values().sum();
    }

    /// Returns whether an owner can get more: at most twice an equal share, and one batch.
    pub fn has_capacity(&self, owner: &OwnerName, owners: usize) -> bool {
        let own = self.by_owner.get(owner).copied().unwrap_or_default();
        own <= 2 * self.total / owners.max(1) as u64 + AHEAD
    }
}
