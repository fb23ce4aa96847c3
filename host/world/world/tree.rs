//! Tree of files in memory. It depends on nothing but the calls of the guest: inodes and entries
//! are numbered in the order of their creation, and are listed in that order.

mod node;
mod written;

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

pub use self::node::{Content, WorldNode};
use super::directory::{Directory, DirectoryEntry, Inode};
use super::errno::{Errno, WasiResult};
use super::file_bytes::{FileBytes, GivenFile};
use super::file_time::FileTime;
use crate::asset::SharedBytes;
use crate::interrupt::HostInterrupt;

/// Maximum files, directories and links, and maximum entries of all directories.
pub const NODES_MAX: usize = 65_536;
/// Maximum bytes of all files that the guest wrote, and of all link targets.
pub const FILE_BYTES_MAX: u64 = 256 << 20;
/// The top directory.
pub const ROOT: Inode = 1;

/// Listing positions of `.` and `..`. Entries follow.
const FIRST_ENTRY: u64 = 2;

#[derive(Clone, Serialize, Deserialize)]
pub struct Files {
    nodes: HashMap<Inode, WorldNode>,
    pub(super) last_inode: Inode,
    /// Position of the next entry of any directory.
    next_entry: u64,
    entries: usize,
    /// Bytes of files and links, up to [`FILE_BYTES_MAX`].
    bytes: u64,
    /// The number of nodes that have come on demand. They do not count toward [`NODES_MAX`].
    #[serde(skip)]
    adopted: usize,
}

impl Files {
    /// Creates a tree with an empty top directory.
    pub fn new(now: FileTime) -> Self {
        let mut tree = Self {
            nodes: HashMap::new(),
            last_inode: 0,
            next_entry: FIRST_ENTRY,
            entries: 0,
            bytes: 0,
            adopted: 0,
        };
        let root = tree.insert(Content::Directory(Directory::new(ROOT)), now);
        debug_assert_eq!(root, ROOT);
        tree
    }

    /// Gives a deserialized tree the archive that it was unpacked from.
    pub(crate) fn attach(&mut self, root: &SharedBytes) {
        for node in self.nodes.values_mut() {
            if let Content::File(FileBytes::Packed(archive, _)) = &mut node.content {
                archive.clone_from(root);
            }
        }
    }

    /// Returns the bytes of the files and links that the guest wrote.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of files, directories and links.
    pub(crate) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the directory with this inode, unless it is gone.
    pub(crate) fn remaining_directory(&self, inode: Inode) -> Option<&Directory> {
        self.nodes.contains_key(&inode).then(|| self.directory(inode).ok())?
    }

    /// Returns the node that a new entry of this name would meet. An alias gives way to the entry,
    /// unless it is a directory with entries, which would be lost.
    pub(crate) fn find_in_the_way(&self, directory: &Directory, name: &[u8]) -> Option<Inode> {
        let has_entries = |inode: &Inode| self.directory(*inode).is_ok_and(|it| !it.is_empty());
        directory.find_listed(name).or_else(|| directory.find(name).filter(has_entries))
    }

    /// Turns an entry into an alias.
    pub(crate) fn unlist(&mut self, parent: Inode, name: &[u8]) {
        if let Content::Directory(directory) = &mut self.node_mut(parent).content {
            directory.unlist(name);
        }
    }

    /// Returns a node, which must exist: entries and descriptors keep their nodes alive.
    pub fn node(&self, inode: Inode) -> &WorldNode {
        &self.nodes[&inode]
    }

    pub(crate) fn node_mut(&mut self, inode: Inode) -> &mut WorldNode {
        self.nodes.get_mut(&inode).expect("entries and descriptors keep their nodes")
    }

    pub fn directory(&self, inode: Inode) -> Result<&Directory, Errno> {
        match &self.node(inode).content {
            Content::Directory(directory) => Ok(directory),
            _ => Err(Errno::NotDirectory),
        }
    }

    pub(super) fn directory_mut(&mut self, inode: Inode) -> Result<&mut Directory, Errno> {
        match &mut self.node_mut(inode).content {
            Content::Directory(directory) if directory.is_read_only => Err(Errno::ReadOnly),
            Content::Directory(directory) => Ok(directory),
            _ => Err(Errno::NotDirectory),
        }
    }

    /// Adds a node without an entry.
    fn insert(&mut self, content: Content, now: FileTime) -> Inode {
        self.last_inode += 1;
        let node = WorldNode {
            links: 0,
            descriptors: 0,
            accessed: now,
            modified: now,
            changed: now,
            content,
        };
        self.nodes.insert(self.last_inode, node);
        self.last_inode
    }

    /// Creates a node that only a descriptor refers to.
    pub(crate) fn create_stream(&mut self, content: Content, now: FileTime) -> Inode {
        let inode = self.insert(content, now);
        self.node_mut(inode).links = 1;
        inode
    }

    /// Creates a node and its entry.
    pub fn create(
        &mut self,
        parent: Inode,
        name: &[u8],
        content: Content,
        now: FileTime,
    ) -> Result<Inode, Errno> {
        if self.nodes.len() >= NODES_MAX + self.adopted {
            return Err(Errno::NoSpace);
        }
        if let Content::Link(target) = &content {
            self.reserve(target.len() as u64)?;
        }
        let inode = self.insert(content, now);
        self.link(parent, name, inode, now).inspect_err(|_| self.free(inode))?;
        Ok(inode)
    }

    pub(crate) fn create_directory(
        &mut self,
        parent: Inode,
        name: &[u8],
        now: FileTime,
    ) -> Result<Inode, Errno> {
        self.create(parent, name, Content::Directory(Directory::new(parent)), now)
    }

    /// Adds a node that has been there from the start, also to a read-only directory.
    pub(super) fn adopt(
        &mut self,
        parent: Inode,
        name: &[u8],
        content: Content,
        is_listed: bool,
    ) -> Result<Inode, Errno> {
        let position = self.next_entry;
        let inode = self.last_inode + 1;
        let Content::Directory(directory) = &mut self.node_mut(parent).content else {
            return Err(Errno::NotDirectory);
        };
        directory
            .insert(position, DirectoryEntry { name: name.into(), inode, kind: content.kind() })?;
        if !is_listed {
            directory.unlist(name);
        }
        if let Content::Link(target) = &content {
            self.bytes += target.len() as u64;
        }
        self.next_entry += 1;
        self.entries += 1;
        self.adopted += 1;
        Ok(self.create_stream(content, FileTime::START))
    }

    pub(super) fn sort_entries(&mut self, inode: Inode) {
        let first = self.next_entry;
        if let Content::Directory(directory) = &mut self.node_mut(inode).content {
            self.next_entry = directory.sort(first);
        }
    }

    /// Returns a file that has come on demand, unless the guest has changed it.
    pub(super) fn given(&self, inode: Inode) -> Option<&GivenFile> {
        let Content::File(FileBytes::Given(file)) = &self.node(inode).content else { return None };
        Some(file)
    }

    pub(super) fn given_mut(&mut self, inode: Inode) -> Option<&mut GivenFile> {
        let content = &mut self.node_mut(inode).content;
        if let Content::File(FileBytes::Given(file)) = content { Some(file) } else { None }
    }

    /// Refuses all further changes to the entries of a directory.
    pub fn make_read_only(&mut self, inode: Inode) {
        if let Content::Directory(directory) = &mut self.node_mut(inode).content {
            directory.is_read_only = true;
        }
    }

    /// Adds an entry for an existing node.
    pub fn link(
        &mut self,
        parent: Inode,
        name: &[u8],
        inode: Inode,
        now: FileTime,
    ) -> Result<(), Errno> {
        if self.entries >= NODES_MAX + self.adopted {
            return Err(Errno::NoSpace);
        }
        if self.node(parent).links == 0 && parent != ROOT {
            // The directory was removed while a descriptor refers to it.
            return Err(Errno::NoEntry);
        }
        let (position, kind) = (self.next_entry, self.node(inode).content.kind());
        self.directory_mut(parent)?
            .insert(position, DirectoryEntry { name: name.into(), inode, kind })?;
        self.next_entry += 1;
        self.entries += 1;
        let node = self.node_mut(inode);
        node.links += 1;
        node.changed = now;
        self.touch(parent, now);
        Ok(())
    }

    /// Removes an entry, and its node if nothing else refers to it.
    pub fn unlink(&mut self, parent: Inode, name: &[u8], now: FileTime) -> Result<(), Errno> {
        let inode = self.directory_mut(parent)?.remove(name).ok_or(Errno::NoEntry)?;
        self.entries -= 1;
        let node = self.node_mut(inode);
        node.links -= 1;
        node.changed = now;
        if let Content::Directory(directory) = &mut node.content
            && node.links == 0
        {
            // A descriptor may refer to the directory after its parent is gone.
            directory.parent = ROOT;
        }
        self.touch(parent, now);
        self.free(inode);
        Ok(())
    }

    /// Gives a node another entry, and replaces one that exists there. A directory must not move
    /// below itself.
    pub fn rename(
        &mut self,
        from: Inode,
        name: &[u8],
        to: Inode,
        new_name: &[u8],
        now: FileTime,
    ) -> Result<(), Errno> {
        let inode = self.directory_mut(from)?.find(name).ok_or(Errno::NoEntry)?;
        self.directory_mut(to)?;
        let is_directory = self.movable(inode)?;
        if self.directory(to)?.find(new_name) == Some(inode) {
            return Ok(());
        }
        if let Some(replaced) = self.directory(to)?.find_listed(new_name) {
            match (is_directory, self.movable(replaced)?) {
                (true, false) => return Err(Errno::NotDirectory),
                (false, true) => return Err(Errno::IsDirectory),
                _ => {}
            }
        }
        if self.directory(to)?.find_listed(new_name).is_some() {
            if is_directory {
                self.remove_directory(to, new_name, now)?;
            } else {
                self.unlink(to, new_name, now)?;
            }
        }
        // The node stays alive, because the new entry exists before the old one is removed.
        self.link(to, new_name, inode, now)?;
        self.unlink(from, name, now)?;
        if let Content::Directory(directory) = &mut self.node_mut(inode).content {
            directory.parent = to;
        }
        Ok(())
    }

    /// Returns whether a node is a directory. Those of the input and the assets cannot move.
    fn movable(&self, inode: Inode) -> Result<bool, Errno> {
        let node = self.node(inode);
        match node.is_directory() {
            true if node.is_read_only() => Err(Errno::Busy),
            is_directory => Ok(is_directory),
        }
    }

    /// Removes an empty directory.
    pub fn remove_directory(
        &mut self,
        parent: Inode,
        name: &[u8],
        now: FileTime,
    ) -> Result<(), Errno> {
        let inode = self.directory(parent)?.find(name).ok_or(Errno::NoEntry)?;
        self.movable(inode)?;
        if !self.directory(inode)?.is_empty() {
            return Err(Errno::NotEmpty);
        }
        self.unlink(parent, name, now)
    }

    /// Records that the content of a node has changed.
    pub(crate) fn touch(&mut self, inode: Inode, now: FileTime) {
        let node = self.node_mut(inode);
        (node.modified, node.changed) = (now, now);
    }

    /// Changes the length of a file. New bytes are zero.
    pub fn resize(&mut self, inode: Inode, bytes: u64) -> WasiResult<()> {
        if bytes == 0 {
            self.empty(inode)?;
            return Ok(());
        }
        let held = self.own_bytes(inode)?.len() as u64;
        if bytes > held {
            self.reserve(bytes - held)?;
        } else {
            self.bytes -= held - bytes;
        }
        let content = self.own_bytes(inode)?;
        let more = (bytes.saturating_sub(held)) as usize;
        content.try_reserve(more).map_err(|_| HostInterrupt::HostMemory)?;
        content.resize(bytes as usize, 0);
        if content.len() < content.capacity() / 4 {
            content.shrink_to_fit();
        }
        Ok(())
    }

    /// Removes all bytes of a file, and returns them.
    fn empty(&mut self, inode: Inode) -> Result<FileBytes, Errno> {
        let Content::File(content) = &mut self.node_mut(inode).content else {
            return Err(Errno::Invalid);
        };
        let removed = std::mem::replace(content, FileBytes::Own(Vec::new()));
        self.bytes -= removed.own_len();
        Ok(removed)
    }

    /// Returns the bytes of a file to be changed. Those in an archive are copied first.
    pub(crate) fn own_bytes(&mut self, inode: Inode) -> WasiResult<&mut Vec<u8>> {
        if let Content::File(packed) = &self.node(inode).content
            && packed.is_shared()
        {
            let mut own = Vec::new();
            own.try_reserve_exact(packed.len()).map_err(|_| HostInterrupt::HostMemory)?;
            own.extend_from_slice(packed);
            self.reserve(own.len() as u64)?;
            self.node_mut(inode).content = Content::File(FileBytes::Own(own));
        }
        match &mut self.node_mut(inode).content {
            Content::File(FileBytes::Own(bytes)) => Ok(bytes),
            _ => Err(Errno::Invalid.into()),
        }
    }

    fn reserve(&mut self, bytes: u64) -> Result<(), Errno> {
        let sum = self.bytes.checked_add(bytes).filter(|sum| *sum <= FILE_BYTES_MAX);
        self.bytes = sum.ok_or(Errno::NoSpace)?;
        Ok(())
    }

    pub fn open(&mut self, inode: Inode) {
        self.node_mut(inode).descriptors += 1;
    }

    pub fn close(&mut self, inode: Inode) {
        self.node_mut(inode).descriptors -= 1;
        self.free(inode);
    }

    /// Removes a node that has neither an entry nor a descriptor.
    fn free(&mut self, inode: Inode) {
        let node = self.node(inode);
        if node.links > 0 || node.descriptors > 0 || inode == ROOT {
            return;
        }
        self.bytes -= match &node.content {
            Content::File(content) => content.own_len(),
            Content::Link(target) => target.len() as u64,
            _ => 0,
        };
        self.nodes.remove(&inode);
    }

    /// Returns the directory of this name, which is created if nothing has the name.
    pub(crate) fn enter_directory(
        &mut self,
        parent: Inode,
        name: &[u8],
        now: FileTime,
    ) -> Result<Inode, Errno> {
        match self.directory(parent)?.find(name) {
            Some(inode) => self.directory(inode).map(|_| inode),
            None => self.create_directory(parent, name, now),
        }
    }

    /// Returns the node at `names`, one name for each directory on the way.
    pub fn find(&self, names: &[&[u8]]) -> Option<Inode> {
        names.iter().try_fold(ROOT, |inode, name| self.directory(inode).ok()?.find(name))
    }
}
