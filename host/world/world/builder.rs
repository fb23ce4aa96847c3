//! `WorldBuilder`: adds the root tree to a new world, and then the files that give way to it.
//!
//! A process has only the directories that its archive lists, as under other runtimes it has only
//! those that it is given. The directories above them, and the node's own, are aliases: a path
//! leads through them, but no listing and no change has them. Of these, only `/tmp` is writable.

use std::collections::BTreeMap;

use super::changes::FirstFiles;
use super::directory::{ContentKind, Inode};
use super::errno::Errno;
use super::file_bytes::FileBytes;
use super::file_time::FileTime;
use super::tree::{Content, ROOT};
use super::{PROCESS_ASSETS, World, WorldStart, WorldVersion, is_file_name};
use crate::archive::{ArchiveContent, ArchiveError, read_archive};
use crate::asset::{Asset, named_assets};

pub(crate) struct WorldBuilder {
    world: World,
    /// The directories that the archive has not listed so far, with their parents and names.
    implied: BTreeMap<Inode, (Inode, Vec<u8>)>,
    /// The listed directories that were added to an implied one, with their parents and paths.
    given: BTreeMap<Inode, (Inode, String)>,
}

impl WorldBuilder {
    pub fn new(start: WorldStart, assets: &[Asset]) -> Self {
        let implied = [(ROOT, (ROOT, Vec::new()))].into();
        Self { world: World::new(start, assets), implied, given: BTreeMap::new() }
    }

    /// Adds an entry of the archive `root`, and the directories above it that are missing.
    pub fn add(
        &mut self,
        names: &[&[u8]],
        content: ArchiveContent,
        root: &Asset,
        time: FileTime,
    ) -> Result<(), Errno> {
        if !names.iter().all(|name| std::str::from_utf8(name).is_ok_and(is_file_name)) {
            return Err(Errno::Invalid);
        }
        // The path `./` means the top directory.
        let Some((name, above)) = names.split_last() else {
            self.implied.remove(&ROOT);
            return Ok(());
        };
        let parent = above.iter().try_fold(ROOT, |parent, name| self.enter(parent, name, time))?;
        let files = &mut self.world.files;
        let content = match content {
            ArchiveContent::Directory => {
                let inode = files.enter_directory(parent, name, time)?;
                self.implied.remove(&inode);
                if self.implied.contains_key(&parent) {
                    let path = format!("/{}", String::from_utf8_lossy(&names.join(&b'/')));
                    self.given.insert(inode, (parent, path));
                }
                return Ok(());
            }
            ArchiveContent::File(part) => {
                Content::File(FileBytes::Packed(root.bytes().clone(), part))
            }
            ArchiveContent::Link(target) => Content::Link(target.into()),
            ArchiveContent::SameFile(path) => {
                let file = files.find(&self::names(&path)).ok_or(Errno::NoEntry)?;
                return match files.node(file).content.kind() {
                    ContentKind::File => files.link(parent, name, file, time),
                    _ => Err(Errno::NoEntry),
                };
            }
        };
        files.create(parent, name, content, time).map(drop)
    }

    /// Returns the directory of this name. A new one is implied.
    fn enter(&mut self, parent: Inode, name: &[u8], time: FileTime) -> Result<Inode, Errno> {
        let is_new = self.world.files.directory(parent)?.find(name).is_none();
        let inode = self.world.files.enter_directory(parent, name, time)?;
        if is_new {
            self.implied.insert(inode, (parent, name.to_vec()));
        }
        Ok(inode)
    }

    /// Completes the world. A file of the node is left out if the tree has its name, or no room.
    pub fn finish(mut self, assets: &[Asset]) -> World {
        if self.world.start.settings.version >= WorldVersion::V4 {
            let _ = self.add_devices();
        }
        if self.world.start.settings.is_process() {
            self.finish_process(assets);
        }
        self.world.last_job_inode = self.world.files.last_inode;
        self.world
    }

    fn add_devices(&mut self) -> Result<(), Errno> {
        let now = self.world.now();
        let directory = self.enter(ROOT, b"dev", now)?;
        for (name, content) in [("null", Content::Null), ("urandom", Content::Random)] {
            let created = self.world.files.create(directory, name.as_bytes(), content, now);
            if created.is_ok() && self.world.start.settings.is_process() {
                self.world.files.unlist(directory, name.as_bytes());
            }
        }
        Ok(())
    }

    fn finish_process(&mut self, assets: &[Asset]) {
        let now = self.world.now();
        let scratch = self.enter(ROOT, b"tmp", now).ok();
        let has_assets = named_assets(assets).iter().any(|asset| !asset.is_root_tree());
        if has_assets && self.world.add_assets(PROCESS_ASSETS, assets, now).is_ok() {
            self.world.files.unlist(ROOT, PROCESS_ASSETS.as_bytes());
        }
        for (inode, (parent, name)) in &self.implied {
            self.world.files.unlist(*parent, name);
            if Some(*inode) != scratch {
                self.world.files.make_read_only(*inode);
            }
        }
    }

    /// Returns the directories whose changes count.
    fn tops(&self) -> Vec<(Inode, String)> {
        let whole = (ROOT, String::new());
        if !self.world.start.settings.is_process() {
            return vec![whole];
        }
        let given = self.given.iter().filter(|(_, (parent, _))| self.implied.contains_key(parent));
        let given = given.map(|(inode, (_, path))| (*inode, path.clone()));
        (!self.implied.contains_key(&ROOT)).then_some(whole).into_iter().chain(given).collect()
    }
}

impl World {
    /// Builds the files with which this world began once more. `root` is its root tree.
    pub fn first_files(&self, root: Option<&Asset>) -> FirstFiles {
        if let Some(demand) = &self.demand {
            return demand.first.clone();
        }
        let mut builder = WorldBuilder::new(self.start.clone(), &[]);
        if let Some(root) = root {
            // Neither step fails: a world exists only after both have succeeded.
            let _ = read_archive::<ArchiveError>(root.bytes(), |entry| {
                let _ = builder.add(&names(&entry.path), entry.content, root, FileTime::START);
                Ok(())
            });
        }
        let (tops, has_top) = (builder.tops(), !builder.implied.contains_key(&ROOT));
        let files = builder.finish(&[]).files;
        let top = files.remaining_directory(ROOT);
        let scratch =
            top.and_then(|top| top.find(b"tmp").filter(|_| top.find_listed(b"tmp").is_none()));
        FirstFiles { files, tops, has_top, scratch }
    }
}

/// Returns the names of a path in an archive.
pub(crate) fn names(path: &[u8]) -> Vec<&[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b".")).collect()
}
