//! Features that the sandbox uses, and that Linux 5.15, the oldest supported kernel, lacks.

use crate::priority::has_custom_time_slices;
use crate::snapshot::has_pagemap_scan;
use crate::worker::confine::landlock_abi;

/// An optional feature of Linux. No result depends on it.
#[derive(Debug, serde::Serialize)]
pub struct KernelFeature {
    /// Name of the feature.
    pub name: &'static str,
    /// First version of Linux that has it.
    pub since: &'static str,
    /// Effect of its absence.
    pub effect: &'static str,
    #[serde(skip)]
    probe: fn() -> bool,
}

impl KernelFeature {
    /// Returns the features that the running kernel lacks.
    pub fn missing() -> Vec<Self> {
        FEATURES.into_iter().filter(|feature| !(feature.probe)()).collect()
    }
}

/// Only Node.js depends on Landlock alone. In workers and compilers, seccomp denies all of this.
const FEATURES: [KernelFeature; 6] = [
    KernelFeature {
        name: "Landlock for truncation",
        since: "6.2",
        effect: "the engine v8 is not kept from truncating files",
        probe: || landlock_abi() >= 3,
    },
    KernelFeature {
        name: "PAGEMAP_SCAN",
        since: "6.7",
        effect: "resetting a guest's memory takes longer",
        probe: has_pagemap_scan,
    },
    KernelFeature {
        name: "Landlock for TCP",
        since: "6.7",
        effect: "the engine v8 is not kept from TCP connections",
        probe: || landlock_abi() >= 4,
    },
    KernelFeature {
        name: "Landlock for devices",
        since: "6.10",
        effect: "the engine v8 is not kept from ioctls on devices",
        probe: || landlock_abi() >= 5,
    },
    KernelFeature {
        name: "Landlock scopes",
        since: "6.12",
        effect: "the engine v8 is not kept from signals and abstract sockets",
        probe: || landlock_abi() >= 6,
    },
    KernelFeature {
        name: "custom time slices",
        since: "6.12",
        effect: "a server with busy cores responds later",
        probe: has_custom_time_slices,
    },
];
