//! `RecordTree`: a copy-on-write B+ tree. A change replaces the nodes on its path, so a clone is a
//! snapshot. An empty node is removed, and nodes are never merged.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use sled::IVec;

use super::super::KeyValue;
use super::blocks::{BlockFile, TreeLink, TreeNode};

/// A node with more entries is split. Small nodes keep the bytes of one change low.
const ENTRIES_MAX: usize = 20;

/// Records that an iterator reads at a time.
const PAGE_RECORDS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeyOrder {
    Ascending,
    Descending,
}

#[derive(Clone)]
pub struct RecordTree {
    pub(super) blocks: Arc<BlockFile>,
    pub(super) root: Arc<TreeNode>,
}

enum LinkTarget {
    Value(IVec),
    Node(Arc<TreeNode>),
}

impl RecordTree {
    pub fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        let mut node = self.root.clone();
        loop {
            let entry = node.get(position(&node, key));
            let Some((_, link)) = entry.filter(|(own, link)| is_to_node(link) || **own == *key)
            else {
                return Ok(None);
            };
            match self.follow(link)? {
                LinkTarget::Value(value) => return Ok(Some(value)),
                LinkTarget::Node(child) => node = child,
            }
        }
    }

    /// Returns the first `count` records of a range of keys.
    pub fn page(
        &self,
        keys: Range<&[u8]>,
        order: KeyOrder,
        count: usize,
    ) -> io::Result<Vec<KeyValue>> {
        let mut page = Vec::new();
        self.collect(&self.root, &keys, order, count, &mut page).map(|()| page)
    }

    /// Returns the records whose keys begin with one of these bytes, in key order.
    pub fn starting_with(
        &self,
        bytes: Range<u8>,
    ) -> impl Iterator<Item = io::Result<KeyValue>> + use<> {
        let tree = self.clone();
        let mut next_key = Some(vec![bytes.start]);
        let pages = std::iter::from_fn(move || {
            let start = next_key.take()?;
            Some(match tree.page(&start..&[bytes.end], KeyOrder::Ascending, PAGE_RECORDS) {
                Ok(page) => {
                    next_key = page.get(PAGE_RECORDS - 1).map(|(key, _)| [key, &[0][..]].concat());
                    page.into_iter().map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            })
        });
        pages.flatten()
    }

    /// Inserts, replaces or removes a record, in memory. After an error, the tree is unusable.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        set_below(&self.blocks, Arc::make_mut(&mut self.root), key, value)?;
        if self.root.len() > ENTRIES_MAX {
            self.root = Arc::new(entries_for(std::mem::take(&mut self.root)).collect());
        }
        Ok(())
    }

    fn collect(
        &self,
        node: &TreeNode,
        keys: &Range<&[u8]>,
        order: KeyOrder,
        count: usize,
        page: &mut Vec<KeyValue>,
    ) -> io::Result<()> {
        let end = node.partition_point(|(key, _)| **key < *keys.end);
        let mut entries = node[position(node, keys.start).min(end)..end].iter();
        while page.len() < count {
            let entry = match order {
                KeyOrder::Ascending => entries.next(),
                KeyOrder::Descending => entries.next_back(),
            };
            let Some((key, link)) = entry else { break };
            if is_to_node(link) || **key >= *keys.start {
                match self.follow(link)? {
                    LinkTarget::Value(value) => page.push((key.clone(), value)),
                    LinkTarget::Node(child) => self.collect(&child, keys, order, count, page)?,
                }
            }
        }
        Ok(())
    }

    fn follow(&self, link: &TreeLink) -> io::Result<LinkTarget> {
        Ok(match link {
            TreeLink::Value(value) => LinkTarget::Value(value.clone()),
            TreeLink::StoredValue(pointer) => LinkTarget::Value(self.blocks.read(pointer)?.into()),
            TreeLink::Node(node) => LinkTarget::Node(node.clone()),
            TreeLink::StoredNode(pointer) => LinkTarget::Node(self.blocks.node(pointer)?),
        })
    }
}

fn set_below(
    blocks: &BlockFile,
    node: &mut TreeNode,
    key: &[u8],
    value: Option<&[u8]>,
) -> io::Result<()> {
    let at = position(node, key);
    let mut child = match node.get(at) {
        Some((_, TreeLink::Node(child))) => child.clone(),
        Some((_, TreeLink::StoredNode(pointer))) => blocks.take_node(pointer)?,
        _ => {
            let found = node.binary_search_by(|(own, _)| (**own).cmp(key));
            let replaced = found.map_or_else(|at| at..at, |at| at..at + 1);
            node.splice(replaced, value.map(|value| (key.into(), TreeLink::Value(value.into()))));
            return Ok(());
        }
    };
    // Without the entry, the child has no other owner, and changes in place.
    node.remove(at);
    set_below(blocks, Arc::make_mut(&mut child), key, value)?;
    for entry in entries_for(child).rev() {
        node.insert(at, entry);
    }
    Ok(())
}

/// Returns the entries that link to a changed node: none if it is empty, and two if it is split.
fn entries_for(mut node: Arc<TreeNode>) -> impl DoubleEndedIterator<Item = (IVec, TreeLink)> {
    let is_full = node.len() > ENTRIES_MAX;
    let upper = is_full.then(|| Arc::new(Arc::make_mut(&mut node).split_off(ENTRIES_MAX / 2)));
    let halves = std::iter::once(node).chain(upper);
    halves.filter_map(|half| Some((half.first()?.0.clone(), TreeLink::Node(half))))
}

/// Returns the index of the last entry whose key is at most `key`, or else 0.
fn position(node: &TreeNode, key: &[u8]) -> usize {
    node.partition_point(|(own, _)| **own <= *key).saturating_sub(1)
}

const fn is_to_node(link: &TreeLink) -> bool {
    matches!(link, TreeLink::Node(_) | TreeLink::StoredNode(_))
}
