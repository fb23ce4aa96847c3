//! The root tree of a process up to world 4, which has all files of its directories. Only the check
//! of such a proof needs it.

use std::collections::HashMap;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_interface::exclude::{ExcludePatterns, is_system_file};
use compute_sandbox::process::NODES_MAX;

use super::mounts::{self, GuestDirectory, ProjectMount};
use crate::git::is_git;
use crate::left_out::LeftOut;
use crate::listing::{PackedDirectory, TreePacker, WalkedEntry, check_size, list};
use crate::tree_filter::{TreeFilter, with_remedy};

/// Files of the world that are not from the tree, such as streams, devices and `/tmp`.
const OWN_NODES: usize = 16;

pub fn pack_whole(
    directories: &[GuestDirectory],
    filter: &TreeFilter,
) -> anyhow::Result<PackedDirectory> {
    let packed = ProjectWalk::new(directories, filter)?.pack();
    packed.map_err(|error| with_remedy(error, true)).context("cannot copy the directories of --dir")
}

struct ProjectWalk {
    /// The mounts that are not listed yet; the next one is the last.
    waiting: Vec<ProjectMount>,
    /// The guest's path of each mount.
    places: Vec<PathBuf>,
    /// The guest's path of each listed directory, by its real path.
    listed: HashMap<PathBuf, PathBuf>,
    /// Further paths of listed directories, each with the first path.
    links: Vec<(PathBuf, PathBuf)>,
    patterns: ExcludePatterns,
}

impl ProjectWalk {
    fn new(directories: &[GuestDirectory], filter: &TreeFilter) -> anyhow::Result<Self> {
        let mut waiting = mounts::in_order(directories, filter)?;
        waiting.reverse();
        Ok(Self {
            places: waiting.iter().map(|mount| mount.directory.guest.clone()).collect(),
            waiting,
            listed: HashMap::new(),
            links: Vec::new(),
            patterns: filter.patterns()?,
        })
    }

    fn pack(&mut self) -> anyhow::Result<PackedDirectory> {
        let mut listings = Vec::new();
        while let Some(mount) = self.waiting.pop() {
            if self.enter(mount.real.clone(), mount.directory.guest.clone()) {
                listings.push((self.list(&mount)?, mount));
            }
        }
        mounts::check_links(&self.links, &self.places)?;
        let sized = listings.iter().map(|(entries, it)| (&*it.directory.host, &entries[..]));
        check_size(&Vec::from_iter(sized), NODES_MAX - OWN_NODES)?;

        // A directory must precede the mounts inside it.
        listings.sort_by(|(_, one), (_, other)| one.directory.guest.cmp(&other.directory.guest));
        let mut packer = TreePacker::new();
        packer.has_times = true;
        for (entries, ProjectMount { directory: GuestDirectory { host, guest, .. }, .. }) in
            &listings
        {
            let name = if *guest == Path::new("") { Path::new(".") } else { guest };
            packer.archive.directory(name.as_os_str().as_bytes())?;
            packer.add(host, entries, guest, &mut LeftOut::default())?;
        }
        self.links.sort();
        for (link, first) in &self.links {
            let target = mounts::link_target(link, first);
            packer.archive.link(link.as_os_str().as_bytes(), target.as_os_str().as_bytes())?;
        }
        Ok(packer.finish()?)
    }

    /// Returns whether a directory is new. Otherwise `guest` becomes a link to its first path.
    fn enter(&mut self, real: PathBuf, guest: PathBuf) -> bool {
        let first = self.listed.entry(real).or_insert_with(|| guest.clone());
        let is_new = *first == guest;
        if !is_new {
            self.links.push((guest, first.clone()));
        }
        is_new
    }

    fn list(&mut self, mount: &ProjectMount) -> anyhow::Result<Vec<WalkedEntry>> {
        let mut skips = |below: &Path, is_directory: bool| {
            let real = mount.real.join(below);
            let guest = mount.directory.guest.join(below);
            let is_omitted = mount.omits(below, is_directory, &self.patterns).is_some()
                || below.file_name().is_some_and(is_git)
                || is_system_file(&real);
            if is_omitted || below.to_str().is_none() {
                return true;
            }
            // Another mount takes this place, or needs a directory here.
            let hides = |it: &PathBuf| *it == guest || !is_directory && it.starts_with(&guest);
            self.places.iter().any(hides) || is_directory && !self.enter(real, guest)
        };
        list(&mount.directory.host, &mut skips, &mut LeftOut::default())
    }
}
