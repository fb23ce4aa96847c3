//! Reads the directory of stored modules: builds the index, and cleans up after a crash.

use std::fs;

use compute_base::digest::Digest;

use super::files::{TEMPORARY, delete, entries};
use super::index::ModuleIndex;
use super::{StoredError, StoredModules};
use crate::modules::ModuleKey;

impl StoredModules {
    pub(super) fn scan(&self) -> Result<ModuleIndex, StoredError> {
        let mut index = ModuleIndex::new(self.quota);
        for digest in entries(&self.directory)?
            .iter()
            .filter_map(|name| name.strip_suffix(".json")?.parse().ok())
        {
            let bytes = fs::metadata(self.wasm_path(&digest)).map_or(0, |metadata| metadata.len());
            match self.record(&digest) {
                Ok(record) => index.insert(digest, bytes, Some(record), None),
                Err(StoredError::NotFound(_)) => {}
                Err(_) => index.insert(digest, bytes, None, None),
            }
        }
        for name in
            entries(&self.directory.join("names"))?.iter().filter_map(|name| name.parse().ok())
        {
            if let Some(named) = self.named(&name)? {
                index.insert_name(name, named);
            }
        }
        Ok(index)
    }

    /// Returns a message for each name that leads to no module.
    pub fn damaged_names(&self) -> Result<Vec<String>, StoredError> {
        let mut problems = Vec::new();
        for name in entries(&self.directory.join("names"))?.iter().flat_map(|name| name.parse()) {
            if self.named(&name)?.is_none_or(|it| self.find(&ModuleKey::Digest(it.digest)).is_err())
            {
                problems.push(format!(
                    "`{}` names no stored module; add the module again, or remove that file",
                    self.name_path(&name).display()
                ));
            }
        }
        Ok(problems)
    }

    /// Removes the leftovers of a crash.
    pub(super) fn remove_leftovers(&self) -> Result<(), StoredError> {
        for name in entries(&self.directory)? {
            let module = name.strip_suffix(".wasm").map(str::parse::<Digest>);
            let is_leftover = module.map_or_else(
                || name.starts_with(TEMPORARY),
                |digest| digest.map_or(true, |digest| !self.contains(&digest)),
            );
            if is_leftover {
                delete(&self.directory.join(name))?;
            }
        }
        let names = self.directory.join("names");
        entries(&names)?
            .iter()
            .filter(|name| name.starts_with(TEMPORARY))
            .try_for_each(|name| delete(&names.join(name)))
    }
}
