//! Entries of one directory, found by name and listed in the order of their creation.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use super::errno::Errno;

/// Number of a node. Numbers are never used again.
pub type Inode = u64;

/// The kind of a node's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentKind {
    Directory,
    File,
    Input,
    Asset,
    Output,
    Log,
    Null,
    Random,
    Link,
    Pipe,
    Stdin,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Directory {
    pub parent: Inode,
    /// Whether the guest can change its entries.
    pub is_read_only: bool,
    /// The entries by their positions, which grow with each new entry.
    entries: BTreeMap<u64, DirectoryEntry>,
    /// Position and inode of each name. An alias is only here, so no listing has it.
    names: HashMap<Box<[u8]>, (u64, Inode)>,
}

/// An entry. Its kind is here too, because a listing has it.
#[derive(Clone, Serialize, Deserialize)]
pub struct DirectoryEntry {
    pub name: Box<[u8]>,
    pub inode: Inode,
    pub kind: ContentKind,
}

impl Directory {
    pub fn new(parent: Inode) -> Self {
        Self::with(parent, false)
    }

    pub fn with(parent: Inode, is_read_only: bool) -> Self {
        Self { parent, is_read_only, entries: BTreeMap::new(), names: HashMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn find(&self, name: &[u8]) -> Option<Inode> {
        self.names.get(name).map(|(_, inode)| *inode)
    }

    /// Does the same, but finds no alias.
    pub fn find_listed(&self, name: &[u8]) -> Option<Inode> {
        let (position, _) = self.names.get(name)?;
        self.entries.get(position).map(|entry| entry.inode)
    }

    /// Turns an entry into an alias.
    pub fn unlist(&mut self, name: &[u8]) {
        if let Some((position, _)) = self.names.get(name) {
            self.entries.remove(position);
        }
    }

    /// Gives the first entry a name that is free, as if it had been created with that.
    pub fn rename_first(&mut self, name: &[u8]) {
        if let Some((position, entry)) = self.entries.iter_mut().next() {
            self.names.remove(&std::mem::replace(&mut entry.name, name.into()));
            self.names.insert(name.into(), (*position, entry.inode));
        }
    }

    /// Adds an entry, whose position is greater than those of all others. It replaces an alias.
    pub fn insert(&mut self, position: u64, entry: DirectoryEntry) -> Result<(), Errno> {
        if self.find_listed(&entry.name).is_some() {
            return Err(Errno::Exists);
        }
        self.names.insert(entry.name.clone(), (position, entry.inode));
        self.entries.insert(position, entry);
        Ok(())
    }

    /// Gives the entries the positions from `first` on, in the order of their names. Returns the
    /// next position.
    pub fn sort(&mut self, first: u64) -> u64 {
        let mut entries = Vec::from_iter(std::mem::take(&mut self.entries).into_values());
        entries.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        for (position, entry) in (first..).zip(entries) {
            self.names.insert(entry.name.clone(), (position, entry.inode));
            self.entries.insert(position, entry);
        }
        first + self.entries.len() as u64
    }

    /// Removes the entry of this name, and returns its inode.
    pub fn remove(&mut self, name: &[u8]) -> Option<Inode> {
        let (position, inode) = self.names.remove(name)?;
        self.entries.remove(&position);
        // Otherwise a program could fill and empty many directories, and each would keep its table.
        if self.names.len() < self.names.capacity() / 4 {
            self.names.shrink_to_fit();
        }
        Some(inode)
    }

    /// Returns the names and inodes of the entries, in the order of the names.
    pub fn by_name(&self) -> Vec<(&[u8], Inode)> {
        let mut entries: Vec<_> =
            self.entries.values().map(|entry| (&*entry.name, entry.inode)).collect();
        entries.sort_unstable();
        entries
    }

    /// Returns the entries from a position on, with their positions.
    pub fn list(&self, from: u64) -> impl Iterator<Item = (u64, &DirectoryEntry)> {
        self.entries.range(from..).map(|(position, entry)| (*position, entry))
    }

    /// Does the same in reverse, from a position down.
    pub fn list_down(&self, from: u64) -> impl Iterator<Item = (u64, &DirectoryEntry)> {
        self.entries.range(..=from).rev().map(|(position, entry)| (*position, entry))
    }
}
