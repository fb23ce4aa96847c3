//! The earlier builds of a name. Each has a line `DIGEST UNIX_MS` at the end of the name's file,
//! the latest first.

use compute_base::digest::Digest;
use compute_interface::schema::DigestSchema;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::files::{read_up_to, sync, write_whole};
use super::index::ModuleIndex;
use super::record::{NameRecord, RECORD_BYTES_MAX, tenant_of};
use super::{NameClaim, StoredError, StoredModules, check_name};
use crate::job::Tenant;
use crate::modules::{ModuleKey, ModuleName};

/// Most earlier builds that a name remembers. Older ones stay stored, under their digests.
const BUILDS_MAX: usize = 1_000;

/// A stored module that had a name before the present one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EarlierBuild {
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
    pub added_unix_ms: u64,
    /// The last time at which the name moved to another module.
    pub replaced_unix_ms: u64,
}

/// The result of a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameMove {
    pub digest: Digest,
    /// The module to which the name referred before, if that was another one.
    pub renamed: Option<Digest>,
}

/// A line of the history.
pub struct HistoryLine {
    pub digest: Digest,
    pub(super) replaced_unix_ms: u64,
}

impl HistoryLine {
    fn parse(line: &str) -> Option<Self> {
        let (digest, time) = line.split_once(' ')?;
        Some(Self { digest: digest.parse().ok()?, replaced_unix_ms: time.parse().ok()? })
    }
}

impl StoredModules {
    /// Returns the modules that had a name before, the latest first. A digest has no history.
    pub fn history(&self, key: &ModuleKey) -> Result<Vec<HistoryLine>, StoredError> {
        let ModuleKey::Name(name) = key else { return Ok(Vec::new()) };
        let text = read_up_to(&self.name_path(name), RECORD_BYTES_MAX)?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&text).lines().skip(2).filter_map(HistoryLine::parse).collect())
    }

    /// Returns those of them that are still stored, and that `by` has added, if it is given.
    pub fn earlier_builds(
        &self,
        key: &ModuleKey,
        by: Option<&str>,
    ) -> Result<Vec<EarlierBuild>, StoredError> {
        let mut builds = Vec::new();
        for HistoryLine { digest, replaced_unix_ms } in self.history(key)? {
            match self.record(&digest) {
                Ok(record) if by.is_none_or(|by| record.is_added_by(by)) => {
                    // Of two uploads at once, the one that began later may be stored first.
                    let added_unix_ms = record.added_unix_ms.min(replaced_unix_ms);
                    builds.push(EarlierBuild { digest, added_unix_ms, replaced_unix_ms });
                }
                Err(error @ StoredError::Io { .. }) => return Err(error),
                _ => {}
            }
        }
        Ok(builds)
    }

    /// Moves a name to a stored module, by default to the latest earlier build of its owner. The
    /// name keeps its owner, and a token's name leads only to a module of that token. Returns
    /// `None` if there is no such module.
    pub fn roll_back(
        &self,
        claim: NameClaim<'_>,
        to: Option<Digest>,
        by: &str,
        now_ms: u64,
    ) -> Result<Option<NameMove>, StoredError> {
        let name = claim.name;
        let key = ModuleKey::Name(claim.name.clone());
        self.change(|index| {
            let named = self.named(name)?.ok_or_else(|| StoredError::NotFound(key.clone()))?;
            check_name(index, claim, &tenant_of(by))?;
            let owner =
                named.by.map_or_else(|| self.record(&named.digest).map(|it| it.added_by), Ok)?;
            let adder = Some(&*owner).filter(|owner| tenant_of(owner) != Tenant::OWNER);
            let latest = self.earlier_builds(&key, Some(&owner))?.first().map(|build| build.digest);
            let is_allowed = |digest: &Digest| {
                let record = index.module(digest).and_then(|module| module.record.as_ref());
                record.is_some_and(|record| adder.is_none_or(|adder| record.is_added_by(adder)))
            };
            let Some(digest) = to.or(latest).filter(is_allowed) else { return Ok(None) };
            // A damaged build must not replace one that works.
            self.read_stored(&digest)?;
            let renamed = self.assign_name(index, name, &digest, &owner, now_ms)?;
            Ok(Some(NameMove { digest, renamed }))
        })
    }

    /// Moves a name of `by` from the first build to the second. Returns false if the name has
    /// a third build by now, or the second one is gone.
    pub fn replace_build(
        &self,
        name: &ModuleName,
        [from, to]: [Digest; 2],
        by: &str,
        now_ms: u64,
    ) -> Result<bool, StoredError> {
        self.change(|index| {
            if index.named(name).is_none_or(|it| ![from, to].contains(&it.digest))
                || index.module(&to).is_none()
            {
                return Ok(false);
            }
            self.assign_name(index, name, &to, by, now_ms).map(|_| true)
        })
    }

    /// Returns the module to which the name referred before, if that was another one.
    pub(super) fn assign_name(
        &self,
        index: &mut ModuleIndex,
        name: &ModuleName,
        digest: &Digest,
        by: &str,
        now_ms: u64,
    ) -> Result<Option<Digest>, StoredError> {
        let former = index.named(name);
        if former.is_some_and(|former| former.digest == *digest && former.by == tenant_of(by)) {
            return Ok(None);
        }
        let renamed = former.map(|former| former.digest).filter(|former| former != digest);
        let replaced = renamed.map(|digest| HistoryLine { digest, replaced_unix_ms: now_ms });
        let history = replaced.into_iter().chain(self.history(&ModuleKey::Name(name.clone()))?);
        let mut text = NameRecord::text(digest, by);
        for line in history.filter(|line| line.digest != *digest).take(BUILDS_MAX) {
            text += &format!("{} {}\n", line.digest, line.replaced_unix_ms);
        }
        write_whole(&self.name_path(name), text.as_bytes())?;
        sync(&self.directory.join("names"))?;
        index.insert_name(name.clone(), NameRecord { digest: *digest, by: Some(by.to_owned()) });
        Ok(renamed)
    }
}
