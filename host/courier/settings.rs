//! Settings of the courier, from the node's owner.

use compute_interface::settings::ListenAddress;
use std::path::PathBuf;

use compute_folders::attributes::PrivateAccess;
use serde::Deserialize;

use crate::key::KeyName;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Default destination: the name of a peer.
    pub destination: Option<KeyName>,
    /// Address of the courier's own listener, if it has one.
    pub listen: Option<ListenAddress>,
    /// Directory in which received bundles appear, relative to the data directory.
    pub inbox: Option<PathBuf>,
    /// The users who get a file in the inbox that its sender has kept private.
    pub private_files: PrivateAccess,
    /// Largest bundle that is sent or received, in bytes.
    pub bundle_bytes_max: u64,
    /// Limits on pending and dead receipts, and on their bundles' bytes. A bundle counts once for
    /// each receipt.
    pub pending_max: u64,
    pub pending_bytes_max: u64,
    /// Limits on stored received bundles, and on their bytes. The inbox may hold as much again.
    pub received_max: u64,
    pub received_bytes_max: u64,
    /// Time after which a receipt expires, unless its sender gives another.
    pub expires_ms: Option<u64>,
    /// Number of bundles that are forwarded at once.
    pub concurrency: u64,
    /// Limit on the wait for a response. The time that a bundle takes is added to it
    /// ([`Pace::sender_wait`](crate::base::pace::Pace::sender_wait)).
    pub timeout_ms: u64,
    /// Credit per mebibyte, and per node that has carried the bundle, including this one.
    pub credit_per_mib: u64,
    pub credit_per_hop: u64,
}

impl Settings {
    pub const CONCURRENCY_MAX: u64 = 1_024;

    /// Returns the lifetime of the owner's receipts. A stick may lie in a drawer for months.
    pub(crate) fn owner_expires_ms(&self) -> u64 {
        self.expires_ms.unwrap_or(365 * DAY_MS)
    }

    /// Returns the longest lifetime of a token's receipts.
    pub(crate) fn token_expires_ms(&self) -> u64 {
        self.expires_ms.unwrap_or(7 * DAY_MS)
    }

    /// Returns the credit for carrying a bundle: the bytes times the rate per mebibyte, rounded
    /// down, plus the hops times the rate per hop.
    pub fn credit(&self, bytes: u64, hops: u8) -> u64 {
        let by_bytes = u128::from(bytes) * u128::from(self.credit_per_mib) / (1 << 20);
        let by_hops = u128::from(hops) * u128::from(self.credit_per_hop);
        u64::try_from(by_bytes + by_hops).unwrap_or(u64::MAX)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            destination: None,
            inbox: None,
            private_files: PrivateAccess::Owner,
            listen: None,
            bundle_bytes_max: 1 << 30,
            pending_max: 10_000_000,
            pending_bytes_max: 64 << 30,
            received_max: 10_000_000,
            received_bytes_max: 64 << 30,
            expires_ms: None,
            concurrency: 32,
            timeout_ms: 30_000,
            credit_per_mib: 1_000,
            credit_per_hop: 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_is_for_bytes_and_hops() {
        let of = |bytes, hops, credit_per_mib, credit_per_hop| {
            let settings = Settings { credit_per_mib, credit_per_hop, ..Settings::default() };
            settings.credit(bytes, hops)
        };
        assert_eq!(of(0, 1, 1_000, 0), 0);
        assert_eq!(of(0, 3, 1_000, 7), 21);
        assert_eq!(of(1 << 20, 1, 1_000, 0), 1_000);
        assert_eq!(of((1 << 20) - 1, 1, 1_000, 0), 999);
        assert_eq!(of(1 << 30, 2, 1_000, 5), 1_024_010);
        assert_eq!(of(u64::MAX, 1, u64::MAX, 0), u64::MAX);
    }
}
