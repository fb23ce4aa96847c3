//! `SteadyFile`: a single file that is read twice while it is sent.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek as _, SeekFrom};
use std::sync::Arc;

use bytes::Bytes;
use compute_base::stamp::{ChangedWhileRead, GROWTH_PAUSE, WriteStamp};
use compute_interface::event_stream::FollowingFile;
use futures_util::stream;
use parking_lot::Mutex;
use tokio_util::io::StreamReader;

use crate::base::blocking::blocking;
use crate::digest::{Digest, Hasher};

/// Bytes of a file that are read at once.
pub const PIECE_BYTES: usize = 256 << 10;

/// The end of a reading, which the connection does not keep: whether the file has grown, or the
/// reason why it has broken off its upload.
pub type ReadingEnd = Arc<Mutex<Option<anyhow::Result<bool>>>>;

/// A regular file that may only grow until it is read to its end.
pub struct SteadyFile {
    file: File,
    start: u64,
    stamp: WriteStamp,
    has_grown: bool,
    hasher: Hasher,
}

impl SteadyFile {
    pub fn new(mut file: File, start: u64, metadata: &Metadata) -> io::Result<Self> {
        file.seek(SeekFrom::Start(start))?;
        Ok(Self {
            file,
            start,
            stamp: WriteStamp::of(metadata),
            has_grown: false,
            hasher: Hasher::default(),
        })
    }

    /// Returns the bytes. After a change, an error replaces their end, so no node accepts them.
    pub fn into_bundle(self, end: ReadingEnd) -> FollowingFile {
        let pieces = stream::try_unfold((self, end), async |(mut file, end)| {
            let read = blocking(move || file.next_piece().map(|piece| (piece, file))).await;
            match read.map_err(io::Error::other)? {
                Ok((piece, file)) if piece.is_empty() => {
                    *end.lock() = Some(Ok(file.has_grown));
                    Ok(None)
                }
                Ok((piece, file)) => Ok(Some((Bytes::from(piece), (file, end)))),
                Err(error) => {
                    *end.lock() = Some(Err(error));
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
        if self.has_grown {
            std::thread::sleep(GROWTH_PAUSE);
        }
        self.file.seek(SeekFrom::Start(self.start))?;
        let mut hasher = Hasher::default();
        loop {
            match self.read_piece()? {
                piece if piece.is_empty() => return Ok(hasher.finish()),
                piece => hasher.update(&piece),
            }
        }
    }

    fn read_piece(&mut self) -> anyhow::Result<Vec<u8>> {
        let left = self.stamp.bytes.saturating_sub(self.file.stream_position()?);
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        (&self.file).take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
        // A file of `/proc` has more than its length, and does not grow.
        self.has_grown = self.stamp.has_grown(&self.file.metadata()?)?;
        if self.has_grown {
            piece.truncate(left as usize);
        }
        Ok(piece)
    }
}
