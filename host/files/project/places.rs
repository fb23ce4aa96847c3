//! `Project`: the places of the user's directories in the guest's tree. It reads no file.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_base::node_files::NodeFiles;
use compute_interface::exclude::ExcludePatterns;
use compute_interface::terminal::print_error;
use compute_sandbox::process::{DirectoryAccess, ObservedEntry};

use super::mounts::{self, GuestDirectory, IN_GIT, ProjectMount};
use crate::git::is_git;
use crate::tree_filter::TreeFilter;

pub struct Project {
    /// The directories that are no link to another one.
    pub mounts: Vec<ProjectMount>,
    /// The guest's path of each other one, and the path to which it leads.
    links: Vec<(PathBuf, PathBuf)>,
    pub(super) patterns: ExcludePatterns,
}

impl Project {
    pub fn open(directories: &[GuestDirectory], filter: &TreeFilter) -> anyhow::Result<Self> {
        let all = mounts::in_order(directories, filter)?;
        let places = Vec::from_iter(all.iter().map(|it| it.directory.guest.clone()));
        let patterns = filter.patterns()?;
        let nodes = NodeFiles::default();
        let mut project = Self { mounts: Vec::new(), links: Vec::new(), patterns };
        for mount in all {
            let context = || format!("cannot give `{}` to a guest", mount.directory.host.display());
            nodes.check_path(&mount.real).with_context(context)?;
            match project.first_place(&mount, &places) {
                Some(first) => project.links.push((mount.directory.guest, first)),
                None => project.mounts.push(mount),
            }
        }
        mounts::check_links(&project.links, &places)?;
        Ok(project)
    }

    /// Returns another path at which the guest has a directory already, with the same access.
    fn first_place(&self, new: &ProjectMount, places: &[PathBuf]) -> Option<PathBuf> {
        let around = self.mounts.iter().filter(|it| new.real.starts_with(&it.real));
        let outer = around.max_by_key(|it| it.real.iter().count())?;
        let top = &outer.directory.guest;
        let below = new.real.strip_prefix(&outer.real).ok()?;
        let place = top.join(below);
        let takes_place = |it: &PathBuf| place.starts_with(it) && !top.starts_with(it);
        let is_there = outer.directory.is_read_only == new.directory.is_read_only
            && below.to_str().is_some()
            && (below.is_empty() || self.omits(outer, below, true).is_none())
            && !places.iter().any(takes_place);
        is_there.then_some(place)
    }

    /// Refuses a pattern that names a file of the tree by another path than a pattern needs.
    pub fn check_patterns(&self, directories: &[GuestDirectory]) -> anyhow::Result<()> {
        self.patterns.check_unmatched(&Vec::from_iter(directories.iter().map(|it| &*it.host)))
    }

    /// Tells of files that the user cannot expect to be missing.
    pub fn print_notes(&self) {
        for out in self.mounts.iter().filter_map(ProjectMount::out_with_other_files) {
            let out = out.display();
            print_error(
                "note",
                &format_args!("the guest lacks all files of `{out}`, which is --out"),
            );
        }
    }

    /// Returns the mount that has a path of the guest, and the path below it.
    pub fn mount_of<'a>(&self, guest: &'a Path) -> Option<(&ProjectMount, &'a Path)> {
        let below = |mount: &ProjectMount| guest.strip_prefix(&mount.directory.guest).ok();
        let found = self.mounts.iter().filter_map(|mount| Some((mount, below(mount)?)));
        found.min_by_key(|(_, below)| below.as_os_str().len())
    }

    /// Returns a path of the guest as its user knows it.
    pub fn shown(&self, guest: &Path) -> PathBuf {
        let shown = self.mount_of(guest).map(|(mount, below)| mount.shown(below));
        let shown = shown.unwrap_or_else(|| Path::new("/").join(guest));
        if shown.is_empty() { ".".into() } else { shown }
    }

    /// Returns whether a path of the guest is that of a mount, or leads to one.
    pub fn is_above_mount(&self, guest: &Path) -> bool {
        self.places().any(|place| place.starts_with(guest))
    }

    /// Returns why a path below a mount is one that no guest may write.
    pub fn omits(&self, mount: &ProjectMount, below: &Path, is_directory: bool) -> Option<&str> {
        if mount.real.iter().chain(below).any(is_git) {
            return Some(IN_GIT);
        }
        let mut paths = below.ancestors().take_while(|path| !path.is_empty());
        paths.find_map(|path| mount.omits(path, is_directory || path != below, &self.patterns))
    }

    pub(super) fn places(&self) -> impl Iterator<Item = &Path> {
        let of_mounts = self.mounts.iter().map(|mount| &*mount.directory.guest);
        of_mounts.chain(self.links.iter().map(|(link, _)| &**link))
    }

    /// Returns the entry at a path of the guest, where the directory around it has `on_disk`.
    pub(super) fn entry_at(
        &self,
        guest: &Path,
        on_disk: Option<ObservedEntry>,
    ) -> Option<ObservedEntry> {
        if let Some((link, first)) = self.links.iter().find(|(link, _)| link == guest) {
            return Some(link_entry(link, first));
        }
        if let Some(mount) = self.mounts.iter().find(|it| it.directory.guest == guest) {
            return Some(directory_entry(mount));
        }
        let needs_directory = guest.is_empty() || self.is_above_mount(guest);
        match on_disk {
            Some(ObservedEntry::Directory(_)) => on_disk,
            _ if needs_directory => Some(ObservedEntry::Directory(DirectoryAccess::Implied)),
            _ => on_disk,
        }
    }

    /// Returns the entry of a directory below a mount, which may be the top of another one.
    pub(super) fn directory_below(&self, mount: &ProjectMount, below: &Path) -> ObservedEntry {
        let real = mount.real.join(below);
        match self.mounts.iter().find(|other| other.real == real) {
            Some(other) => link_entry(&mount.directory.guest.join(below), &other.directory.guest),
            None => directory_entry(mount),
        }
    }
}

const fn directory_entry(mount: &ProjectMount) -> ObservedEntry {
    ObservedEntry::Directory(match mount.directory.is_read_only {
        true => DirectoryAccess::ReadOnly,
        false => DirectoryAccess::Writable,
    })
}

fn link_entry(link: &Path, first: &Path) -> ObservedEntry {
    ObservedEntry::Link(mounts::link_target(link, first).to_string_lossy().into_owned())
}
