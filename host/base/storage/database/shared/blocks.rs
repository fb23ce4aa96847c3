//! `BlockFile`: the nodes and the long values of a tree, in a file that only grows.
//!
//! A pointer to a block includes the block's checksum. So each read is checked along its path from
//! the root, and a flipped bit or a lost write gives an error, never another record or none.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sled::IVec;

use super::super::batch::WriteBatch;
use super::super::index::shortened;
use crate::digest::Digest;

/// A longer value gets a block of its own, so that a change of its neighbour does not copy it.
const INLINE_BYTES_MAX: usize = 80;

/// Most nodes in memory, of about 3 KiB each. A full cache starts anew.
const CACHED_NODES_MAX: usize = 4_096;

/// Bytes per write.
const WRITE_BYTES: usize = 256 << 10;

/// The first byte of a stored link.
const VALUE: u8 = 0;
const STORED_VALUE: u8 = 1;
const STORED_NODE: u8 = 2;

/// Entries in key order. A leaf links to values. Any other node links to nodes, by their first
/// keys.
pub type TreeNode = Vec<(IVec, TreeLink)>;

#[derive(Clone)]
pub enum TreeLink {
    Value(IVec),
    StoredValue(BlockPointer),
    /// A node with changes that are not written yet.
    Node(Arc<TreeNode>),
    StoredNode(BlockPointer),
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockPointer {
    offset: u64,
    bytes: u32,
    checksum: [u8; 16],
}

impl BlockPointer {
    fn write(&self, tag: u8, to: &mut Vec<u8>) {
        to.push(tag);
        to.extend_from_slice(&self.offset.to_le_bytes());
        to.extend_from_slice(&self.bytes.to_le_bytes());
        to.extend_from_slice(&self.checksum);
    }

    fn read(stored: &[u8]) -> Option<Self> {
        let (offset, rest) = stored.split_first_chunk()?;
        let (bytes, checksum) = rest.split_first_chunk()?;
        Some(Self {
            offset: u64::from_le_bytes(*offset),
            bytes: u32::from_le_bytes(*bytes),
            checksum: *checksum.as_array()?,
        })
    }
}

pub struct BlockFile {
    pub file: File,
    pub inode: u64,
    /// Nodes by their checksums.
    // No owner: an evicted node is read again.
    nodes: Mutex<HashMap<u128, Arc<TreeNode>>>,
}

impl BlockFile {
    pub fn new(file: File) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { inode: file.metadata()?.ino(), file, nodes: Mutex::default() }))
    }

    pub fn read(&self, pointer: &BlockPointer) -> io::Result<Vec<u8>> {
        let mut block = vec![0; pointer.bytes as usize];
        self.file.read_exact_at(&mut block, pointer.offset)?;
        if shortened(Digest::of(&block)) == pointer.checksum { Ok(block) } else { Err(damaged()) }
    }

    pub fn node(&self, pointer: &BlockPointer) -> io::Result<Arc<TreeNode>> {
        if let Some(node) = self.nodes.lock().get(&u128::from_le_bytes(pointer.checksum)) {
            return Ok(node.clone());
        }
        let node = Arc::new(self.read_node(pointer)?);
        self.cache(pointer, node.clone());
        Ok(node)
    }

    /// Returns a node that is about to be replaced, and so leaves the cache.
    pub fn take_node(&self, pointer: &BlockPointer) -> io::Result<Arc<TreeNode>> {
        let cached = self.nodes.lock().remove(&u128::from_le_bytes(pointer.checksum));
        cached.map_or_else(|| self.read_node(pointer).map(Arc::new), Ok)
    }

    /// A stored node is encoded as a batch that inserts its links.
    fn read_node(&self, pointer: &BlockPointer) -> io::Result<TreeNode> {
        let block = WriteBatch(self.read(pointer)?);
        let entries = block.changes().map(|(key, stored)| {
            let link = match stored? {
                [VALUE, value @ ..] => TreeLink::Value(value.into()),
                [STORED_VALUE, pointer @ ..] => TreeLink::StoredValue(BlockPointer::read(pointer)?),
                [STORED_NODE, pointer @ ..] => TreeLink::StoredNode(BlockPointer::read(pointer)?),
                _ => return None,
            };
            Some((key.into(), link))
        });
        entries.collect::<Option<_>>().ok_or_else(damaged)
    }

    fn cache(&self, pointer: &BlockPointer, node: Arc<TreeNode>) {
        let mut nodes = self.nodes.lock();
        if nodes.len() >= CACHED_NODES_MAX {
            nodes.clear();
        }
        nodes.insert(u128::from_le_bytes(pointer.checksum), node);
    }

    /// Writes the changes below `root` at `offset`. With `source`, also copies all that is stored
    /// in that file. Returns the pointer to the root, and the new end of the file.
    pub fn append(
        &self,
        offset: u64,
        root: Arc<TreeNode>,
        source: Option<&Self>,
    ) -> io::Result<(BlockPointer, u64)> {
        let mut writer = NodeWriter { to: self, source, offset, buffer: Vec::new() };
        let root = writer.write_node(Arc::unwrap_or_clone(root))?;
        writer.flush().map(|()| (root, writer.offset))
    }
}

struct NodeWriter<'a> {
    to: &'a BlockFile,
    source: Option<&'a BlockFile>,
    /// The place of the buffer in the file.
    offset: u64,
    buffer: Vec<u8>,
}

impl NodeWriter<'_> {
    fn write_node(&mut self, mut node: TreeNode) -> io::Result<BlockPointer> {
        let mut block = WriteBatch::default();
        let mut stored = Vec::new();
        for (key, link) in &mut node {
            self.write_target(link)?;
            stored.clear();
            match link {
                TreeLink::Value(value) => {
                    stored.push(VALUE);
                    stored.extend_from_slice(value);
                }
                TreeLink::StoredValue(pointer) => pointer.write(STORED_VALUE, &mut stored),
                TreeLink::StoredNode(pointer) => pointer.write(STORED_NODE, &mut stored),
                TreeLink::Node(_) => unreachable!("the target of the link was written"),
            }
            block.insert(key, &stored);
        }
        let pointer = self.write(&block.0)?;
        self.to.cache(&pointer, node.into());
        Ok(pointer)
    }

    /// Replaces a link by a pointer into the file, unless it is such a pointer or a short value.
    fn write_target(&mut self, link: &mut TreeLink) -> io::Result<()> {
        *link = match (&mut *link, self.source) {
            (TreeLink::Value(value), _) if value.len() > INLINE_BYTES_MAX => {
                TreeLink::StoredValue(self.write(value)?)
            }
            (TreeLink::Node(node), _) => {
                TreeLink::StoredNode(self.write_node(std::mem::take(Arc::make_mut(node)))?)
            }
            (TreeLink::StoredValue(pointer), Some(source)) => {
                TreeLink::StoredValue(self.write(&source.read(pointer)?)?)
            }
            (TreeLink::StoredNode(pointer), Some(source)) => {
                TreeLink::StoredNode(self.write_node(source.read_node(pointer)?)?)
            }
            _ => return Ok(()),
        };
        Ok(())
    }

    fn write(&mut self, block: &[u8]) -> io::Result<BlockPointer> {
        if self.buffer.len() >= WRITE_BYTES {
            self.flush()?;
        }
        let offset = self.offset + self.buffer.len() as u64;
        self.buffer.extend_from_slice(block);
        let checksum = shortened(Digest::of(block));
        Ok(BlockPointer { offset, bytes: block.len() as u32, checksum })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.file.write_all_at(&self.buffer, self.offset)?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

pub fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "its index is damaged")
}
