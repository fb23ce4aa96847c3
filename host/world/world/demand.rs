//! The part of a world that grows with the [answers](crate::observed) to its questions.
//!
//! Each observed entry is added both to the files of the guest and to those of the start. A node is
//! observed completely before it moves, so the path in a question is always that of the start.

use std::collections::{HashMap, HashSet};

use super::builder::names;
use super::changes::FirstFiles;
use super::directory::{Directory, Inode};
use super::file_bytes::{FileBytes, GivenFile};
use super::file_time::FileTime;
use super::tree::{Content, Files, ROOT};
use super::{PROCESS_ASSETS, World, WorldStart, is_file_name};
use crate::asset::{Asset, SharedBytes};
use crate::digest::Digest;
use crate::observed::{
    DirectoryAccess, ObservedAttributes, ObservedEntry, ObservedListing, Question, path_below,
};

/// Something that a call must know before it goes on.
#[derive(Clone, Copy)]
pub(crate) enum Need<'a> {
    Top,
    Name(Inode, &'a [u8]),
    Listing(Inode),
    Attributes(Inode),
    Content(Inode),
    Seed,
}

#[derive(Clone)]
pub(super) struct Demand {
    pub first: FirstFiles,
    origins: HashMap<Inode, NodeOrigin>,
    /// The paths that were looked up in vain.
    absent: HashSet<String>,
    /// Implied directories, which are listed before anything else happens.
    unlisted: Vec<Inode>,
    pub seed: Option<Digest>,
}

/// The place of an observed file or directory at the start.
#[derive(Clone)]
struct NodeOrigin {
    path: String,
    /// `None` for a file.
    access: Option<DirectoryAccess>,
    /// Whether the listing of a directory is known, or the attributes of a file.
    is_known: bool,
}

impl World {
    /// Creates a world that knows none of its files yet.
    pub(crate) fn on_demand(start: WorldStart, assets: &[Asset]) -> Self {
        let mut world = Self::new(start, assets);
        let mut absent = HashSet::new();
        if !assets.is_empty() && world.add_assets(PROCESS_ASSETS, assets, FileTime::START).is_ok() {
            world.files.unlist(ROOT, PROCESS_ASSETS.as_bytes());
            absent.insert(PROCESS_ASSETS.to_owned());
        }
        let files = Files::new(FileTime::START);
        let first = FirstFiles { files, tops: Vec::new(), has_top: false, scratch: None };
        let demand =
            Demand { first, origins: HashMap::new(), absent, unlisted: Vec::new(), seed: None };
        world.demand = Some(Box::new(demand));
        world
    }

    /// Returns the number of observed entries and missing names.
    pub(crate) fn observed(&self) -> usize {
        self.demand.as_ref().map_or(0, |demand| demand.first.files.nodes() + demand.absent.len())
    }

    /// Returns the path that a file has had at the start, if that was another.
    pub(crate) fn former_path(&self, path: &str) -> Option<&str> {
        let origins = &self.demand.as_ref()?.origins;
        let origin = origins.get(&self.files.find(&names(path.as_bytes()))?)?;
        (origin.access.is_none() && origin.path != path).then_some(&origin.path)
    }

    /// Returns an implied directory that is not listed yet.
    pub(crate) fn next_implied(&mut self) -> Option<Inode> {
        self.demand.as_mut()?.unlisted.pop()
    }

    /// Returns the question that a need raises, unless its answer is known.
    pub(crate) fn question_for(&self, need: Need<'_>) -> Option<Question> {
        let demand = self.demand.as_ref()?;
        let unknown = |inode| demand.origins.get(&inode).filter(|origin| !origin.is_known);
        let directory = |inode| unknown(inode).filter(|origin| origin.access.is_some());
        Some(match need {
            Need::Top => Question::Entry(String::new()),
            Need::Name(parent, name) => {
                directory(parent)?;
                Question::Entry(demand.new_path(parent, str::from_utf8(name).ok()?)?)
            }
            Need::Listing(inode) => Question::Listing(directory(inode)?.path.clone()),
            Need::Attributes(inode) => {
                self.files.given(inode)?;
                Question::Attributes(unknown(inode)?.path.clone())
            }
            Need::Content(inode) => {
                self.files.given(inode).filter(|file| file.bytes.is_none())?;
                Question::Content(demand.origins.get(&inode)?.path.clone())
            }
            Need::Seed if demand.seed.is_some() || self.start.settings.seed.is_some() => {
                return None;
            }
            Need::Seed => Question::Seed,
        })
    }

    /// Takes the answer to that question. Returns `None` if it is invalid.
    pub(crate) fn learn(&mut self, need: Need<'_>, answer: SharedBytes) -> Option<()> {
        let files = &mut self.files;
        let demand = self.demand.as_mut()?;
        match need {
            Need::Top => demand.add_top(files, serde_json::from_slice(&answer).ok()?)?,
            Need::Name(parent, name) => {
                let name = str::from_utf8(name).ok()?;
                match serde_json::from_slice(&answer).ok()? {
                    Some(entry) => demand.add(files, parent, name, entry)?,
                    None => demand.absent.extend(demand.new_path(parent, name)),
                }
            }
            Need::Listing(inode) => {
                for (name, entry) in serde_json::from_slice::<ObservedListing>(&answer).ok()? {
                    if demand.new_path(inode, &name).is_some() {
                        demand.add(files, inode, &name, entry)?;
                    }
                }
                // The order must not tell which names were looked up before.
                files.sort_entries(inode);
                demand.origins.get_mut(&inode)?.is_known = true;
            }
            Need::Attributes(inode) => {
                let ObservedAttributes { bytes, modified_s } =
                    serde_json::from_slice(&answer).ok()?;
                files.given_mut(inode)?.length = bytes;
                let time = FileTime::Absolute(modified_s.saturating_mul(1_000_000_000));
                let node = files.node_mut(inode);
                (node.accessed, node.modified, node.changed) = (time, time, time);
                demand.origins.get_mut(&inode)?.is_known = true;
            }
            Need::Content(inode) => {
                demand.first.files.given_mut(inode)?.bytes = Some(answer.clone());
                files.given_mut(inode)?.bytes = Some(answer);
            }
            Need::Seed => demand.seed = Some(serde_json::from_slice(&answer).ok()?),
        }
        Some(())
    }

    /// Adds `/tmp`, `/dev` or a device as an alias, if the name is missing and means one of them.
    pub(crate) fn add_own_entry(&mut self, parent: Inode, name: &[u8]) -> Option<()> {
        let files = &mut self.files;
        let demand = self.demand.as_mut()?;
        let directory = |is_read_only| Content::Directory(Directory::with(parent, is_read_only));
        let content = match (demand.origins.get(&parent)?.path.as_str(), name) {
            ("", b"tmp") => directory(false),
            ("", b"dev") => directory(true),
            ("dev", b"null") => Content::Null,
            ("dev", b"urandom") => Content::Random,
            _ => return None,
        };
        let is_in = |files: &Files| files.directory(parent).is_ok_and(|it| it.find(name).is_some());
        if is_in(files) || is_in(&demand.first.files) {
            return None;
        }
        let inode = demand.adopt(files, parent, name, content, false)?;
        if name == b"tmp" {
            demand.first.scratch = Some(inode);
        } else if name == b"dev" {
            let access = Some(DirectoryAccess::Implied);
            demand.origins.insert(inode, NodeOrigin { path: "dev".into(), access, is_known: true });
        }
        Some(())
    }
}

impl Demand {
    /// Returns the path of a name in an observed directory, unless the name is observed too.
    fn new_path(&self, parent: Inode, name: &str) -> Option<String> {
        let path = path_below(&self.origins.get(&parent)?.path, name);
        let is_found = self.first.files.directory(parent).ok()?.find(name.as_bytes()).is_some();
        (!is_found && !self.absent.contains(&path)).then_some(path)
    }

    fn add_top(&mut self, files: &mut Files, top: ObservedEntry) -> Option<()> {
        let ObservedEntry::Directory(access) = top else { return None };
        if access != DirectoryAccess::Writable {
            files.make_read_only(ROOT);
            self.first.files.make_read_only(ROOT);
        }
        self.first.has_top = access != DirectoryAccess::Implied;
        self.add_directory(ROOT, String::new(), access, false);
        Some(())
    }

    fn add(
        &mut self,
        files: &mut Files,
        parent: Inode,
        name: &str,
        entry: ObservedEntry,
    ) -> Option<()> {
        let path = self.new_path(parent, name).filter(|_| is_file_name(name))?;
        let is_in_writable = self.origins.get(&parent)?.access == Some(DirectoryAccess::Writable);
        let name = name.as_bytes();
        match entry {
            ObservedEntry::File => {
                let file = GivenFile::new(files.last_inode + 1, !is_in_writable);
                let content = Content::File(FileBytes::Given(file));
                let inode = self.adopt(files, parent, name, content, true)?;
                self.origins.insert(inode, NodeOrigin { path, access: None, is_known: false });
            }
            ObservedEntry::Link(target) => {
                self.adopt(files, parent, name, Content::Link(target.as_bytes().into()), true)?;
            }
            ObservedEntry::Directory(access) => {
                let is_implied = access == DirectoryAccess::Implied;
                let is_scratch = is_implied && path == "tmp";
                let is_read_only = access != DirectoryAccess::Writable && !is_scratch;
                let content = Content::Directory(Directory::with(parent, is_read_only));
                let inode = self.adopt(files, parent, name, content, !is_implied)?;
                self.first.scratch = self.first.scratch.or(is_scratch.then_some(inode));
                self.add_directory(inode, path, access, is_in_writable);
            }
        }
        Some(())
    }

    fn add_directory(
        &mut self,
        inode: Inode,
        path: String,
        access: DirectoryAccess,
        is_in_writable: bool,
    ) {
        if access == DirectoryAccess::Implied {
            self.unlisted.push(inode);
        } else if access == DirectoryAccess::Writable && !is_in_writable {
            let absolute = if path.is_empty() { String::new() } else { format!("/{path}") };
            self.first.tops.push((inode, absolute));
        }
        self.origins.insert(inode, NodeOrigin { path, access: Some(access), is_known: false });
    }

    /// Adds a node to both trees, under one number.
    fn adopt(
        &mut self,
        files: &mut Files,
        parent: Inode,
        name: &[u8],
        content: Content,
        is_listed: bool,
    ) -> Option<Inode> {
        self.first.files.last_inode = files.last_inode;
        self.first.files.adopt(parent, name, content.clone(), is_listed).ok()?;
        files.adopt(parent, name, content, is_listed).ok()
    }
}
