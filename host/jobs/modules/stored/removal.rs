//! The removal of names and modules, and of a tenant's old builds.

use std::cmp::Reverse;
use std::collections::HashMap;

use compute_base::digest::Digest;

use super::files::{delete, sync};
use super::index::ModuleIndex;
use super::{StoredError, StoredModules};
use crate::job::Tenant;
use crate::modules::{ModuleKey, ModuleName};

impl StoredModules {
    /// Removes a name, or with a digest a module and all its names, of any adder. An adder is
    /// removed with its last name, and a module with its last adder. Returns whether it removed
    /// the module. A running guest is not affected.
    ///
    /// With `by`, removes only what that adder added, and with a digest only its own names.
    pub fn remove(&self, key: &ModuleKey, by: Option<&Tenant>) -> Result<bool, StoredError> {
        self.change(|index| self.remove_in(index, key, by))
    }

    /// Returns the builds of a tenant that have none of its names, the latest first. The time of a
    /// build is that at which it was added, or has last lost a name.
    pub fn unnamed_builds(&self, tenant: &Tenant) -> Result<Vec<Digest>, StoredError> {
        let (mut times, mut names) = (HashMap::new(), Vec::new());
        self.read_index(|index| {
            for (digest, module) in index.modules().filter(|(_, it)| it.adders().contains(tenant)) {
                let own = Vec::from_iter(index.names_by(digest, tenant).cloned());
                if own.is_empty() {
                    times.insert(*digest, module.record.as_ref().map_or(0, |it| it.added_unix_ms));
                }
                names.extend(own);
            }
        })?;
        for name in names {
            for line in self.history(&ModuleKey::Name(name))? {
                times.entry(line.digest).and_modify(|it| *it = line.replaced_unix_ms.max(*it));
            }
        }
        let mut builds = Vec::from_iter(times);
        builds.sort_unstable_by_key(|(digest, time)| (Reverse(*time), *digest));
        Ok(builds.into_iter().map(|(digest, _)| digest).collect())
    }

    /// Removes a tenant from the adders of a build, unless that has one of its names by now.
    /// Returns whether it has.
    pub fn remove_unnamed(&self, digest: &Digest, tenant: &Tenant) -> Result<bool, StoredError> {
        self.change(|index| {
            let is_added = index.module(digest).is_some_and(|it| it.adders().contains(tenant));
            if !is_added || index.names_by(digest, tenant).next().is_some() {
                return Ok(false);
            }
            self.remove_in(index, &ModuleKey::Digest(*digest), Some(tenant)).map(|_| true)
        })
    }

    fn remove_in(
        &self,
        index: &mut ModuleIndex,
        key: &ModuleKey,
        by: Option<&Tenant>,
    ) -> Result<bool, StoredError> {
        let digest = self.find(key)?;
        let not_found = || StoredError::NotFound(key.clone());
        let module = index.module(&digest).ok_or_else(not_found)?;
        let owner_of = |name: &ModuleName| index.named(name).map(|owned| &owned.by);
        let (names, leaver): (Vec<ModuleName>, Option<Tenant>) = match key {
            ModuleKey::Name(name) => {
                let owner = owner_of(name).ok_or_else(not_found)?;
                if by.is_some_and(|by| by != owner) {
                    return Err(StoredError::NotOwner(key.clone()));
                }
                (vec![name.clone()], Some(owner.clone()))
            }
            ModuleKey::Digest(_) => {
                let is_own = |name: &&ModuleName| by.is_none() || owner_of(name) == by;
                (module.names.iter().filter(is_own).cloned().collect(), by.cloned())
            }
        };
        if by.is_some_and(|by| names.is_empty() && !module.adders().contains(by)) {
            return Err(StoredError::NotOwner(key.clone()));
        }
        let left: Vec<&ModuleName> =
            module.names.iter().filter(|name| !names.contains(name)).collect();
        let record = match &leaver {
            Some(leaver) if left.iter().any(|name| owner_of(name) == Some(leaver)) => {
                module.record.clone()
            }
            Some(leaver) => module.record.clone().and_then(|record| record.without(leaver)),
            None => None,
        };
        let (is_removed, bytes) = (record.is_none() && left.is_empty(), module.bytes);
        for name in &names {
            delete(&self.name_path(name))?;
            index.remove_name(name);
        }
        sync(&self.directory.join("names"))?;
        if is_removed {
            delete(&self.record_path(&digest))?;
            delete(&self.wasm_path(&digest))?;
            sync(&self.directory)?;
            index.remove_module(&digest);
        } else if let Some(record) = record {
            self.write_record(&digest, &record)?;
            index.insert(digest, bytes, Some(record), None);
        }
        Ok(is_removed)
    }
}
