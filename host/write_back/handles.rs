//! `TargetHandles`: the open directories of a target. Each is opened from its parent, and checked
//! once, so no path leads through a link or to the files of a node.

use std::cell::RefCell;
use std::collections::HashSet;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::ops::Deref;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::{Context as _, ensure};
use rustix::fs::{FileType, Mode, OFlags};

use super::entry::{EntryHandle, EntryStatus, ExaminedEntry, OpenDirectory};
use super::open_files::OpenInodes;
use super::plan::{name_of, parent_of};
use super::target::TargetDirectory;
use compute_base::node_files::NodeFiles;
use compute_sandbox::is_file_name;
use compute_view::session::is_visible_path;

/// Most open directories. A deeper one replaces the last.
const OPEN_MAX: usize = 128;

/// A directory that is open stays the same if it is renamed. So each transaction has its own
/// handles.
pub struct TargetHandles<'a> {
    target: &'a TargetDirectory,
    nodes: NodeFiles,
    /// The top, and the directories down to the last one that was needed. A plan is sorted, so the
    /// next path shares most of them.
    chain: RefCell<Vec<Rc<OpenDirectory>>>,
    /// The directories that belong to no node.
    checked: RefCell<HashSet<String>>,
}

impl TargetDirectory {
    /// Opens nothing yet.
    pub fn handles(&self) -> TargetHandles<'_> {
        let (nodes, chain, checked) = Default::default();
        TargetHandles { target: self, nodes, chain, checked }
    }
}

impl TargetHandles<'_> {
    /// Returns the place of a path that a guest has chosen.
    pub fn resolve(&self, path: &str) -> anyhow::Result<PathBuf> {
        self.examine(path, &OpenInodes::none())?;
        Ok(self.directory.join(path.trim_end_matches('/')))
    }

    /// Describes the entry at a path, of whichever kind, unless a link leads there.
    pub fn metadata(&self, path: &str) -> Option<Metadata> {
        let found = self.entry(path).ok()??.open(OFlags::PATH).ok()?.metadata().ok();
        found.filter(|it| !it.is_symlink())
    }

    /// Returns `None` if the directory of the path does not exist.
    pub(crate) fn entry(&self, path: &str) -> anyhow::Result<Option<EntryHandle>> {
        let name = name_of(path).trim_end_matches('/');
        self.check_names(path)?;
        Ok(self.open_directory(parent_of(path))?.map(|directory| directory.entry(name)))
    }

    /// Returns what is at a path. Fails if that is a link, or if the path belongs to a node.
    pub(crate) fn examine(
        &self,
        path: &str,
        open: &OpenInodes,
    ) -> anyhow::Result<Option<ExaminedEntry>> {
        let Some(entry) = self.entry(path)? else { return Ok(None) };
        let found = entry.examine(open);
        match &found {
            Some(ExaminedEntry { file: Some(file), .. }) => {
                ensure!(!self.is_users || self.nodes.check(file).is_ok(), of_node(&entry.name));
            }
            _ => drop(self.open_below(&entry)?),
        }
        Ok(found)
    }

    pub(crate) fn open_directory(&self, path: &str) -> anyhow::Result<Option<Rc<OpenDirectory>>> {
        let nearest = self.nearest_directory(path)?;
        Ok((nearest.path == path).then_some(nearest))
    }

    /// Returns the directory at a path, or else the deepest one above it.
    pub(crate) fn nearest_directory(&self, path: &str) -> anyhow::Result<Rc<OpenDirectory>> {
        let mut chain = self.chain.borrow_mut();
        if chain.is_empty() {
            chain.push(Rc::new(self.open_top()?));
        }
        let mut at = chain.iter().rposition(|it| path.starts_with(&it.path)).unwrap_or(0);
        let rest = &path[chain[at].path.len()..];
        if !rest.is_empty() {
            self.check_names(rest)?;
        }
        for name in rest.split_terminator('/') {
            let Some(below) = self.open_below(&chain[at].entry(name))? else { break };
            at = (at + 1).min(OPEN_MAX - 1);
            chain.truncate(at);
            chain.push(Rc::new(below));
        }
        Ok(chain[at].clone())
    }

    /// Closes a directory that is removed.
    pub(crate) fn forget(&self, path: &str) {
        self.chain.borrow_mut().retain(|it| !it.path.starts_with(path));
    }

    /// Returns a view of the open files, which is taken when the first is needed.
    pub(crate) fn open_inodes(&self) -> OpenInodes {
        if self.is_users { OpenInodes::of_processes() } else { OpenInodes::none() }
    }

    fn check_names(&self, path: &str) -> anyhow::Result<()> {
        let mut names = path.strip_suffix('/').unwrap_or(path).split('/');
        ensure!(
            is_visible_path(path) || self.has_hidden_names && names.all(is_file_name),
            "each name must have 1 to 255 bytes, and not begin with a dot; rename or skip it"
        );
        Ok(())
    }

    fn open_top(&self) -> anyhow::Result<OpenDirectory> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = rustix::fs::open(&self.directory, flags, Mode::empty())
            .with_context(|| format!("cannot open `{}`", self.directory.display()))?;
        if self.is_users {
            self.nodes.check(&handle)?;
        }
        let status = EntryStatus::at(&handle, "")?;
        Ok(OpenDirectory::new(String::new(), handle, status))
    }

    /// Returns `None` if the entry is no directory. The name of one that is missing is checked too.
    fn open_below(&self, entry: &EntryHandle) -> anyhow::Result<Option<OpenDirectory>> {
        let name = &entry.name;
        let path = format!("{}{name}/", entry.directory.path);
        let opened = match entry.open(OFlags::PATH).map(OwnedFd::from) {
            Ok(handle) => Some((EntryStatus::at(&handle, "")?, handle)),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error).with_context(|| format!("cannot open `{name}`")),
        };
        let is_link = opened.as_ref().is_some_and(|(it, _)| it.kind() == FileType::Symlink);
        ensure!(!is_link, "`{name}` is a link, and links are not followed; use another name");
        if self.is_users && !self.checked.borrow().contains(&path) {
            // The directories above it are checked, unless it is mounted from another place.
            let mounted = opened.as_ref().filter(|(it, _)| it.is_mount_point() != Some(false));
            let is_of_node = self.nodes.is_data(&self.directory.join(&path))
                || mounted.is_some_and(|(_, handle)| self.nodes.check(handle).is_err());
            ensure!(!is_of_node, of_node(name));
            self.checked.borrow_mut().insert(path.clone());
        }
        let directory = opened.filter(|(status, _)| status.is_directory());
        Ok(directory.map(|(status, handle)| OpenDirectory::new(path, handle, status)))
    }
}

impl Deref for TargetHandles<'_> {
    type Target = TargetDirectory;

    fn deref(&self) -> &TargetDirectory {
        self.target
    }
}

fn of_node(name: &str) -> String {
    format!("`{name}` belongs to a node; use another name")
}
