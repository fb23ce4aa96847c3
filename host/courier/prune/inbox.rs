//! The part of `prune` in the inbox: it finds the copies of files, and removes old files of `.kept`
//! and `.versions`.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use compute_folders::databases::{
    DATABASE, SHARED_INDEX, database_of, files_of, is_database, is_in_use,
};
use compute_folders::{KEPT, VERSIONS, digest_at};

use super::Pruning;
use crate::Peer;
use crate::args::PruneArguments;
use crate::digest::Digest;
use crate::events::CourierEvent;
use crate::file_tree::{walk, walk_named};
use crate::inbox::kept_prefix;
use crate::storage::{entries, if_exists};
use crate::store::ReceivedFolder;
use crate::wire::{BundleName, CourierFileId};

impl<F: FnMut(CourierEvent)> Pruning<'_, F> {
    pub(super) fn prune_inbox(&mut self, inbox: &Path, peer: &Peer) -> anyhow::Result<()> {
        self.add_copies(&inbox.join(peer.name.as_str()))?;
        let all = inbox.join(KEPT).join(peer.name.as_str());
        let kept: io::Result<BTreeSet<PathBuf>> = entries(&all)?.map(|it| Ok(it?.path())).collect();
        let old = all.join(kept_prefix(0))..all.join(kept_prefix(self.before_ms + 1));
        for directory in kept?.into_iter().rev() {
            match old.contains(&directory) {
                true => self.prune_kept(&directory, peer)?,
                false => self.add_copies(&directory)?,
            }
        }
        // The kept files that stay are copies too.
        self.retained.clear();
        Ok(())
    }

    fn add_copies(&mut self, directory: &Path) -> io::Result<()> {
        if self.arguments.force {
            return Ok(());
        }
        walk(directory, &mut |path, metadata| {
            if !metadata.is_dir() {
                self.copies.extend(digest_at(path));
            }
            Ok(())
        })
    }

    fn prune_kept(&mut self, directory: &Path, peer: &Peer) -> io::Result<()> {
        let PruneArguments { force, dry_run, .. } = self.arguments;
        let mut files = 0;
        let mut bytes = 0;
        let mut has_only_copies = false;
        let mut decided = HashMap::new();
        walk_named(directory, Path::new(""), &mut |path, name, metadata| {
            if metadata.is_dir() {
                return Ok(());
            }
            if !force
                && self.file_stays(path, name, peer, &mut decided).map_err(io::Error::other)?
            {
                has_only_copies = true;
                self.totals.only_copy_bytes += metadata.len();
                return Ok(());
            }
            files += 1;
            bytes += metadata.len();
            if dry_run { Ok(()) } else { fs::remove_file(path) }
        })?;
        if !has_only_copies && !dry_run {
            if_exists(fs::remove_dir_all(directory))?;
        }
        self.note_files(directory, files, bytes);
        Ok(())
    }

    /// A database and its companions stay together. `decided` has the result for each of them that
    /// is yet to be visited.
    fn file_stays(
        &mut self,
        path: &Path,
        name: &Path,
        peer: &Peer,
        decided: &mut HashMap<PathBuf, bool>,
    ) -> anyhow::Result<bool> {
        if let Some(stays) = decided.remove(name) {
            return Ok(stays);
        }
        let owner = database_of(path).zip(database_of(name)).map(|(path, name)| (path.0, name.0));
        let mut candidates = owner.into_iter().chain([(path, name)]);
        let Some((database, of_database)) = candidates.find(|(path, _)| is_database(path)) else {
            return self.stays(name, digest_at(path), peer);
        };
        let mut stays = is_in_use(database);
        let mut others = Vec::new();
        for (slot, (path, other)) in
            files_of(database).iter().zip(files_of(of_database)).enumerate()
        {
            let Ok(found) = path.symlink_metadata() else { continue };
            if slot != SHARED_INDEX && found.len() > 0 {
                let digest = digest_at(path);
                stays |= self.stays(&other, digest, peer)?;
                // A copy of a journal is useless without this database.
                stays |= slot != DATABASE && !self.is_unwanted_version(&other, digest, peer)?;
            }
            others.extend((other != name).then_some(other));
        }
        decided.extend(others.into_iter().map(|other| (other, stays)));
        Ok(stays)
    }

    /// Returns whether a kept file is an only copy, and then counts it among the copies. A former
    /// version is kept whole if its successor has arrived out of order, for example.
    fn stays(&mut self, name: &Path, digest: Option<Digest>, peer: &Peer) -> anyhow::Result<bool> {
        Ok(!self.is_unwanted_version(name, digest, peer)?
            && digest.is_none_or(|digest| self.copies.insert(digest)))
    }

    /// Returns whether `--versions` removes a kept file.
    fn is_unwanted_version(
        &mut self,
        name: &Path,
        digest: Option<Digest>,
        peer: &Peer,
    ) -> anyhow::Result<bool> {
        let mut names = name.iter();
        let folder = names.next().and_then(|name| folder_named(name, peer));
        match folder.zip(digest) {
            Some((folder, digest)) if self.arguments.versions => {
                Ok(self.retention(folder)?.is_former_version(names.as_path(), digest))
            }
            _ => Ok(false),
        }
    }

    /// Removes the parts of former versions by the rule that would remove their increment.
    pub(super) fn prune_versions(&mut self, inbox: &Path, peer: &Peer) -> anyhow::Result<()> {
        for of_folder in entries(&inbox.join(VERSIONS).join(peer.name.as_str()))? {
            let of_folder = of_folder?;
            let Some(folder) = folder_named(&of_folder.file_name(), peer) else { continue };
            for parts in entries(&of_folder.path())? {
                let parts = parts?;
                let Some(id) = parts.file_name().to_str().and_then(|id| id.parse().ok()) else {
                    continue;
                };
                let is_needed = match self.courier.store.increment(&folder, id)? {
                    Some(increment) if !self.is_old(&folder, &increment)? => continue,
                    Some(_) => self.retention(folder)?.needed.contains(&id),
                    None => !self.arguments.versions && !self.arguments.force,
                };
                let (files, bytes) = size_of_files(&parts.path())?;
                if is_needed {
                    self.totals.only_copy_bytes += bytes;
                    continue;
                }
                if !self.arguments.dry_run {
                    if_exists(fs::remove_dir_all(parts.path()))?;
                }
                self.note_files(&parts.path(), files, bytes);
            }
        }
        Ok(())
    }

    fn note_files(&mut self, directory: &Path, files: u64, bytes: u64) {
        if files > 0 {
            self.totals.files += files;
            self.totals.bytes += bytes;
            let path = directory.to_string_lossy().into_owned();
            (self.reply)(CourierEvent::PrunedFiles { path, files, bytes });
        }
    }
}

fn folder_named(name: &OsStr, peer: &Peer) -> Option<ReceivedFolder> {
    let name: BundleName = format!("{}/", name.to_str()?).parse().ok()?;
    Some(ReceivedFolder { carrier: peer.public_key, file: CourierFileId::of_name(&name) })
}

/// Returns the number and the bytes of the files below a directory.
fn size_of_files(directory: &Path) -> io::Result<(u64, u64)> {
    let mut size = (0, 0);
    walk(directory, &mut |_, metadata| {
        if !metadata.is_dir() {
            size = (size.0 + 1, size.1 + metadata.len());
        }
        Ok(())
    })?;
    Ok(size)
}
