//! `ModuleView`: the stored modules as one caller sees them.
//!
//! An isolated token sees its own modules and those of the node's owner. The names that it sets
//! are private, and stored as `NAME@TOKEN`, so that two tokens can use the same name.

use std::cmp::Reverse;

use compute_base::digest::Digest;

use super::index::{Module, ModuleIndex};
use super::list::{Listed, Page};
use super::record::ModuleRecord;
use super::{StoredError, StoredModules, StoredTotals};
use crate::job::{Tenant, built_in_named};
use crate::modules::{ModuleKey, ModuleName};

#[derive(Clone, Copy)]
pub struct ModuleView<'a> {
    pub stored: &'a StoredModules,
    pub tenant: &'a Tenant,
    /// Whether the modules and names of other tokens are hidden.
    pub is_isolated: bool,
}

impl ModuleView<'_> {
    /// Returns the name under which the store keeps a name that the caller sets. A name that the
    /// caller has set without isolation stays one name, with its history.
    pub fn name_to_store(&self, name: &ModuleName) -> ModuleName {
        if !self.is_isolated {
            return name.clone();
        }
        let private = name.private_to(self.tenant);
        if self.owns(name) && !self.owns(&private) { name.clone() } else { private }
    }

    /// Returns the store's key for a key of the caller, and the digest of its module. The caller's
    /// private name takes precedence, unless its uploads move a public one.
    pub fn resolve(&self, key: &ModuleKey) -> Result<(ModuleKey, Digest), StoredError> {
        if let ModuleKey::Name(name) = key {
            let private = ModuleKey::Name(name.private_to(self.tenant));
            match self.stored.find(&private) {
                Ok(digest) if private != *key && (self.is_isolated || !self.owns(name)) => {
                    return Ok((private, digest));
                }
                Ok(_) | Err(StoredError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let digest = self.stored.find(key)?;
        if !self.is_isolated || !self.stored.read_index(|index| self.hides(index, key))? {
            return Ok((key.clone(), digest));
        }
        // Another token's name must not replace a built-in workload, nor hide it.
        let built_in = built_in_named(&key.to_string()).map(|module| module.digest());
        let built_in = built_in.ok_or_else(|| StoredError::NotFound(key.clone()))?;
        Ok((ModuleKey::Digest(built_in), built_in))
    }

    pub fn find(&self, key: &ModuleKey) -> Result<Digest, StoredError> {
        Ok(self.resolve(key)?.1)
    }

    /// Returns the record of a module that [`ModuleView::find`] has returned.
    pub fn record(&self, digest: &Digest) -> Result<ModuleRecord, StoredError> {
        let record = self.stored.record(digest)?;
        let record = record.retain_adders(|adder| self.sees_work_of(adder));
        record.ok_or(StoredError::NotFound(ModuleKey::Digest(*digest)))
    }

    /// Returns the names of a module, in order.
    pub fn names_of(&self, digest: &Digest) -> Result<Vec<ModuleName>, StoredError> {
        self.stored.read_index(|index| {
            index.module(digest).map(|module| self.names(index, module)).unwrap_or_default()
        })
    }

    /// Returns the first name of a stored module, or the name of a built-in one.
    pub fn name_of(&self, digest: &Digest) -> Option<String> {
        match self.stored.workload_of(digest) {
            Some(module) => Some(module.name.to_owned()),
            None => self.names_of(digest).ok()?.first().map(ToString::to_string),
        }
    }

    /// Returns the first `max` modules after `after`, in the order of their digests.
    pub fn page(&self, after: Option<&Digest>, max: usize) -> Result<Page, StoredError> {
        let page = self.stored.inspect(|index| {
            let modules = index.modules_after(after).filter(|(_, module)| self.sees(module));
            let named = |(digest, module): (&Digest, _)| (*digest, self.names(index, module));
            Ok(modules.take(max).map(named).collect())
        });
        Page::of(page?, max, |digest| self.record(digest))
    }

    /// Returns the `max` modules that were added last, newest first, and the totals of all. Modules
    /// with a damaged record come first.
    pub fn newest(&self, max: usize) -> Result<(Vec<Listed>, StoredTotals), StoredError> {
        let added = |module: &Module| {
            module.record.as_ref().map_or(u64::MAX, |record| record.added_unix_ms)
        };
        let (newest, totals) = self.stored.inspect(|index| {
            let mut modules: Vec<_> = index.modules().filter(|(_, one)| self.sees(one)).collect();
            let bytes = modules.iter().map(|(_, module)| module.bytes).sum();
            let totals = StoredTotals { modules: modules.len() as u64, bytes };
            modules.sort_unstable_by_key(|(digest, module)| Reverse((added(module), **digest)));
            let named = |(digest, module): (&Digest, _)| (*digest, self.names(index, module));
            Ok((modules.into_iter().take(max).map(named).collect(), totals))
        })?;
        Ok((Page::of(newest, max, |digest| self.record(digest))?.modules, totals))
    }

    fn owns(&self, name: &ModuleName) -> bool {
        let is_own =
            |index: &ModuleIndex| index.named(name).is_some_and(|it| it.by == *self.tenant);
        self.stored.read_index(is_own).unwrap_or(false)
    }

    fn names(&self, index: &ModuleIndex, module: &Module) -> Vec<ModuleName> {
        let names = module.names.iter().filter(|name| !self.hides_name(index, name));
        names.map(|name| name.as_seen_by(self.tenant)).collect()
    }

    fn hides(&self, index: &ModuleIndex, key: &ModuleKey) -> bool {
        match key {
            ModuleKey::Name(name) => self.hides_name(index, name),
            ModuleKey::Digest(digest) => {
                index.module(digest).is_some_and(|module| !self.sees(module))
                    && self.stored.workload_of(digest).is_none()
            }
        }
    }

    fn hides_name(&self, index: &ModuleIndex, name: &ModuleName) -> bool {
        match name.token() {
            Some(token) => self.is_isolated && self.tenant.token() != Some(token),
            None => index.named(name).is_some_and(|owned| !self.sees_work_of(&owned.by)),
        }
    }

    fn sees(&self, module: &Module) -> bool {
        module.adders().iter().any(|adder| self.sees_work_of(adder))
    }

    fn sees_work_of(&self, adder: &Tenant) -> bool {
        !self.is_isolated || adder == self.tenant || *adder == Tenant::OWNER
    }
}
