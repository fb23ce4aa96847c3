//! The owners of a stored module: its adders, and those whose names lead to it. Equal bytes are
//! stored once, so a digest alone does not say whose module is meant.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use compute_base::digest::Digest;

use super::index::ModuleIndex;
use super::{ModuleView, StoredError, StoredModules};
use crate::job::Tenant;
use crate::modules::{ModuleKey, ModuleName};

impl StoredModules {
    /// Returns the one owner of a name, or all owners of a digest.
    pub fn owners(&self, key: &ModuleKey) -> Result<Vec<Tenant>, StoredError> {
        let digest = self.find(key)?;
        let mut owners = self.read_index(|index| match key {
            ModuleKey::Name(name) => Vec::from_iter(owner_of(index, name)),
            ModuleKey::Digest(_) => index.module(&digest).map_or_else(Vec::new, |module| {
                let of_names = module.names.iter().filter_map(|name| owner_of(index, name));
                of_names.chain(module.adders()).collect()
            }),
        })?;
        if owners.is_empty() && self.workload_of(&digest).is_some() {
            owners.push(Tenant::OWNER);
        }
        owners.sort_by(|one, other| one.token().cmp(&other.token()));
        owners.dedup();
        Ok(owners)
    }

    /// Returns whether a tenant has a name for a module.
    pub fn is_named_by(&self, digest: &Digest, tenant: &Tenant) -> Result<bool, StoredError> {
        self.read_index(|index| index.names_by(digest, tenant).next().is_some())
    }

    /// Returns true only if a module was added in `period`, and has kept its adders since its end.
    pub fn has_same_adders_since(&self, digest: &Digest, period: Range<SystemTime>) -> bool {
        let written = self.record_path(digest).metadata().and_then(|file| file.modified());
        let (Ok(written), Ok(record)) = (written, self.record(digest)) else { return false };
        let added = SystemTime::UNIX_EPOCH + Duration::from_millis(record.added_unix_ms);
        period.start <= added && written < period.end
    }
}

impl ModuleView<'_> {
    /// Returns the owners whose module the caller may mean by `key`. For a digest, that is the
    /// caller itself, or else the node's owner, or else any owner that the caller sees.
    pub fn owners_meant(&self, key: &ModuleKey) -> Result<Vec<Tenant>, StoredError> {
        let owners = self.stored.owners(&self.resolve(key)?.0)?;
        let nearest = [self.tenant, &Tenant::OWNER].into_iter().find(|it| owners.contains(it));
        Ok(match nearest {
            Some(owner) => vec![owner.clone()],
            None if self.is_isolated => Vec::new(),
            None => owners,
        })
    }
}

/// A private name belongs to its token, even if the node's owner has set it.
fn owner_of(index: &ModuleIndex, name: &ModuleName) -> Option<Tenant> {
    let named = index.named(name)?;
    name.token().map_or_else(|| Some(named.by.clone()), |token| token.parse().ok())
}
