//! The manifest of an increment: a [`ManifestHead`], and then each [`FolderEntry`], in postcard.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use anyhow::ensure;
use serde::{Deserialize, Serialize};

use crate::attributes::FileAttributes;
use crate::blocks::{BlockReader, BlockWriter, malformed};
use crate::digest::Digest;
use crate::rules::{PATH_BYTES_MAX, check_path, check_target};
use crate::span::IncrementSpan;

/// Limits of one manifest. A folder with more changes gets more increments.
pub const ENTRIES_MAX: usize = 16 << 10;
pub const MANIFEST_BYTES_MAX: usize = 4 << 20;

/// Least mean length of the extents of a file. Each may cost the receiver a whole block.
pub const EXTENT_BYTES_MIN: u64 = 2 << 10;

const LINK_DOMAIN: &str = "compute-host increment link v1";

pub struct IncrementManifest {
    pub head: ManifestHead,
    pub entries: Vec<FolderEntry>,
}

#[derive(Serialize, Deserialize)]
pub struct ManifestHead {
    /// The name of the folder.
    pub name: String,
    pub span: IncrementSpan,
    /// False if the next increment may list a file whose content begins here.
    pub ends_scan: bool,
    pub(crate) sum: FolderSum,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FolderEntry {
    /// Below the folder, and empty for the folder itself.
    pub(crate) path: Vec<u8>,
    /// Bit `n` is set if the directory above it at the depth `n` is private.
    pub(crate) private_above: u128,
    pub(crate) change: EntryChange,
    /// The content of a file.
    pub(crate) extents: Vec<ContentExtent>,
    pub(crate) former: Option<FormerVersion>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EntryChange {
    Put(FolderItem),
    /// The sender no longer has it, and the receiver's copy stays.
    Gone,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FolderItem {
    Directory { is_private: bool },
    Link { target: Vec<u8> },
    File { digest: Digest, attributes: FileAttributes },
}

/// A range of the content of this increment, or of an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContentExtent {
    pub increment: u64,
    pub offset: u32,
    pub bytes: u32,
}

/// The version that an entry continues or deletes, and the increment that has listed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FormerVersion {
    pub digest: Digest,
    pub increment: u64,
}

/// A checksum of all items of a folder, which does not depend on their order.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct FolderSum([u8; 16]);

impl FolderSum {
    /// Adds an item, or removes one that was added.
    pub fn toggle(&mut self, path: &Path, item: &FolderItem) {
        let digest = Digest::of(&encoded(&(path.as_os_str().as_bytes(), item)));
        self.0.iter_mut().zip(digest.as_bytes()).for_each(|(sum, byte)| *sum ^= byte);
    }
}

impl IncrementManifest {
    /// Reads the manifest of an increment that may be hostile.
    pub fn read(increment: &Path) -> io::Result<Self> {
        let bytes = BlockReader::open(increment)?.manifest(MANIFEST_BYTES_MAX)?;
        Self::parse(&bytes).map_err(malformed)
    }

    /// Writes a copy of an increment that has no content.
    pub fn copy(increment: &Path, to: File) -> io::Result<File> {
        BlockWriter::new(to)?.finish(BlockReader::open(increment)?.manifest(MANIFEST_BYTES_MAX)?)
    }

    fn parse(bytes: &[u8]) -> anyhow::Result<Self> {
        let (head, mut rest) = postcard::take_from_bytes::<ManifestHead>(bytes)?;
        let entries_max = if head.span.is_empty() { 0 } else { ENTRIES_MAX };
        let mut entries = Vec::new();
        while !rest.is_empty() {
            ensure!(entries.len() < entries_max, "it has more than {entries_max} entries");
            let entry: FolderEntry;
            (entry, rest) = postcard::take_from_bytes(rest)?;
            entry.check(head.span.last)?;
            entries.push(entry);
        }
        Ok(Self { head, entries })
    }

    /// Returns the increments that have the content of its files.
    pub fn sources(&self) -> BTreeSet<u64> {
        self.entries.iter().flat_map(FolderEntry::sources).collect()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let of_entry = |it: &FolderEntry| {
            size_of_val(it) + it.path.len() + size_of_val(&it.extents[..]) + it.target().len()
        };
        size_of_val(self) + self.entries.iter().map(of_entry).sum::<usize>()
    }

    /// Returns whether all users could read its content and its names. That is unknown for content
    /// which only the next increment lists.
    pub fn is_public(&self) -> bool {
        self.head.ends_scan && !self.entries.iter().any(FolderEntry::is_private)
    }

    /// Returns the bytes of all its files.
    pub fn expanded_bytes(&self) -> u64 {
        self.entries.iter().map(FolderEntry::bytes).sum()
    }
}

impl FolderEntry {
    pub fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.path))
    }

    pub(crate) fn bytes(&self) -> u64 {
        bytes_of(&self.extents)
    }

    /// Returns the increment of each extent.
    pub(crate) fn sources(&self) -> impl Iterator<Item = u64> {
        self.extents.iter().map(|extent| extent.increment)
    }

    pub(crate) fn former_digest(&self) -> Option<Digest> {
        self.former.as_ref().map(|former| former.digest)
    }

    fn target(&self) -> &[u8] {
        if let Some(FolderItem::Link { target }) = self.item() { target } else { &[] }
    }

    pub(crate) const fn item(&self) -> Option<&FolderItem> {
        if let EntryChange::Put(item) = &self.change { Some(item) } else { None }
    }

    pub(crate) const fn is_directory(&self) -> bool {
        matches!(self.item(), Some(FolderItem::Directory { .. }))
    }

    const fn is_private(&self) -> bool {
        let is_private = match self.item() {
            Some(FolderItem::Directory { is_private }) => *is_private,
            Some(FolderItem::File { attributes, .. }) => attributes.is_private,
            Some(FolderItem::Link { .. }) | None => false,
        };
        is_private || self.private_above != 0
    }

    fn check(&self, increment: u64) -> anyhow::Result<()> {
        let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
        let is_top = self.path.is_empty() && self.is_directory();
        let is_below = self.path.split(|byte| *byte == b'/').all(is_name);
        ensure!(is_top || is_below, "a path is not below the folder");
        check_path(self.path())?;
        if let Some(FolderItem::Link { target }) = self.item() {
            ensure!(target.len() as u64 <= PATH_BYTES_MAX, "the target of a link is too long");
            check_target(self.path(), target)?;
        }
        let is_valid = |it: &ContentExtent| it.increment <= increment && it.bytes > 0;
        ensure!(self.extents.iter().all(is_valid), "an extent is empty, or in a later increment");
        let extents_max = self.bytes() / EXTENT_BYTES_MIN + 2;
        ensure!(self.extents.len() as u64 <= extents_max, "a file has too many extents");
        Ok(())
    }
}

impl FolderItem {
    /// Returns the digest of a file's content, or of a link's target.
    pub fn digest(&self) -> Option<Digest> {
        match self {
            Self::Directory { .. } => None,
            Self::Link { target } => Some(link_digest(target)),
            Self::File { digest, .. } => Some(*digest),
        }
    }

    pub const fn file_digest(&self) -> Option<Digest> {
        if let Self::File { digest, .. } = self { Some(*digest) } else { None }
    }
}

pub fn link_digest(target: &[u8]) -> Digest {
    Digest::in_domain(LINK_DOMAIN, target)
}

pub fn bytes_of(extents: &[ContentExtent]) -> u64 {
    extents.iter().map(|extent| u64::from(extent.bytes)).sum()
}

pub fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("postcard encodes each type of this package")
}
