//! The second reading of a file: packs the chunks that the destination lacks.
//!
//! 1. The bases are the file's former version, and a file with the same first chunk.
//! 2. The file is cut into coarse chunks for its record, and into fine ones for its list.
//! 3. The chunks of the bases' scale are sought there. Each gets their extents, or is appended.

use std::collections::HashMap;
use std::io::Read as _;

use anyhow::Context as _;

use crate::base_file::BaseFile;
use crate::catalog::{ContentRecord, SentContent};
use crate::chunk_list::{ChunkKey, ListedChunk};
use crate::chunks::{BEGINNING_BYTES_MAX, ChunkCutter, ChunkId, ChunkScale, short_digest};
use crate::digest::Hasher;
use crate::extents::NewExtents;
use crate::manifest::{ContentExtent, bytes_of};
use crate::packer::{IncrementPacker, unsent};
use crate::stamp::ChangedWhileRead;
use crate::survey::{FileSurvey, PIECE_BYTES, PrefixReader};

const UNREADABLE_LIST: &str = "cannot read a chunk list of its catalog; send it again";

/// A file whose extents are being collected.
struct MatchedFile {
    scale: ChunkScale,
    bases: Vec<BaseFile>,
    offset: u64,
    extents: NewExtents,
    /// The offsets of recently appended chunks, for a file that repeats itself.
    appended: HashMap<ChunkKey, u64>,
}

impl IncrementPacker<'_> {
    /// Returns the record of a surveyed file. It is not read if the destination has all of it.
    pub(crate) fn pack_file(
        &mut self,
        mut file: PrefixReader<'_>,
        survey: FileSurvey,
        former: Option<SentContent>,
    ) -> anyhow::Result<ContentRecord> {
        let digest = survey.digest;
        let equal = match self.catalog.content(digest)? {
            Some(equal) if self.has_all(&equal.extents) => return Ok(equal),
            equal => equal.map(|record| SentContent { digest, record }),
        };
        let paths = equal.as_ref().map_or(0, |equal| equal.record.paths);
        let mut packed = self.begin_file(file, equal.or(former))?;
        let file_bytes = file.stamp.bytes;
        let list_scale = ChunkScale::of_list(file_bytes);
        let mut list = list_scale.map(|it| self.catalog.lists.create(digest, it)).transpose()?;
        let mut scales = Vec::from_iter([ChunkScale::Coarse].into_iter().chain(list_scale));
        if !scales.contains(&packed.scale) {
            scales.push(packed.scale);
        }
        let mut cutters = Vec::from_iter(scales.iter().map(|it| ChunkCutter::new(*it, file_bytes)));
        let mut chunks = Vec::new();
        let mut hasher = Hasher::default();
        let mut buffer = vec![0; file_bytes.min(PIECE_BYTES) as usize];
        while let length @ 1.. = file.read(&mut buffer).map_err(unsent)? {
            hasher.update(&buffer[..length]);
            for cutter in &mut cutters {
                let scale = cutter.scale;
                cutter.push(&buffer[..length]);
                while let Some(bytes) = cutter.next_chunk() {
                    let id = short_digest(bytes);
                    let chunk = ListedChunk::new(&id, bytes.len() as u32);
                    if scale == ChunkScale::Coarse {
                        chunks.push((id, chunk.bytes));
                    } else if let Some(list) = list.as_mut().filter(|_| Some(scale) == list_scale) {
                        list.add(chunk)?;
                    }
                    if scale == packed.scale {
                        self.pack_chunk(&mut packed, chunk, bytes)?;
                    }
                }
            }
        }
        if hasher.finish() != digest {
            return Err(unsent(ChangedWhileRead));
        }
        let extents = packed.extents.finish(self)?;
        if let Some(list) = list {
            list.finish()?;
        }
        Ok(ContentRecord { extents, chunks, samples: survey.samples, paths })
    }

    /// Chooses the bases, and the finest scale that they all have.
    fn begin_file(
        &self,
        file: PrefixReader<'_>,
        former: Option<SentContent>,
    ) -> anyhow::Result<MatchedFile> {
        let mut sources = Vec::from_iter(former);
        let known = sources.first().and_then(|it| it.record.chunks.first()).map(|(id, _)| *id);
        if let Some(first) = first_chunk(file)?.filter(|id| Some(*id) != known) {
            sources.extend(self.catalog.beginning_with(&first)?);
        }
        let lists = &self.catalog.lists;
        let scale_of = |it: &SentContent| {
            ChunkScale::of_list(bytes_of(&it.record.extents)).filter(|at| lists.has(it.digest, *at))
        };
        let shared = sources.iter().map(scale_of).reduce(|a, b| a.filter(|_| a == b));
        let scale = shared.flatten().unwrap_or(ChunkScale::Coarse);
        let mut bases = Vec::new();
        for SentContent { digest, record } in sources {
            bases.push(match scale {
                ChunkScale::Coarse => BaseFile::coarse(&record),
                ChunkScale::Fine { .. } => {
                    BaseFile::fine(&record, digest, lists, self.indexed_chunks_max)
                        .context(UNREADABLE_LIST)?
                }
            });
        }
        let extents = NewExtents::new(self, file.stamp.bytes);
        Ok(MatchedFile { scale, bases, offset: 0, extents, appended: HashMap::new() })
    }

    fn pack_chunk(
        &mut self,
        file: &mut MatchedFile,
        chunk: ListedChunk,
        mut bytes: &[u8],
    ) -> anyhow::Result<()> {
        if let Some(extents) = self.find(file, chunk)? {
            for extent in extents {
                let part;
                (part, bytes) = bytes.split_at(extent.bytes as usize);
                file.extents.reuse(self, extent, part)?;
            }
        } else {
            if file.appended.len() >= self.indexed_chunks_max {
                file.appended.clear();
            }
            file.appended.insert(chunk.key, file.offset);
            file.extents.append(self, bytes)?;
        }
        file.offset += u64::from(chunk.bytes);
        Ok(())
    }

    /// Returns the place of the next chunk on the destination.
    fn find(
        &self,
        file: &mut MatchedFile,
        chunk: ListedChunk,
    ) -> anyhow::Result<Option<Vec<ContentExtent>>> {
        for base in &mut file.bases {
            let found = base.find(&chunk.key, file.offset).context(UNREADABLE_LIST)?;
            let extents = found.map(|offset| base.extents.range(offset, chunk.bytes));
            if let Some(extents) = extents.filter(|it| self.has_all(it)) {
                return Ok(Some(extents));
            }
        }
        Ok(file.appended.get(&chunk.key).map(|offset| file.extents.appended(*offset, chunk.bytes)))
    }

    pub(crate) fn has_all(&self, extents: &[ContentExtent]) -> bool {
        extents.iter().all(|extent| self.destination.has_content(extent.increment))
    }
}

fn first_chunk(file: PrefixReader<'_>) -> anyhow::Result<Option<ChunkId>> {
    let mut beginning =
        Vec::with_capacity(file.stamp.bytes.min(BEGINNING_BYTES_MAX as u64) as usize);
    file.take(BEGINNING_BYTES_MAX as u64).read_to_end(&mut beginning).map_err(unsent)?;
    let mut cutter = ChunkCutter::new(ChunkScale::Coarse, beginning.len() as u64);
    cutter.push(&beginning);
    Ok(cutter.next_chunk().map(short_digest))
}
