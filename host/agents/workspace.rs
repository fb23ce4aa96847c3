//! `Workspace`: the user's directory of a session. A guest gets a copy of its visible files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};

use crate::journal::{Journal, write_file};
use crate::leaks::LeakWatch;
use crate::listing::{FileListing, Lister};
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file::open_regular;
use compute_base::storage::digest_of;
use compute_view::session::{FILES_BYTES_MAX, StepFile, is_visible_path};

pub struct Workspace {
    pub directory: PathBuf,
    pub journal: Journal,
    pub watch: Option<Arc<LeakWatch>>,
    /// Whether files of a node may be below it. A hosted session is itself in a data directory.
    pub is_users: bool,
}

impl Workspace {
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let opened = || {
            NodeFiles::default().check_path(directory)?;
            anyhow::Ok(Self { is_users: true, ..Self::hosted(directory)? })
        };
        opened().with_context(|| format!("cannot use `{}` for a session", directory.display()))
    }

    /// Opens a directory that only this session writes to.
    pub fn hosted(directory: &Path) -> anyhow::Result<Self> {
        let journal = Journal::create(directory)?;
        Ok(Self { directory: directory.to_owned(), journal, watch: None, is_users: false })
    }

    fn is_of_node(&self, nodes: &NodeFiles, path: &Path) -> bool {
        self.is_users && (nodes.is_data(path) || nodes.check_path(path).is_err())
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

    /// Describes the entry at a path, of whichever kind, unless a link leads there.
    pub fn metadata(&self, path: &str) -> Option<fs::Metadata> {
        self.resolve_directory(path).ok()?.metadata().ok()
    }

    /// Returns the digest of a file or directory, as a head has it.
    pub fn digest(&self, path: &str) -> Option<Digest> {
        let target = self.resolve(path).ok()?;
        if path.ends_with('/') {
            return target.is_dir().then(|| Digest::of(b""));
        }
        digest_of(&mut open_regular(&target).ok()?).ok()
    }

    /// Writes an uploaded file, or creates a directory.
    pub fn write(&self, path: &str, content: &[u8]) -> anyhow::Result<()> {
        let target = self.resolve(path)?;
        if path.ends_with('/') {
            ensure!(content.is_empty(), "a name that ends in `/` is that of a directory");
            return Ok(fs::create_dir_all(target)?);
        }
        target.parent().map_or(Ok(()), fs::create_dir_all)?;
        ensure!(!target.is_dir(), "a directory or a special file has this name");
        Ok(write_file(&target, content)?)
    }

    /// Returns the place of a path that a guest has chosen.
    pub fn resolve(&self, path: &str) -> anyhow::Result<PathBuf> {
        ensure!(
            is_visible_path(path),
            "each name must have 1 to 255 bytes, and not begin with a dot; rename or skip it"
        );
        let nodes = NodeFiles::default();
        let mut target = self.directory.clone();
        for name in path.split_terminator('/') {
            target.push(name);
            let remedy = "use another name";
            ensure!(
                !target.is_symlink(),
                "`{name}` is a link, and links are not followed; {remedy}"
            );
            ensure!(!self.is_of_node(&nodes, &target), "`{name}` belongs to a node; {remedy}");
        }
        Ok(target)
    }

    /// Does the same, and accepts the empty path of the top directory.
    pub fn resolve_directory(&self, path: &str) -> anyhow::Result<PathBuf> {
        if path.is_empty() { Ok(self.directory.clone()) } else { self.resolve(path) }
    }
}
