//! Counters per token: resources used, and refusals. The node's owner chooses the names of tokens,
//! so names may be labels. Beyond a limit, tokens share one label.

use std::collections::HashSet;

use parking_lot::Mutex;
use prometheus::{IntCounterVec, Registry};

use super::{MetricFamily, registered};
use crate::base::tenant::Tenant;

/// Limit on tokens with a label of their own: as many as a config can have. Each adds up to seven
/// time series.
pub const TOKEN_LABELS_MAX: usize = 1_000;

/// Labels of the node's owner, and of the tokens beyond [`TOKEN_LABELS_MAX`]. A token of the same
/// name counts with them.
const OWNER: &str = "owner";
const OTHER: &str = "other";

pub struct TokenCounters {
    runs: IntCounterVec,
    gas: IntCounterVec,
    bytes: IntCounterVec,
    refusals: IntCounterVec,
    /// Tokens with a label of their own: the first that made a request.
    labelled: Mutex<HashSet<Tenant>>,
}

impl TokenCounters {
    pub fn new(registry: &Registry) -> Self {
        let counter = |family: &MetricFamily| registered(registry, family.counter());
        let [runs, gas, bytes, refusals] =
            [super::TOKEN_RUNS, super::TOKEN_GAS, super::TOKEN_BYTES, super::TOKEN_REFUSALS]
                .each_ref()
                .map(counter);
        // Creates these series at zero: an increase from a missing series would not be visible.
        [&runs, &gas, &bytes]
            .into_iter()
            .for_each(|counter| drop(counter.with_label_values(&[OWNER])));
        refusals.with_label_values(&[OWNER, "429"]);
        Self { runs, gas, bytes, refusals, labelled: Mutex::default() }
    }

    /// Counts what a request has used: gas, and bytes that were read and hashed.
    pub fn usage(&self, tenant: &Tenant, gas: u64, bytes: u64) {
        let label = self.label(tenant);
        // A request that used no gas was served from a cache.
        if gas > 0 {
            self.runs.with_label_values(&[label]).inc();
        }
        self.gas.with_label_values(&[label]).inc_by(gas);
        self.bytes.with_label_values(&[label]).inc_by(bytes);
    }

    /// Counts a response, if it is a refusal.
    pub fn answer(&self, tenant: &Tenant, status: u16) {
        let status = match status {
            429 => "429",
            503 => "503",
            400..=499 => "4xx",
            500..=599 => "5xx",
            _ => return,
        };
        self.refusals.with_label_values(&[self.label(tenant), status]).inc();
    }

    fn label<'a>(&self, tenant: &'a Tenant) -> &'a str {
        let Some(name) = tenant.token() else { return OWNER };
        let mut labelled = self.labelled.lock();
        if labelled.contains(tenant)
            || (labelled.len() < TOKEN_LABELS_MAX && labelled.insert(tenant.clone()))
        {
            return name;
        }
        OTHER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_above_the_limit_share_a_label() {
        let registry = Registry::new();
        let counters = TokenCounters::new(&registry);
        let count = 3 * TOKEN_LABELS_MAX;
        for round in 1..=2 {
            for n in 0..count {
                let tenant: Tenant = format!("t{n}").parse().unwrap();
                counters.usage(&tenant, 10, 1);
                counters.answer(&tenant, 429);
                counters.answer(&tenant, 200);
            }
            counters.usage(&Tenant::OWNER, 0, 5);
            let gas = |label: &str| counters.gas.with_label_values(&[label]).get();
            let others = (count - TOKEN_LABELS_MAX) as u64;
            assert_eq!(
                (gas("t0"), gas("other"), gas("owner")),
                (10 * round, 10 * others * round, 0)
            );
            assert_eq!(
                counters.refusals.with_label_values(&["other", "429"]).get(),
                others * round
            );
            assert_eq!(counters.runs.with_label_values(&["t99"]).get(), round);
            assert_eq!(counters.bytes.with_label_values(&["owner"]).get(), 5 * round);
        }
        let series: usize = registry.gather().iter().map(|family| family.get_metric().len()).sum();
        assert!(series <= 4 * (TOKEN_LABELS_MAX + 2), "{series}");
    }
}
