//! The state of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use compute_market::Money;
use serde::{Deserialize, Serialize};

use super::connection::ClusterAddress;
use super::fleet::{MemberStatus, WaitingSlices};
use crate::job::OwnerName;
use crate::runner::Earnings;

/// Numbers of runs at members and of audits, since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterCounts {
    pub proved: u64,
    pub deadline: u64,
    pub failed: u64,
    pub audited_true: u64,
    pub audited_false: u64,
}

/// The state of a cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub servers: ClusterAddress,
    /// `None` while the node is not connected.
    pub server_version: Option<String>,
    /// Why the node does not use the server that it has reached.
    pub refusal: Option<String>,
    pub members: Vec<MemberStatus>,
    /// Slices that wait for a member, by their tokens.
    pub waiting: Vec<WaitingSlices>,
    /// Owners whose members get no work, with the reasons.
    pub expelled: BTreeMap<OwnerName, String>,
    /// Sums that the owners have earned, also those whose machines have left.
    pub earnings: BTreeMap<OwnerName, Earnings>,
    /// Their amounts without rounding.
    pub exact_earnings: BTreeMap<OwnerName, Money>,
    /// Prices at which the node loses money.
    pub warnings: BTreeSet<String>,
}

impl ClusterStatus {
    pub fn earned_by(&self, owner: &OwnerName) -> Money {
        self.exact_earnings.get(owner).copied().unwrap_or_default()
    }
}
