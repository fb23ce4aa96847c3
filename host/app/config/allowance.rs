//! Limits of a run whose caller sets none: those of the config, and more for the modules that come
//! with this program.

use std::collections::{BTreeSet, HashMap};

use compute_jobs::job::{AMPLE, Allowance, Placement, Policy, Tenant, TokenLimits};
use compute_runner::defaults::RunDefaults;
use compute_sandbox::limits::Limits;
use toml::de::DeTable;

use super::Config;

impl Config {
    /// Returns the limits of the built-in workloads if `file` sets any; the others stay [`AMPLE`].
    pub(super) fn set_for_built_in(&self, file: &DeTable<'_>) -> Option<Allowance> {
        let or_ample = |name: &str, key: &str, value: u64, ample: u64| {
            let table = file.get(name).and_then(|table| table.get_ref().as_table());
            if table.is_some_and(|table| table.contains_key(key)) { value } else { ample }
        };
        let (set, ample) = (self.limits, AMPLE.limits);
        let limits = Limits {
            gas: or_ample("limits", "gas", set.gas, ample.gas),
            memory_bytes: or_ample("limits", "memory_bytes", set.memory_bytes, ample.memory_bytes),
            output_bytes: or_ample("limits", "output_bytes", set.output_bytes, ample.output_bytes),
            ..set
        };
        let timeout_ms =
            or_ample("compute", "timeout_ms", self.compute.timeout_ms, AMPLE.timeout_ms);
        Some(Allowance { limits, timeout_ms }).filter(|allowance| *allowance != AMPLE)
    }

    pub fn token_limits(&self) -> HashMap<Tenant, TokenLimits> {
        self.tokens.iter().filter_map(|(name, it)| Some((name.parse().ok()?, it.limits))).collect()
    }

    /// Returns the defaults for all runs. A built-in module may use more than an untrusted one.
    pub fn run_defaults(&self) -> RunDefaults {
        let (limits, timeout_ms) = (self.limits, self.compute.timeout_ms);
        let placement = self.cluster.quorum.map_or(Placement::Anywhere, Placement::Quorum);
        let policies = self.tokens.iter().map(|(name, token)| (name.clone(), token.policy.clone()));
        RunDefaults {
            slice_bytes_max: self.compute.slice_bytes_max,
            of_strangers: Allowance { limits, timeout_ms },
            of_built_in: self.of_built_in.unwrap_or(AMPLE),
            earlier_workloads: BTreeSet::new(),
            policy: Policy { placement, ..Policy::default() },
            policies: policies.collect(),
            quorum_max: self.cluster.quorum_max,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_jobs::job::Workload;

    #[test]
    fn modules_of_this_program_obey_limits_that_the_file_sets() {
        let [image, untrusted] = ["image", "transcode"].map(|name| Workload::named(name).unwrap());
        let config = Config::parse("[serve]\nlisten = '127.0.0.1:0'").unwrap();
        assert_eq!(config.run_defaults().allowance(&image), AMPLE);
        assert_eq!(config.run_defaults().allowance(&untrusted).limits, Limits::DEFAULT);
        // The default value, but the owner has decided on it.
        let set = "[limits]\ngas = '100G'\n[compute]\ntimeout_ms = '1m'";
        let config = Config::parse(set).unwrap();
        let Allowance { limits, timeout_ms } = config.run_defaults().allowance(&image);
        assert_eq!((limits.gas, timeout_ms), (Limits::DEFAULT.gas, 60_000));
        assert_eq!(limits.memory_bytes, AMPLE.limits.memory_bytes);
        assert_eq!(config.run_defaults().allowance(&untrusted).timeout_ms, 60_000);
    }
}
