//! Limits of a run: what its caller chooses, and what it may use otherwise.

use clap::Args;
use compute_base::quantity::{counts, duration_ms, sizes};
use compute_proof::JobLimits;
use compute_sandbox::limits::Limits;
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// Limits of a built-in workload, unless the config sets another: enough for anything that users
/// bring. A phone's photo can have 200 megapixels; each pixel needs up to 10 bytes of memory, and
/// as AVIF some 10,000 gas. An hour of audio can have a gibibyte. The timeout allows ten
/// nanoseconds per unit of gas, so that a slow machine finishes too.
pub const AMPLE: Allowance = Allowance {
    limits: Limits {
        gas: 10_000_000_000_000,
        memory_bytes: Limits::MEMORY_BYTES_MAX,
        output_bytes: 1 << 30,
        ..Limits::DEFAULT
    },
    timeout_ms: 10_000_000_000_000 / 100_000,
};

/// Limits of a run whose caller sets none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub limits: Limits,
    pub timeout_ms: u64,
}

/// Limits that a caller sets. The defaults decide whatever is missing.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct LimitsChoice {
    /// Gas limit of a run, such as 500M or 2e9 [default: `limits.gas` in the config]
    #[arg(long, value_name = "N", value_parser = counts::<u64>(1..=i64::MAX as u64))]
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    pub gas: Option<u64>,
    /// Memory limit of a run, such as 64MiB [default: `limits.memory_bytes` in the config]
    #[arg(long = "memory", value_name = "BYTES")]
    #[arg(value_parser = sizes(1..=Limits::MEMORY_BYTES_MAX))]
    #[param(minimum = 1, maximum = 4_294_967_296_u64)]
    pub memory_bytes: Option<u64>,
    /// Time limit of a run, such as 30s or 5m; a run that exceeds it proves nothing
    #[arg(long = "timeout", value_name = "TIME", value_parser = duration_ms)]
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    pub timeout_ms: Option<u64>,
}

impl LimitsChoice {
    /// Returns the limits of a run that may use `default`.
    #[must_use]
    pub fn or(&self, default: Allowance) -> Allowance {
        Allowance {
            limits: self.limits_or(default.limits),
            timeout_ms: self.timeout_ms.unwrap_or(default.timeout_ms),
        }
    }

    /// Returns the limits that can change a result.
    #[must_use]
    pub fn limits_or(&self, default: Limits) -> Limits {
        Limits {
            gas: self.gas.unwrap_or(default.gas),
            memory_bytes: self.memory_bytes.unwrap_or(default.memory_bytes),
            ..default
        }
    }
}

/// Returns the limits that a proof names. The limit on the log is `own`, because no proof has it.
pub const fn limits_of(claimed: JobLimits, own: Limits) -> Limits {
    let JobLimits { gas, memory_bytes, output_bytes } = claimed;
    Limits { gas, memory_bytes, output_bytes, ..own }
}
