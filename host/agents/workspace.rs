//! `Workspace`: the user's directory of a session. A guest gets a copy of its visible files.

use std::fs;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};

use crate::journal::{Journal, write_file};
use crate::leaks::LeakWatch;
use crate::listing::{FileListing, Lister};
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file::open_regular;
use compute_view::session::{FILES_BYTES_MAX, StepFile};
use compute_write_back::TargetDirectory;

#[cfg(test)]
thread_local! {
    pub static POINTS_UNTIL_KILL: std::cell::Cell<u64> = const { std::cell::Cell::new(u64::MAX) };
}

/// Marks a state on disk at which tests interrupt the write-back.
pub fn kill_point() {
    #[cfg(test)]
    if POINTS_UNTIL_KILL.replace(POINTS_UNTIL_KILL.get().wrapping_sub(1)) == 0 {
        std::panic::resume_unwind(Box::new(()));
    }
}

pub struct Workspace {
    target: TargetDirectory,
    pub journal: Journal,
    pub watch: Option<Arc<LeakWatch>>,
}

impl Workspace {
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let opened = || {
            NodeFiles::default().check_path(directory)?;
            let mut workspace = Self::hosted(directory)?;
            workspace.target.is_users = true;
            anyhow::Ok(workspace)
        };
        opened().with_context(|| format!("cannot use `{}` for a session", directory.display()))
    }

    /// Opens a directory that only this session writes to.
    pub fn hosted(directory: &Path) -> anyhow::Result<Self> {
        let journal = Journal::create(directory)?;
        let target = TargetDirectory {
            directory: directory.to_owned(),
            is_users: false,
            has_hidden_names: false,
            copies: Some(Journal::copies()),
            at_kill_point: kill_point,
        };
        Ok(Self { target, journal, watch: None })
    }

    /// Returns the path by which the user knows the directory.
    pub fn users_path(&self) -> Option<String> {
        let path = std::path::absolute(&self.directory).ok().filter(|_| self.is_users)?;
        path.into_os_string().into_string().ok()
    }

    pub fn list(&self) -> anyhow::Result<FileListing> {
        let nodes = NodeFiles::default();
        let rules = &self.watch.as_ref().map(|it| it.rules.clone()).unwrap_or_default();
        let lister = Lister {
            top: &self.directory,
            rules,
            is_of_node: &|path| self.is_of_node(&nodes, path),
        };
        lister.list().with_context(|| format!("cannot read `{}`", self.directory.display()))
    }

    /// Keeps each listed file in the journal, and returns it as it was kept. One that cannot be
    /// opened is left out.
    pub fn keep(&self, listing: &mut FileListing) -> anyhow::Result<Vec<StepFile>> {
        self.watch.iter().try_for_each(|watch| watch.before_step(listing))?;
        let mut files = Vec::new();
        let mut total = 0;
        for (path, entry) in listing.entries.clone() {
            let file = (!path.ends_with('/')).then(|| open_regular(&self.directory.join(&path)));
            let (bytes, blake3) = match file {
                None => (0, Digest::of(b"")),
                Some(Ok(file)) => {
                    self.journal.keep(file).with_context(|| format!("cannot copy `{path}`"))?
                }
                Some(Err(error)) => {
                    listing.leave_out(&path, &error);
                    continue;
                }
            };
            total += bytes;
            ensure!(total <= FILES_BYTES_MAX, "`{path}` has grown too large meanwhile; call again");
            files.push(StepFile { path, bytes, blake3, modified_unix_ms: entry.modified_unix_ms });
        }
        Ok(files)
    }

    /// Writes an uploaded file, or creates a directory.
    pub fn write(&self, path: &str, content: &[u8]) -> anyhow::Result<()> {
        let target = self.handles().resolve(path)?;
        if path.ends_with('/') {
            ensure!(content.is_empty(), "a name that ends in `/` is that of a directory");
            return Ok(fs::create_dir_all(target)?);
        }
        target.parent().map_or(Ok(()), fs::create_dir_all)?;
        ensure!(!target.is_dir(), "a directory or a special file has this name");
        Ok(write_file(&target, content)?)
    }
}

impl Deref for Workspace {
    type Target = TargetDirectory;

    fn deref(&self) -> &TargetDirectory {
        &self.target
    }
}
