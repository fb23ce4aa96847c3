//! `TokenLimits`: the limits that one token has instead of the node's. No request raises them.

use std::collections::HashMap;
use std::time::Duration;

use clap::Args;
use compute_base::quantity::{counts, duration_ms, sizes};
use compute_base::tenant::Tenant;
use compute_sandbox::limits::Limits;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::allowance::Allowance;

/// The largest number of a config.
const NUMBER_MAX: u64 = i64::MAX as u64;

#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenLimits {
    /// Gas limit of each run of the token, such as 500M [default: that of the node]
    #[arg(long, value_name = "N", value_parser = counts::<u64>(1..=NUMBER_MAX))]
    pub gas: Option<u64>,
    /// Memory limit of each run, such as 64MiB
    #[arg(long = "memory", value_name = "BYTES")]
    #[arg(value_parser = sizes(1..=Limits::MEMORY_BYTES_MAX))]
    pub memory_bytes: Option<u64>,
    /// Limit on the output of each run
    #[arg(long = "output-size", value_name = "BYTES", value_parser = sizes(1..=NUMBER_MAX))]
    pub output_bytes: Option<u64>,
    /// Time limit of each run, such as 200ms or 30s
    #[arg(long = "timeout", value_name = "TIME", value_parser = duration_ms)]
    pub timeout_ms: Option<u64>,
    /// Limit on the token's stored modules and recorded calls together
    #[arg(long = "storage", value_name = "BYTES", value_parser = sizes(1..=NUMBER_MAX))]
    pub stored_bytes: Option<u64>,
}

/// The limits of all tokens, which a reload replaces.
#[derive(Default)]
pub struct TokenLimitTable(RwLock<HashMap<Tenant, TokenLimits>>);

impl TokenLimits {
    /// Returns the limits that are set, by their keys in the config.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let all = [
            ("gas", self.gas),
            ("memory_bytes", self.memory_bytes),
            ("output_bytes", self.output_bytes),
            ("timeout_ms", self.timeout_ms),
            ("stored_bytes", self.stored_bytes),
        ];
        all.into_iter().filter_map(|(key, value)| Some((key, value?)))
    }

    pub fn check(&self) -> Result<(), String> {
        for (key, value) in self.entries() {
            let max = if key == "memory_bytes" { Limits::MEMORY_BYTES_MAX } else { NUMBER_MAX };
            if !(1..=max).contains(&value) {
                return Err(format!("`{key}` is {value}; it must be from 1 to {max}"));
            }
        }
        Ok(())
    }

    /// Returns these limits, and those of `former` that they leave open.
    #[must_use]
    pub fn or(self, former: Self) -> Self {
        Self {
            gas: self.gas.or(former.gas),
            memory_bytes: self.memory_bytes.or(former.memory_bytes),
            output_bytes: self.output_bytes.or(former.output_bytes),
            timeout_ms: self.timeout_ms.or(former.timeout_ms),
            stored_bytes: self.stored_bytes.or(former.stored_bytes),
        }
    }

    /// Returns what a run of the token may use, if those of others may use `of_node`.
    pub fn allowance(&self, of_node: Allowance) -> Allowance {
        let limits = Limits {
            gas: self.gas.unwrap_or(of_node.limits.gas),
            memory_bytes: self.memory_bytes.unwrap_or(of_node.limits.memory_bytes),
            output_bytes: self.output_bytes.unwrap_or(of_node.limits.output_bytes),
            ..of_node.limits
        };
        Allowance { limits, timeout_ms: self.timeout_ms.unwrap_or(of_node.timeout_ms) }
    }

    /// Lowers the limits of a run that are above these.
    pub fn lower(&self, limits: &mut Limits, timeout: &mut Option<Duration>) {
        let lower =
            |value: &mut u64, max: Option<u64>| *value = max.unwrap_or(u64::MAX).min(*value);
        lower(&mut limits.gas, self.gas);
        lower(&mut limits.memory_bytes, self.memory_bytes);
        lower(&mut limits.output_bytes, self.output_bytes);
        *timeout = self.timeout_ms.map(Duration::from_millis).into_iter().chain(*timeout).min();
    }
}

impl From<Allowance> for TokenLimits {
    fn from(Allowance { limits, timeout_ms }: Allowance) -> Self {
        Self {
            gas: Some(limits.gas),
            memory_bytes: Some(limits.memory_bytes),
            output_bytes: Some(limits.output_bytes),
            timeout_ms: Some(timeout_ms),
            stored_bytes: None,
        }
    }
}

impl TokenLimitTable {
    pub fn of(&self, tenant: &Tenant) -> TokenLimits {
        self.0.read().get(tenant).copied().unwrap_or_default()
    }

    pub fn has(&self, tenant: &Tenant) -> bool {
        self.0.read().contains_key(tenant)
    }

    /// Returns the number of tokens, with or without limits.
    pub fn tokens(&self) -> usize {
        self.0.read().len()
    }

    pub fn replace(&self, all: HashMap<Tenant, TokenLimits>) {
        *self.0.write() = all;
    }
}
