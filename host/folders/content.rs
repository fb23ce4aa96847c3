//! The second reading of a file: packs the chunks that the destination lacks.
//!
//! 1. The bases are the file's former version, and a file with the same first chunk.
//! 2. The file is cut into coarse chunks for its record, and into fine ones for its list.
//! 3. The chunks of the bases' scale are sought there. Each gets their extents, or is appended.

use std::collections::HashMap;
use std::io::Read as _;

use anyhow::Context as _;

use crate::base_file::{BaseFile, ExtentMap};
use crate::catalog::{ContentRecord, SentContent};
use crate::chunk_list::{ChunkKey, ListedChunk};
use crate::chunks::{BEGINNING_BYTES_MAX, ChunkCutter, ChunkId, ChunkScale, short_digest};
use crate::digest::Hasher;
use crate::manifest::{ContentExtent, EXTENT_BYTES_MIN, bytes_of};
use crate::packer::{IncrementPacker, unsent};
use crate::stamp::ChangedWhileRead;
use crate::survey::{FileSurvey, PrefixReader};

/// Room of an extent in a manifest, and as much again for the extents of new content.
const EXTENT_ROOM: usize = 40;

/// Bytes per read. Each read moves the rest of a cutter's buffer, which may be as long.
const PIECE_BYTES: u64 = 1 << 20;

const UNREADABLE_LIST: &str = "cannot read a chunk list of its catalog; send it again";

/// A file whose extents are being collected.
struct PackedFile {
    bytes: u64,
    scale: ChunkScale,
    bases: Vec<BaseFile>,
    extents: ExtentMap,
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
        let list_scale = ChunkScale::of_list(packed.bytes);
        let mut list = list_scale.map(|it| self.catalog.lists.create(digest, it)).transpose()?;
        let mut scales = Vec::from_iter([ChunkScale::Coarse].into_iter().chain(list_scale));
        if !scales.contains(&packed.scale) {
            scales.push(packed.scale);
        }
        let mut cutters =
            Vec::from_iter(scales.iter().map(|it| ChunkCutter::new(*it, packed.bytes)));
        let mut chunks = Vec::new();
        let mut hasher = Hasher::default();
        let mut buffer = vec![0; packed.bytes.min(PIECE_BYTES) as usize];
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
        if let Some(list) = list {
            list.finish()?;
        }
        Ok(ContentRecord {
            extents: packed.extents.extents,
            chunks,
            samples: survey.samples,
            paths,
        })
    }

    /// Chooses the bases, and the finest scale that they all have.
    fn begin_file(
        &self,
        file: PrefixReader<'_>,
        former: Option<SentContent>,
    ) -> anyhow::Result<PackedFile> {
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
        let bytes = file.stamp.bytes;
        Ok(PackedFile {
            bytes,
            scale,
            bases,
            extents: ExtentMap::default(),
            appended: HashMap::new(),
        })
    }

    fn pack_chunk(
        &mut self,
        file: &mut PackedFile,
        chunk: ListedChunk,
        bytes: &[u8],
    ) -> anyhow::Result<()> {
        let offset = file.extents.bytes();
        let extents_max = self.extents_max(offset + u64::from(chunk.bytes), file.bytes);
        let known = self.find(file, chunk)?;
        let extents = match known.filter(|it| file.extents.count_with(it) <= extents_max) {
            Some(extents) => extents,
            None => {
                if file.appended.len() >= self.indexed_chunks_max {
                    file.appended.clear();
                }
                file.appended.insert(chunk.key, offset);
                self.append(bytes)?
            }
        };
        extents.into_iter().for_each(|extent| file.extents.push(extent));
        Ok(())
    }

    /// Returns the place of the next chunk on the destination.
    fn find(
        &self,
        file: &mut PackedFile,
        chunk: ListedChunk,
    ) -> anyhow::Result<Option<Vec<ContentExtent>>> {
        for base in &mut file.bases {
            let found = base.find(&chunk.key, file.extents.bytes()).context(UNREADABLE_LIST)?;
            let extents = found.map(|offset| base.extents.range(offset, chunk.bytes));
            if let Some(extents) = extents.filter(|it| self.has_all(it)) {
                return Ok(Some(extents));
            }
        }
        Ok(file.appended.get(&chunk.key).map(|offset| file.extents.range(*offset, chunk.bytes)))
    }

    /// Returns the most extents up to an `offset` of a file. Half of them are granted in proportion
    /// to the offset, so that a fragmented head leaves some for the tail: a file of 2 MiB may have
    /// 512 at its start, 768 in its middle, and 1,024 at its end.
    ///
    /// The rest of the file can always be appended. That takes one extent, and one for each further
    /// increment, and a manifest allows two more than this limit and one per 4 KiB of the rest.
    fn extents_max(&self, offset: u64, file_bytes: u64) -> usize {
        let all =
            (file_bytes / EXTENT_BYTES_MIN).min((self.entry_bytes_max() / EXTENT_ROOM) as u64);
        let granted = u128::from(file_bytes) + u128::from(offset);
        (u128::from(all) * granted / (2 * u128::from(file_bytes))) as usize
    }

    fn has_all(&self, extents: &[ContentExtent]) -> bool {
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
