//! The second reading of a file: packs the chunks that the destination lacks.

use std::collections::HashMap;
use std::io::Read;

use crate::catalog::ContentRecord;
use crate::chunks::{ChunkId, FileChunks, short_digest};
use crate::digest::Hasher;
use crate::manifest::ContentExtent;
use crate::packer::{IncrementPacker, unsent};
use crate::stamp::ChangedWhileRead;
use crate::survey::FileSurvey;

/// Room of an extent in a manifest, and as much again for the extents of new content.
const EXTENT_ROOM: usize = 40;

/// The places of chunks on the destination.
type KnownChunks = HashMap<ChunkId, Vec<ContentExtent>>;

impl IncrementPacker<'_> {
    /// Returns the record of a surveyed file. It is not read if the destination has all of it.
    pub(crate) fn pack_file(
        &mut self,
        file: impl Read,
        survey: FileSurvey,
        former: Option<ContentRecord>,
    ) -> anyhow::Result<ContentRecord> {
        let equal = match self.catalog.content(survey.digest)? {
            Some(equal) if self.has_all(&equal.extents) => return Ok(equal),
            equal => equal,
        };
        let paths = equal.as_ref().map_or(0, |equal| equal.paths);
        let mut content = ContentRecord { samples: survey.samples, paths, ..Default::default() };
        let mut known = self.chunks_of(equal.or(former));
        let (mut chunks, mut hasher) = (FileChunks::new(file), Hasher::default());
        while let Some(chunk) = chunks.next_chunk().map_err(unsent)? {
            hasher.update(chunk);
            let id = short_digest(chunk);
            if content.chunks.is_empty() && !known.contains_key(&id) {
                known.extend(self.chunks_of(self.catalog.beginning_with(&id)?));
            }
            let is_fragmented = content.extents.len() > self.entry_bytes_max() / EXTENT_ROOM;
            if is_fragmented || !known.contains_key(&id) {
                known.insert(id, self.append(chunk)?);
            }
            known[&id].iter().for_each(|extent| extend(&mut content.extents, *extent));
            content.chunks.push((id, chunk.len() as u32));
        }
        if hasher.finish() != survey.digest {
            return Err(unsent(ChangedWhileRead));
        }
        Ok(content)
    }

    fn has_all(&self, extents: &[ContentExtent]) -> bool {
        extents.iter().all(|extent| self.destination.has_content(extent.increment))
    }

    fn chunks_of(&self, content: Option<ContentRecord>) -> KnownChunks {
        let ContentRecord { mut extents, chunks, .. } = content.unwrap_or_default();
        let places = chunks.into_iter().rev().map(|(id, bytes)| (id, cut_end(&mut extents, bytes)));
        places.filter(|(_, extents)| self.has_all(extents)).collect()
    }
}

fn extend(extents: &mut Vec<ContentExtent>, next: ContentExtent) {
    match extents.last_mut() {
        Some(last)
            if (last.increment, last.offset + last.bytes) == (next.increment, next.offset) =>
        {
            last.bytes += next.bytes;
        }
        _ => extents.push(next),
    }
}

/// Removes and returns the last `bytes`.
fn cut_end(extents: &mut Vec<ContentExtent>, mut bytes: u32) -> Vec<ContentExtent> {
    let mut end = Vec::with_capacity(1);
    while let Some(last) = extents.last_mut().filter(|_| bytes > 0) {
        let taken = last.bytes.min(bytes);
        last.bytes -= taken;
        bytes -= taken;
        end.insert(0, ContentExtent { offset: last.offset + last.bytes, bytes: taken, ..*last });
        extents.pop_if(|last| last.bytes == 0);
    }
    end
}
