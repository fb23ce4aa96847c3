//! Runs by module, and the names of these modules. Clients choose the modules, and those who upload
//! them choose the names. So only the first modules have series of their own, and a name that was
//! once exported stays until the next start.

use std::collections::HashMap;

use compute_base::digest::Digest;
use compute_interface::metrics::{register, registered};
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Registry};

use super::{MODULE_INFO, MODULE_RUNS};

/// Limit on modules with series of their own. Each adds three time series.
const MODULE_LABELS_MAX: usize = 50;

/// Label of all modules beyond the limit.
const OTHER: &str = "other";

/// Characters of a digest that stand for the name of a module without one.
const SHORT_DIGEST_CHARS: usize = 12;

pub struct ModuleCounters {
    runs: IntCounterVec,
    /// Modules with series of their own: the first that ran, each with its name once it has one.
    labelled: Mutex<HashMap<Digest, Option<String>>>,
}

impl ModuleCounters {
    pub fn new(registry: &Registry) -> Self {
        let runs = registered(registry, MODULE_RUNS.counter());
        let counters = Self { runs, labelled: Mutex::default() };
        counters.create(OTHER);
        counters
    }

    /// Counts a run of a module. `workload` is `module`, or the name of a guest that comes with the
    /// program.
    pub fn run(&self, module: &Digest, workload: &str, is_done: bool) {
        let digest = module.to_string();
        let label = if self.has_label(module, workload) { &digest } else { OTHER };
        self.runs.with_label_values(&[label, if is_done { "done" } else { "failed" }]).inc();
    }

    fn has_label(&self, module: &Digest, workload: &str) -> bool {
        let mut labelled = self.labelled.lock();
        if labelled.contains_key(module) {
            return true;
        }
        let is_free = labelled.len() < MODULE_LABELS_MAX;
        if is_free {
            labelled.insert(*module, (workload != "module").then(|| workload.to_owned()));
            self.create(&module.to_string());
        }
        is_free
    }

    /// Creates the series at zero: an increase from a missing series would not be visible.
    fn create(&self, label: &str) {
        for result in ["done", "failed"] {
            self.runs.with_label_values(&[label, result]);
        }
    }

    /// Adds the metrics to a scrape. `name_of` returns the current name of a module; it may read
    /// the disk.
    pub fn register(&self, registry: &Registry, name_of: impl Fn(&Digest) -> Option<String>) {
        // Runs must not wait for the disk.
        let mut labelled = self.labelled.lock().clone();
        let unnamed = labelled.iter_mut().filter(|(_, name)| name.is_none());
        unnamed.for_each(|(module, name)| *name = name_of(module));
        let names = MODULE_INFO.gauge();
        names.with_label_values(&[OTHER, OTHER]).set(1.0);
        for (module, name) in &labelled {
            let digest = module.to_string();
            let name = name.as_deref().unwrap_or(&digest[..SHORT_DIGEST_CHARS]);
            names.with_label_values(&[&*digest, name]).set(1.0);
        }
        self.labelled.lock().extend(labelled);
        register(registry, names);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the labels of all series, each as its values in the order of their names.
    fn series(counters: &ModuleCounters, name: &str) -> BTreeSet<Vec<String>> {
        let registry = Registry::new();
        registered(&registry, counters.runs.clone());
        counters.register(&registry, |_| Some(name.to_owned()));
        let families = registry.gather();
        let series = families.iter().flat_map(|family| family.get_metric());
        let values = |metric: &prometheus::proto::Metric| {
            metric.get_label().iter().map(|label| label.value().to_owned()).collect()
        };
        series.map(values).collect()
    }

    #[test]
    fn modules_above_the_limit_share_a_label() {
        let counters = ModuleCounters::new(&Registry::new());
        let module = |number: usize| Digest::of(&number.to_le_bytes());
        for number in 0..3 * MODULE_LABELS_MAX {
            counters.run(&module(number), "module", number % 2 == 0);
        }
        let runs = |label: &str| counters.runs.with_label_values(&[label, "failed"]).get();
        assert_eq!(
            (runs(OTHER), runs(&module(1).to_string()), runs(&module(2).to_string())),
            (MODULE_LABELS_MAX as u64, 1, 0)
        );
        assert_eq!(series(&counters, "a").len(), 3 * (MODULE_LABELS_MAX + 1));
    }

    /// Otherwise each new name would be a new time series.
    #[test]
    fn a_renamed_module_has_its_first_name() {
        let counters = ModuleCounters::new(&Registry::new());
        counters.run(&Digest::of(b""), "module", true);
        counters.run(&Digest::of(b"x"), "transcode", true);
        let first = series(&counters, "first");
        let has_name = |name: &str| first.iter().any(|labels| labels.contains(&name.to_owned()));
        assert!(has_name("first") && has_name("transcode"), "{first:?}");
        assert_eq!(series(&counters, "second"), first);
    }
}
