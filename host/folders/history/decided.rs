//! The current entries of a folder, for a walk from its newest increment to its oldest.

use std::collections::HashMap;
use std::path::PathBuf;

use crate::manifest::FolderEntry;

/// The paths that later entries have listed, and whether each is a directory.
#[derive(Default)]
pub struct DecidedPaths(HashMap<PathBuf, bool>);

impl DecidedPaths {
    /// Returns false if a later entry has overruled this one.
    pub fn add(&mut self, entry: &FolderEntry) -> bool {
        let path = entry.path();
        let is_overruled =
            self.0.contains_key(path) || path.ancestors().any(|it| self.0.get(it) == Some(&false));
        if !is_overruled {
            self.0.insert(path.to_owned(), entry.is_directory());
        }
        !is_overruled
    }
}
