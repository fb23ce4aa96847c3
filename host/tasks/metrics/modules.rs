//! Runs by token and module, and the names of these modules. Clients choose the modules, and those
//! who upload them choose the names. So only the first modules have series of their own, and a name
//! that was once exported stays until the next start.

use std::collections::HashMap;

use compute_base::digest::Digest;
use compute_interface::metrics::{register, registered};
use compute_jobs::job::Tenant;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Registry};

use super::{MODULE_INFO, MODULE_RUNS};

/// Modules of any tokens that get series of their own. Each adds three time series.
const MODULE_LABELS_MAX: usize = 50;
/// Beyond those, a token gets series for so many of its modules.
const TOKEN_MODULES_MAX: usize = 10;

/// Label of all modules beyond the limit, and that of the node's owner.
const OTHER: &str = "other";
const OWNER: &str = "owner";

/// Characters of a digest that stand for the name of a module without one.
const SHORT_DIGEST_CHARS: usize = 12;

pub struct ModuleCounters {
    runs: IntCounterVec,
    labelled: Mutex<LabelledModules>,
}

#[derive(Default)]
struct LabelledModules {
    /// The failed and the successful runs of each. `None` stands for the other modules.
    by_tenant: HashMap<Tenant, HashMap<Option<Digest>, [IntCounter; 2]>>,
    count: usize,
    /// The first name of each module.
    names: HashMap<Digest, String>,
}

impl ModuleCounters {
    pub fn new(registry: &Registry) -> Self {
        let runs = registered(registry, MODULE_RUNS.counter());
        let counters = Self { runs, labelled: Mutex::default() };
        // A scrape has no metric without a series.
        counters.series(OTHER, OTHER, &Tenant::OWNER);
        counters
    }

    /// Counts a run. `name` returns the tenant's name for the module.
    pub fn run(
        &self,
        tenant: &Tenant,
        module: &Digest,
        is_done: bool,
        name: impl FnOnce() -> Option<String>,
    ) {
        let LabelledModules { by_tenant, count, names } = &mut *self.labelled.lock();
        let own = by_tenant.entry(tenant.clone()).or_default();
        let has_room = *count < MODULE_LABELS_MAX || own.len() < TOKEN_MODULES_MAX;
        let key = Some(*module).filter(|module| has_room || own.contains_key(&Some(*module)));
        let counters = own.entry(key).or_insert_with(|| {
            let Some(module) = key else { return self.series(OTHER, OTHER, tenant) };
            let digest = module.to_string();
            let name = name().unwrap_or_else(|| digest[..SHORT_DIGEST_CHARS].to_owned());
            *count += 1;
            names.entry(module).or_insert_with(|| name.clone());
            self.series(&digest, &name, tenant)
        });
        counters[usize::from(is_done)].inc();
    }

    /// Creates both series at zero: an increase from a missing series would not be visible.
    fn series(&self, module: &str, name: &str, tenant: &Tenant) -> [IntCounter; 2] {
        let token = tenant.token().unwrap_or(OWNER);
        ["failed", "done"].map(|it| self.runs.with_label_values(&[module, name, token, it]))
    }

    /// Adds the names to a scrape.
    pub fn register(&self, registry: &Registry) {
        let info = MODULE_INFO.gauge();
        info.with_label_values(&[OTHER, OTHER]).set(1.0);
        let names = self.labelled.lock().names.clone();
        for (module, name) in &names {
            info.with_label_values(&[&module.to_string(), name]).set(1.0);
        }
        register(registry, info);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn module(number: usize) -> Digest {
        Digest::of(&number.to_le_bytes())
    }

    #[test]
    fn no_token_is_lost_among_the_modules_of_others() {
        let registry = Registry::new();
        let counters = ModuleCounters::new(&registry);
        let tokens = Vec::from_iter((0..20).map(|number| format!("t{number}")));
        for token in &tokens {
            for number in 0..2 * MODULE_LABELS_MAX {
                counters
                    .run(&token.parse().unwrap(), &module(number), true, || Some(token.clone()));
            }
        }
        let series = registry.gather()[0].get_metric().len();
        assert_eq!(series, 2 * (MODULE_LABELS_MAX + 19 * TOKEN_MODULES_MAX + tokens.len() + 1));
        let done = |module: &str, name: &str| {
            counters.runs.with_label_values(&[module, name, "t19", "done"])
        };
        assert_eq!(done(&module(9).to_string(), "t19").get(), 1);
        assert_eq!(done(OTHER, OTHER).get(), 90);
    }

    /// Otherwise each new name would be a new time series.
    #[test]
    fn a_renamed_module_has_its_first_name() {
        let counters = ModuleCounters::new(&Registry::new());
        for name in ["first", "second"] {
            counters.run(&Tenant::OWNER, &module(0), false, || Some(name.to_owned()));
        }
        let labels = [&module(0).to_string(), "first", OWNER, "failed"];
        assert_eq!(counters.runs.with_label_values(&labels).get(), 2);
    }
}
