//! `BaseFile`: content that was sent before, and in which the chunks of a new file are sought.
//!
//! Memory is bounded, so the index of a long file has only a sample of its chunks. Two cursors in
//! its list predict the others: one for chunks that have stayed in place, and one for those that
//! have moved as far as the last chunk from the index.

use std::collections::HashMap;
use std::io;

use crate::catalog::ContentRecord;
use crate::chunk_list::{ChunkKey, ChunkListReader, ChunkLists, ListPlace, ListedChunk};
use crate::digest::Digest;
use crate::extents::ExtentMap;

pub struct BaseFile {
    pub extents: ExtentMap,
    index: HashMap<ChunkKey, ListPlace>,
    /// `None` for coarse chunks, which are all in the index.
    cursors: Option<ListCursors>,
}

struct ListCursors {
    in_place: ChunkListReader,
    moved: ChunkListReader,
    /// The offset of the moved chunks in the base, minus that in the new file.
    shift: i64,
}

impl BaseFile {
    pub fn coarse(content: &ContentRecord) -> Self {
        let mut index = HashMap::new();
        let mut place = ListPlace::default();
        for (id, bytes) in &content.chunks {
            let chunk = ListedChunk::new(id, *bytes);
            index.entry(chunk.key).or_insert(place);
            place = place.after(chunk);
        }
        Self { extents: ExtentMap::of(&content.extents), index, cursors: None }
    }

    pub fn fine(
        content: &ContentRecord,
        digest: Digest,
        lists: &ChunkLists,
        indexed_max: usize,
    ) -> io::Result<Self> {
        let mut moved = lists.open(digest)?;
        let step = moved.count.div_ceil(indexed_max as u64);
        let mut index = HashMap::new();
        let mut place = moved.next;
        while let Some(chunk) = moved.next_chunk()? {
            if place.number.is_multiple_of(step) {
                index.entry(chunk.key).or_insert(place);
            }
            place = moved.next;
        }
        let cursors = Some(ListCursors { in_place: lists.open(digest)?, moved, shift: 0 });
        Ok(Self { extents: ExtentMap::of(&content.extents), index, cursors })
    }

    /// Takes a chunk at an `offset` of the new file, and returns its offset in the base. The calls
    /// must have ascending offsets.
    pub fn find(&mut self, key: &ChunkKey, offset: u64) -> io::Result<Option<u64>> {
        let Some(ListCursors { in_place, moved, shift }) = &mut self.cursors else {
            return Ok(self.index.get(key).map(|place| place.offset));
        };
        if let Some(found) = predict(in_place, key, offset)? {
            return Ok(Some(found));
        }
        if let Some(found) = predict(moved, key, offset.saturating_add_signed(*shift))? {
            return Ok(Some(found));
        }
        let Some(&place) = self.index.get(key) else { return Ok(None) };
        moved.seek(place)?;
        *shift = place.offset as i64 - offset as i64;
        Ok(Some(place.offset))
    }
}

/// Returns the offset of the first chunk from `offset` on, if it has this key. A chunk that begins
/// later counts, because a write into a run of zeros moves the boundaries in the rest of the run.
fn predict(list: &mut ChunkListReader, key: &ChunkKey, offset: u64) -> io::Result<Option<u64>> {
    loop {
        let place = list.next;
        let Some(chunk) = list.next_chunk()? else { return Ok(None) };
        if place.offset >= offset {
            list.seek(place)?;
            return Ok((chunk.key == *key).then_some(place.offset));
        }
    }
}
