//! The files that a merge displaces.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::{FolderMerge, digest_at, split};
use crate::digest::Digest;
use crate::error::{ExtractError, ExtractResult};
use crate::file_tree::{PinnedDirectory, rename_new, walk_named};
use crate::storage::if_exists;

pub(super) struct KeptFile {
    pub directory: Rc<PinnedDirectory>,
    pub path: PathBuf,
    /// Set for a deleted file, which is needless only if the merge writes this digest elsewhere.
    pub renamed: Option<Digest>,
}

impl FolderMerge<'_> {
    /// Keeps a file or link. That is a conflict unless the peer has sent the digest `found`.
    pub(super) fn displace(
        &mut self,
        old: &Path,
        path: &Path,
        found: Option<Digest>,
        former: Option<Digest>,
    ) -> ExtractResult<()> {
        self.keep(old, path)?;
        if self.is_edit(path, found, former) {
            self.site.note_conflict(path);
        }
        Ok(())
    }

    /// Returns whether the receiver has written the file that was `found` at `path`.
    pub(super) fn is_edit(
        &mut self,
        path: &Path,
        found: Option<Digest>,
        former: Option<Digest>,
    ) -> bool {
        let below = path.strip_prefix(self.name).unwrap_or(path);
        let is_former = former.is_some() && former == found;
        !is_former && self.history.is_of_receiver(below, found, self.id)
    }

    /// Keeps a directory. Each file in it that the peer has not sent is a conflict.
    pub(super) fn displace_directory(&mut self, old: &Path, path: &Path) -> ExtractResult<()> {
        let below = path.strip_prefix(self.name).unwrap_or(path);
        let mut edited = Vec::new();
        walk_named(old, below, &mut |found, name, metadata| {
            if !metadata.is_dir() && self.history.is_of_receiver(name, digest_at(found), self.id) {
                edited.push(self.name.join(name));
            }
            Ok(())
        })?;
        self.keep(old, path)?;
        edited.iter().for_each(|path| self.site.note_conflict(path));
        Ok(())
    }

    /// Moves `from` to `path` in the directory of kept files.
    pub(super) fn keep(&mut self, from: &Path, path: &Path) -> ExtractResult<()> {
        let directory = self.kept_directory(&[path.to_owned()])?;
        rename_new(from, &directory.join(split(path).1)).map_err(|error| {
            ExtractError::from(error).context("cannot keep what has its name".into())
        })
    }

    /// Returns the parent of `paths` in a directory of kept files that has none of them.
    pub(super) fn kept_directory(&mut self, paths: &[PathBuf]) -> ExtractResult<PinnedDirectory> {
        let kept = match &mut self.kept {
            Some(kept) => kept,
            none => none.insert(Rc::new(self.site.create_kept()?)),
        };
        let mut directory = kept.open("")?;
        for name in split(&paths[0]).0 {
            if if_exists(directory.open(name))?.is_none() {
                self.site.reserve(0).map_err(ExtractError::Quota)?;
                directory.create(name, self.access.mode())?;
            }
            directory = directory.open(name)?;
        }
        // A directory can follow the edited files that were deleted from it.
        if paths.iter().any(|path| directory.join(split(path).1).symlink_metadata().is_ok()) {
            self.kept = None;
            return self.kept_directory(paths);
        }
        Ok(directory)
    }

    /// Removes the kept files whose successors are on disk. Until then, each may have been the only
    /// copy of pruned content. `prune` removes a copy that stays.
    pub(super) fn remove_needless(&mut self, written: &HashSet<Digest>) {
        for KeptFile { directory, path, renamed } in std::mem::take(&mut self.needless) {
            let remove = |path: &Path, remove: fn(PathBuf) -> io::Result<()>| {
                let (parent, name) = split(path);
                directory.open(parent).and_then(|parent| remove(parent.join(name))).is_ok()
            };
            if renamed.is_none_or(|digest| self.trusts_history && written.contains(&digest))
                && remove(&path, fs::remove_file)
            {
                path.ancestors().skip(1).all(|above| remove(above, fs::remove_dir));
            }
        }
    }
}
