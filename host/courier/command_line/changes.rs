//! Detection of files that change while they are sent. Metadata shows most writes at once. A second
//! read shows the others: those through a memory map, and those within one tick of a coarse clock.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use bytes::Bytes;
use compute_interface::event_stream::FollowingFile;
use futures_util::stream;
use parking_lot::Mutex;
use tokio_util::io::StreamReader;

use crate::base::blocking::blocking;
use crate::digest::{Digest, Hasher};

/// Bytes of a file that are read at once.
pub const PIECE_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
#[error("it changed while it was read; send it when no program writes to it, or send a snapshot")]
pub struct ChangedWhileRead;

/// The reason why a file has broken off its upload. The connection does not keep it.
pub type ReadFailureSlot = Arc<Mutex<Option<anyhow::Error>>>;

/// Returns the metadata that a write changes. No program can set the ctime back.
pub fn stamp_of(file: &Metadata) -> [i64; 6] {
    let (inode, bytes) = (file.ino().cast_signed(), file.len().cast_signed());
    [inode, bytes, file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()]
}

/// A regular file that must not change until it is read to its end.
pub struct SteadyFile {
    file: File,
    start: u64,
    stamp: [i64; 6],
    hasher: Hasher,
}

impl SteadyFile {
    pub fn new(mut file: File, start: u64, metadata: &Metadata) -> io::Result<Self> {
        file.seek(SeekFrom::Start(start))?;
        Ok(Self { file, start, stamp: stamp_of(metadata), hasher: Hasher::default() })
    }

    /// Returns the bytes. After a change, an error replaces their end, so no node accepts them.
    pub fn into_bundle(self, failure: ReadFailureSlot) -> FollowingFile {
        let pieces = stream::try_unfold((self, failure), async |(mut file, failure)| {
            let read = blocking(move || file.next_piece().map(|piece| (piece, file))).await;
            match read.map_err(io::Error::other)? {
                Ok((piece, _)) if piece.is_empty() => Ok(None),
                Ok((piece, file)) => Ok(Some((Bytes::from(piece), (file, failure)))),
                Err(error) => {
                    *failure.lock() = Some(error);
                    Err(io::Error::from(io::ErrorKind::InvalidData))
                }
            }
        });
        Box::new(StreamReader::new(Box::pin(pieces)))
    }

    fn next_piece(&mut self) -> anyhow::Result<Vec<u8>> {
        let piece = self.read_piece()?;
        self.hasher.update(&piece);
        if piece.is_empty() && self.read_again()? != self.hasher.finish() {
            return Err(ChangedWhileRead.into());
        }
        Ok(piece)
    }

    fn read_again(&mut self) -> anyhow::Result<Digest> {
        self.file.seek(SeekFrom::Start(self.start))?;
        let mut hasher = Hasher::default();
        loop {
            match self.read_piece()? {
                piece if piece.is_empty() => return Ok(hasher.finish()),
                piece => hasher.update(&piece),
            }
        }
    }

    fn read_piece(&self) -> anyhow::Result<Vec<u8>> {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        (&self.file).take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
        if stamp_of(&self.file.metadata()?) != self.stamp {
            return Err(ChangedWhileRead.into());
        }
        Ok(piece)
    }
}
