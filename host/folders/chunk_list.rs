//! *Chunk lists*: the fine chunks of large files, in one file for each content.
//!
//! | field    | type               |                                                       |
//! |----------|--------------------|-------------------------------------------------------|
//! | chunks   | 12 bytes and a u32 | the start of each id, and the length; little-endian   |
//! | checksum | 32 bytes           | of the content's digest, the mean length, and chunks  |
//!
//! A list is never synced. If it is missing or damaged, the catalog's coarse chunks take its place.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::path::PathBuf;

use crate::base::{pause, private_file};
use crate::chunks::{ChunkId, ChunkScale};
use crate::digest::{Digest, Hasher};
use crate::storage::{StorageError, if_exists};

const CHUNK_BYTES: u64 = 16;
const CHECKSUM_BYTES: usize = 32;

/// Limit on the chunks of an index, which then has 2 MiB. That is all chunks of 250 MB. In a file
/// of 10 GB, an insertion costs the 40 chunks up to the next one in the index.
pub const INDEXED_CHUNKS_MAX: usize = 50_000;

/// The start of a chunk's id. A collision cannot falsify a file: the receiver checks its digest.
pub type ChunkKey = [u8; 12];

#[derive(Clone, Copy)]
pub struct ListedChunk {
    pub key: ChunkKey,
    pub bytes: u32,
}

impl ListedChunk {
    pub fn new(id: &ChunkId, bytes: u32) -> Self {
        Self { key: *id.first_chunk().expect("an id is longer than its key"), bytes }
    }

    fn to_bytes(self) -> [u8; CHUNK_BYTES as usize] {
        let mut bytes = [0; _];
        let (key, length) = bytes.split_at_mut(self.key.len());
        key.copy_from_slice(&self.key);
        length.copy_from_slice(&self.bytes.to_le_bytes());
        bytes
    }
}

/// The directory with the lists of one catalog.
pub struct ChunkLists(pub PathBuf);

impl ChunkLists {
    pub fn create(
        &self,
        content: Digest,
        scale: ChunkScale,
    ) -> Result<ChunkListWriter, StorageError> {
        let file =
            private_file::temporary_in(&self.0, ".tmp").map_err(StorageError::at(&self.0))?;
        let checksum = checksum_of(content, scale);
        Ok(ChunkListWriter {
            file: BufWriter::new(file.into_file()),
            path: self.path_of(content),
            checksum,
        })
    }

    /// Returns whether the content has an intact list.
    pub fn has(&self, content: Digest, scale: ChunkScale) -> bool {
        let check = || {
            let mut list = self.open(content)?;
            let mut checksum = checksum_of(content, scale);
            while let Some(chunk) = list.next_chunk()? {
                checksum.update(&chunk.to_bytes());
            }
            let mut stored = [0; CHECKSUM_BYTES];
            list.file.read_exact(&mut stored)?;
            io::Result::Ok(stored == *checksum.finish().as_bytes())
        };
        check().unwrap_or(false)
    }

    pub fn open(&self, content: Digest) -> io::Result<ChunkListReader> {
        let file = private_file::open(&self.path_of(content), OpenOptions::new().read(true))?;
        let count = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES as u64) / CHUNK_BYTES;
        Ok(ChunkListReader { file: BufReader::new(file), count, next: ListPlace::default() })
    }

    /// Returns the paths of all files, among them those that a killed process has left.
    pub fn paths(&self) -> Result<HashSet<PathBuf>, StorageError> {
        let read = || -> io::Result<_> {
            let entries = if_exists(fs::read_dir(&self.0))?.into_iter().flatten();
            entries.map(|entry| Ok(entry?.path())).collect()
        };
        read().map_err(StorageError::at(&self.0))
    }

    pub fn path_of(&self, content: Digest) -> PathBuf {
        self.0.join(content.to_string())
    }
}

/// Writes to a file without a name, because a backup waits until no named file changes.
pub struct ChunkListWriter {
    file: BufWriter<File>,
    path: PathBuf,
    checksum: Hasher,
}

impl ChunkListWriter {
    pub fn add(&mut self, chunk: ListedChunk) -> Result<(), StorageError> {
        let bytes = chunk.to_bytes();
        self.checksum.update(&bytes);
        self.file.write_all(&bytes).map_err(StorageError::at(&self.path))
    }

    pub fn finish(self) -> Result<(), StorageError> {
        let Self { mut file, path, checksum } = self;
        let persist = || -> io::Result<()> {
            file.write_all(checksum.finish().as_bytes())?;
            let mut file = file.into_inner()?;
            file.rewind()?;
            pause::wait_for_backup();
            let mut options = OpenOptions::new();
            let options = options.write(true).create(true).truncate(true);
            io::copy(&mut file, &mut private_file::open(&path, options)?).map(drop)
        };
        persist().map_err(StorageError::at(&path))
    }
}

/// A chunk's number in its list, and its offset in the content.
#[derive(Clone, Copy, Default)]
pub struct ListPlace {
    pub number: u64,
    pub offset: u64,
}

impl ListPlace {
    pub const fn after(self, chunk: ListedChunk) -> Self {
        Self { number: self.number + 1, offset: self.offset + chunk.bytes as u64 }
    }
}

pub struct ChunkListReader {
    file: BufReader<File>,
    pub count: u64,
    pub next: ListPlace,
}

impl ChunkListReader {
    pub fn next_chunk(&mut self) -> io::Result<Option<ListedChunk>> {
        if self.next.number >= self.count {
            return Ok(None);
        }
        let mut key = ChunkKey::default();
        let mut length = [0; 4];
        self.file.read_exact(&mut key)?;
        self.file.read_exact(&mut length)?;
        let chunk = ListedChunk { key, bytes: u32::from_le_bytes(length) };
        self.next = self.next.after(chunk);
        Ok(Some(chunk))
    }

    pub fn seek(&mut self, to: ListPlace) -> io::Result<()> {
        self.file
            .seek_relative((to.number as i64 - self.next.number as i64) * CHUNK_BYTES as i64)?;
        self.next = to;
        Ok(())
    }
}

fn checksum_of(content: Digest, scale: ChunkScale) -> Hasher {
    let mut hasher = Hasher::default();
    hasher.update(content.as_bytes());
    hasher.update(&(scale.mean_bytes_at(0) as u64).to_le_bytes());
    hasher
}
