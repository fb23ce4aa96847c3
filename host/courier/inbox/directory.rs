//! Changes of the inbox's files: a bundle takes its name, and what had that name is kept.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_folders::attributes::PrivateAccess;
use compute_folders::databases::files_of;
use compute_folders::rules::{check_replaceable, is_of_node};
use compute_folders::{KEPT, check_closed, displace_unit, replace_closed};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::STAGING;
use super::space::InboxReservation;
use crate::base::node_files::NodeFiles;
use crate::base::time::timestamp;
use crate::file_tree::{PRIVATE, PinnedDirectory, SHARED, TEMPORARY, TreeLikeness, rename_new};
use crate::key::KeyName;
use crate::storage::if_exists;

/// The inbox while one bundle is published. The owner may remove or replace it between two.
pub struct InboxDirectory {
    pub root: PinnedDirectory,
    pub staging: PinnedDirectory,
    /// Absolute path of the node's state directory.
    state: PathBuf,
    nodes: NodeFiles,
    access: PrivateAccess,
}

/// The directory of a peer's bundles.
pub struct InboxPlace<'a> {
    inbox: &'a InboxDirectory,
    pub directory: PinnedDirectory,
    pub peer: &'a str,
}

/// A new directory `.kept/PEER/TIME-ID`.
pub struct KeptDirectory {
    pub directory: PinnedDirectory,
    /// Its path in the inbox.
    pub path: PathBuf,
}

impl InboxDirectory {
    pub fn open(path: &Path, state: &Path, access: PrivateAccess) -> anyhow::Result<Self> {
        Self::create(path, state, access)
            .with_context(|| format!("cannot use `{}` as the inbox", path.display()))
    }

    fn create(path: &Path, state: &Path, access: PrivateAccess) -> anyhow::Result<Self> {
        let is_new = !path.exists();
        let root = PinnedDirectory::create_all(path)?;
        let nodes = NodeFiles::default();
        if is_of_node(&root, &nodes) {
            if is_new {
                fs::remove_dir(path)?;
            }
            bail!("it belongs to a node's data; name another directory");
        }
        let staging = subdirectory(&root, STAGING, PRIVATE)?;
        // Each writer has a shared lock, so these are leftovers of a crash.
        if staging.0.try_lock().is_ok() {
            for entry in fs::read_dir(staging.join(""))? {
                let entry = entry?;
                if entry.file_name().to_string_lossy().starts_with(TEMPORARY) {
                    fs::remove_dir_all(entry.path())?;
                }
            }
        }
        // On a file system without locks, nobody gets the exclusive one either.
        let _ = staging.0.lock_shared();
        Ok(Self { root, staging, state: std::path::absolute(state)?, nodes, access })
    }

    /// Returns the directory of a peer, unless it belongs to a node.
    pub fn place<'a>(&'a self, peer: &'a KeyName) -> anyhow::Result<InboxPlace<'a>> {
        let peer = peer.as_str();
        let directory = subdirectory(&self.root, peer, SHARED)?;
        let real = directory.join("").canonicalize()?;
        // The way to the node's data may also lead through a link in this directory.
        let is_here = |above: &Path| above.canonicalize().is_ok_and(|it| it.starts_with(&real));
        ensure!(
            !is_of_node(&directory, &self.nodes) && !self.state.ancestors().any(is_here),
            "`{peer}` in the inbox has the data of a node; name another inbox"
        );
        Ok(InboxPlace { inbox: self, directory, peer })
    }
}

impl InboxPlace<'_> {
    pub fn check_replaceable(&self, name: &str) -> anyhow::Result<()> {
        check_replaceable(&self.directory.join(name), &self.inbox.nodes)
            .with_context(|| format!("cannot replace `{}/{name}`", self.peer))
    }

    pub fn create_kept(
        &self,
        reservation: &mut InboxReservation<'_>,
        now_ms: u64,
    ) -> anyhow::Result<KeptDirectory> {
        reservation.add_entry(0)?;
        let mode = self.inbox.access.mode();
        let all = subdirectory(&self.inbox.root, KEPT, mode)?;
        let above = subdirectory(&all, self.peer, mode).context(KEPT)?;
        let (guard, directory) =
            above.create_unique_with(&kept_prefix(now_ms), mode).context(KEPT)?;
        above.flush()?;
        let path =
            Path::new(KEPT).join(self.peer).join(guard.keep().file_name().unwrap_or_default());
        Ok(KeptDirectory { directory, path })
    }

    /// Removes a directory of kept files if it is empty.
    pub fn remove_unused(&self, kept: &Path) {
        if let Some((above, name)) = kept.parent().zip(kept.file_name())
            && let Ok(above) = self.inbox.root.open(above)
        {
            drop(fs::remove_dir(above.join(name)));
        }
    }

    /// Moves `new` here. Its `name` is on disk after a flush of the directory. With `is_unit`, the
    /// journals beside that name are kept too, because they belong to the former database.
    pub fn fill(
        &self,
        name: &str,
        new: &Path,
        is_unit: bool,
        mut reservation: InboxReservation<'_>,
        now_ms: u64,
    ) -> anyhow::Result<()> {
        let path = self.directory.join(name);
        let context = || format!("cannot create `{}/{name}`", self.peer);
        let has_journal = || files_of(&path).iter().any(|it| it.symlink_metadata().is_ok());
        if if_exists(fs::symlink_metadata(&path))?.is_none() && !(is_unit && has_journal()) {
            rename_new(new, &path).with_context(context)?;
            reservation.commit();
        } else if TreeLikeness::of(new, &path) != TreeLikeness::Identical {
            let KeptDirectory { directory: kept, path: of_kept } =
                self.create_kept(&mut reservation, now_ms)?;
            let replace = if is_unit { replace_unit } else { replace };
            if let Err(error) = replace(new, &path, &kept.join(name)) {
                self.remove_unused(&of_kept);
                return Err(error).with_context(context);
            }
            reservation.commit();
            kept.flush()?;
        }
        Ok(())
    }
}

/// Returns the start of the name of a directory in `.kept`. FAT and SMB allow no colon.
pub fn kept_prefix(unix_ms: u64) -> String {
    format!("{}-", timestamp(unix_ms)).replace(':', "")
}

/// Moves `path` to `kept`, and `new` to `path`. The former file is never among the temporary ones,
/// which are removed after a crash.
fn replace(new: &Path, path: &Path, kept: &Path) -> io::Result<()> {
    if check_closed(path)? {
        return replace_closed(new, path, kept);
    }
    rename_new(new, kept)?;
    if renameat_with(CWD, kept, CWD, path, RenameFlags::EXCHANGE).is_ok() {
        return Ok(());
    }
    // On a file system that cannot exchange, the name is missing for a moment.
    fs::rename(kept, new)?;
    fs::rename(path, kept)?;
    rename_new(new, path)
}

fn replace_unit(new: &Path, path: &Path, kept: &Path) -> io::Result<()> {
    displace_unit(path, kept)?;
    if path.is_dir() { replace(new, path, kept) } else { rename_new(new, path) }
}

fn subdirectory(above: &PinnedDirectory, name: &str, mode: u32) -> anyhow::Result<PinnedDirectory> {
    match above.open_or_create(name, mode) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            bail!("`{name}` in the inbox is a link or a file, and must be a directory; move it")
        }
        opened => opened.with_context(|| format!("cannot open `{name}` in the inbox")),
    }
}
