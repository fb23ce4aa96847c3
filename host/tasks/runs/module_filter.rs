//! `ModuleFilter`: selects the runs of a module by its digest or the first digits of that, or of a
//! name with all its builds.

use std::collections::HashSet;

use compute_base::digest::Digest;
use compute_jobs::job::{Tenant, Workload};
use compute_jobs::modules::{ModuleKey, ModuleView, NotAName, StoredError};
use compute_runner::WorkloadRunner;

use super::RunsError;
use super::summary::RunSummary;

/// Shortest prefix of a digest that selects a module. Lists show as many digits.
pub const MODULE_DIGITS_MIN: usize = 8;

#[derive(Default)]
pub struct ModuleFilter<'a> {
    name: &'a str,
    /// Whether `name` can be the first digits of a digest too.
    is_prefix: bool,
    /// The modules that have the name now, for one of the tenants.
    present: HashSet<Digest>,
    earlier: HashSet<Digest>,
}

impl<'a> ModuleFilter<'a> {
    pub fn new(
        runner: &WorkloadRunner,
        tenants: &[Tenant],
        name: &'a str,
        is_isolated: bool,
    ) -> Result<Self, RunsError> {
        // Lists end a shortened digest with an ellipsis.
        let name = name.trim_end_matches('…');
        let is_prefix =
            name.len() >= MODULE_DIGITS_MIN && name.chars().all(|it| it.is_ascii_hexdigit());
        let mut filter = Self { name, is_prefix, ..Self::default() };
        let key = Workload::named(name).map(|workload| ModuleKey::Digest(workload.digest()));
        match key.map_or_else(|| name.parse(), Ok)? {
            // The module of a run need not be stored.
            ModuleKey::Digest(digest) => _ = filter.present.insert(digest),
            // The response must not reveal the private names of other tokens.
            ModuleKey::Name(name) if name.token().is_some() => return Err(NotAName.into()),
            name => {
                let stored = runner.modules().store()?;
                for tenant in tenants {
                    match (ModuleView { stored, tenant, is_isolated }).resolve(&name) {
                        Ok((key, digest)) => {
                            filter.present.insert(digest);
                            filter.earlier.extend(stored.history(&key)?.iter().map(|it| it.digest));
                        }
                        Err(StoredError::NotFound(_)) => {}
                        Err(error) => return Err(error.into()),
                    }
                }
            }
        }
        Ok(filter)
    }

    /// An earlier build may have another name now, so it counts only for a call without a name.
    pub fn admits(&self, run: &RunSummary, module: &Digest) -> bool {
        self.present.contains(module)
            || self.is_prefix && module.to_string().starts_with(self.name)
            || if run.is_called_by_name {
                run.module == self.name
            } else {
                self.earlier.contains(module)
            }
    }

    /// Fails unless a module has the name now. The module of a digest need not be stored.
    pub fn check_stored(&self) -> Result<(), RunsError> {
        if self.present.is_empty() && !self.is_prefix {
            return Err(StoredError::NotFound(self.name.parse()?).into());
        }
        Ok(())
    }
}
