//! In-memory index of the module store: adders, names and shares.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use compute_base::digest::Digest;
use compute_base::shares::Shares;

use super::record::{ModuleRecord, NameRecord, tenant_of};
use super::{Quota, StoredError, StoredTotals};
use crate::job::{Tenant, TokenLimitTable};
use crate::modules::names::ModuleName;

/// All modules and names of a directory. It is read again after a failed write.
#[derive(Clone)]
pub struct ModuleIndex {
    quota: Quota,
    totals: StoredTotals,
    modules: BTreeMap<Digest, Module>,
    names: BTreeMap<ModuleName, OwnedName>,
    /// Shares in use. Each adder of a module has its own share for it.
    counts: Shares<Tenant>,
    bytes: Shares<Tenant>,
}

#[derive(Clone)]
pub struct Module {
    /// Size of the module's file.
    pub bytes: u64,
    /// `None` if the record is damaged.
    pub record: Option<ModuleRecord>,
    pub names: BTreeSet<ModuleName>,
}

/// A name with an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedName {
    pub digest: Digest,
    pub by: Tenant,
}

impl Module {
    /// Returns the tenants that have a share for the module. If the adders are unknown, this is the
    /// owner's tenant.
    pub fn adders(&self) -> Vec<Tenant> {
        self.record.as_ref().map_or_else(
            || vec![Tenant::OWNER],
            |record| record.adders().map(|by| tenant_of(by)).collect(),
        )
    }

    /// Returns the first name. A private name must not reach another adder of the same bytes.
    pub fn shown_name(&self) -> Option<&str> {
        let has_one_adder = self.adders().len() == 1;
        self.names.iter().find(|name| has_one_adder || name.token().is_none()).map(ModuleName::bare)
    }
}

impl ModuleIndex {
    pub fn new(quota: Quota) -> Self {
        let (counts, bytes) = (Shares::new(quota.modules_max), Shares::new(quota.bytes_max));
        let (modules, names) = (BTreeMap::new(), BTreeMap::new());
        Self { quota, totals: StoredTotals::default(), modules, names, counts, bytes }
    }

    pub const fn totals(&self) -> StoredTotals {
        self.totals
    }

    pub fn module(&self, digest: &Digest) -> Option<&Module> {
        self.modules.get(digest)
    }

    pub fn modules(&self) -> impl Iterator<Item = (&Digest, &Module)> {
        self.modules.iter()
    }

    /// Returns the modules after `after`, in the order of their digests.
    pub fn modules_after(
        &self,
        after: Option<&Digest>,
    ) -> impl Iterator<Item = (&Digest, &Module)> {
        let from = after.map_or(Bound::Unbounded, |after| Bound::Excluded(*after));
        self.modules.range((from, Bound::Unbounded))
    }

    pub fn named(&self, name: &ModuleName) -> Option<&OwnedName> {
        self.names.get(name)
    }

    /// Returns the names of a module that a tenant has set, or that are private to it.
    pub fn names_by<'a>(
        &'a self,
        digest: &Digest,
        tenant: &'a Tenant,
    ) -> impl Iterator<Item = &'a ModuleName> + use<'a> {
        let names = self.module(digest).into_iter().flat_map(|module| &module.names);
        names.filter(|name| {
            self.named(name).is_some_and(|named| named.by == *tenant)
                || name.token().is_some_and(|token| tenant.token() == Some(token))
        })
    }

    pub fn bytes_of(&self, tenant: &Tenant) -> u64 {
        self.bytes.held_by(tenant)
    }

    /// Reserves a share for a module that `by` is about to add. A token's own limit replaces the
    /// rule of [`fits_beside_others`] for its bytes.
    pub fn reserve(
        &mut self,
        by: &Tenant,
        bytes: u64,
        limits: &TokenLimitTable,
    ) -> Result<(), StoredError> {
        let StoredTotals { modules: count, bytes: stored } = self.totals;
        let Quota { modules_max, bytes_max } = self.quota;
        let (own_max, held) = (limits.of(by).stored_bytes, self.bytes.held_by(by));
        if let Some(max) = own_max.filter(|max| held + bytes > *max) {
            return Err(StoredError::AboveOwnLimit { bytes: held, more: bytes, max });
        }
        let tokens = if by.token().is_some() { limits.tokens() as u64 } else { 1 };
        let fits = fits_beside_others(&self.counts, by, 1, modules_max, tokens);
        if !fits || self.counts.reserve(by, 1).is_err() {
            return Err(StoredError::TooMany { count, max: modules_max });
        }
        let fits =
            own_max.is_some() || fits_beside_others(&self.bytes, by, bytes, bytes_max, tokens);
        if !fits || self.bytes.reserve(by, bytes).is_err() {
            self.counts.release(by, 1);
            return Err(StoredError::TooLarge { bytes: stored, more: bytes, max: bytes_max });
        }
        Ok(())
    }

    /// Inserts a module that is on disk. `reserved` is the tenant whose share is reserved already.
    /// The other adders' shares are reserved now, even beyond the quota.
    pub fn insert(
        &mut self,
        digest: Digest,
        bytes: u64,
        record: Option<ModuleRecord>,
        reserved: Option<&Tenant>,
    ) {
        let names =
            self.remove(&digest, reserved).map_or_else(BTreeSet::new, |former| former.names);
        let module = Module { bytes, record, names };
        for adder in module.adders().iter().filter(|adder| reserved != Some(adder)) {
            self.counts.restore(adder, 1);
            self.bytes.restore(adder, bytes);
        }
        self.totals.modules += 1;
        self.totals.bytes += bytes;
        self.modules.insert(digest, module);
    }

    /// Removes a module and releases its shares, except the one of `except`. The caller must
    /// remove its names.
    fn remove(&mut self, digest: &Digest, except: Option<&Tenant>) -> Option<Module> {
        let module = self.modules.remove(digest)?;
        for adder in module.adders().iter().filter(|adder| except != Some(adder)) {
            self.counts.release(adder, 1);
            self.bytes.release(adder, module.bytes);
        }
        self.totals.modules -= 1;
        self.totals.bytes -= module.bytes;
        Some(module)
    }

    /// Removes a module and all its names.
    pub fn remove_module(&mut self, digest: &Digest) {
        let names = self.remove(digest, None).map(|module| module.names);
        names.into_iter().flatten().for_each(|name| drop(self.names.remove(&name)));
    }

    /// Inserts a name that is on disk. The owner of a name of version 1 is the module's first
    /// adder.
    pub fn insert_name(&mut self, name: ModuleName, NameRecord { digest, by }: NameRecord) {
        let Some(module) = self.modules.get(&digest) else { return };
        let first =
            || module.record.as_ref().map_or(Tenant::OWNER, |record| tenant_of(&record.added_by));
        let by = by.map_or_else(first, |by| tenant_of(&by));
        self.remove_name(&name);
        if let Some(module) = self.modules.get_mut(&digest) {
            module.names.insert(name.clone());
            self.names.insert(name, OwnedName { digest, by });
        }
    }

    pub fn remove_name(&mut self, name: &ModuleName) {
        if let Some(former) = self.names.remove(name)
            && let Some(module) = self.modules.get_mut(&former.digest)
        {
            module.names.remove(name);
        }
    }
}

/// The first half of the store is for anybody, and the second for tokens within their equal share.
/// So the old builds of a few tokens cannot fill it for many.
fn fits_beside_others(
    used: &Shares<Tenant>,
    by: &Tenant,
    more: u64,
    max: u64,
    tokens: u64,
) -> bool {
    used.reserved() + more <= max / 2 || used.held_by(by) + more <= max / tokens.max(1)
}
