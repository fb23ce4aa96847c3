//! Content-defined chunks, by which a sender finds the parts of a file that it has sent before.

use fastcdc::v2020::{AVERAGE_MAX, FastCDC};

use crate::digest::Digest;

/// A chunk has at least a quarter of the mean length, and a coarse one at most four times that.
const SPREAD: usize = 4;

const COARSE_MEAN_BYTES_MIN: usize = 16 << 10;

/// The longest first coarse chunk.
pub const BEGINNING_BYTES_MAX: usize = SPREAD * COARSE_MEAN_BYTES_MIN;

/// Only repetitions, such as the zeros of a disk image, have no boundary for so long. Each of their
/// chunks may need an extent, and a changed one is compressed to a few hundred bytes.
const FINE_BYTES_MAX: usize = 128 << 10;

pub type ChunkId = [u8; 16];

pub fn short_digest(bytes: &[u8]) -> ChunkId {
    *Digest::of(bytes).as_bytes().first_chunk().expect("a digest has 32 bytes")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkScale {
    /// Chunks grow with the square root of their offset, so that a long file has few: 16 KiB up to
    /// 1 MiB, and 1 MiB at 4 GiB.
    Coarse,
    Fine {
        mean_bytes: usize,
    },
}

impl ChunkScale {
    /// Returns the scale of the chunk list of a file, if it gets one.
    pub const fn of_list(file_bytes: u64) -> Option<Self> {
        match file_bytes.div_ceil(1 << 10) {
            // Most files are this short, and each list takes a block of the disk.
            ..=64 => None,
            // A change then costs one or two blocks of rsync: the square root of the file's length.
            65..=768 => Some(Self::Fine { mean_bytes: 1 << 10 }),
            769..=16_384 => Some(Self::Fine { mean_bytes: 2 << 10 }),
            // Databases and file systems change in pages of this length.
            _ => Some(Self::Fine { mean_bytes: 4 << 10 }),
        }
    }

    pub fn mean_bytes_at(self, offset: u64) -> usize {
        match self {
            Self::Coarse => (16 * offset.isqrt().next_power_of_two() as usize)
                .clamp(COARSE_MEAN_BYTES_MIN, AVERAGE_MAX),
            Self::Fine { mean_bytes } => mean_bytes,
        }
    }
}

/// Cuts a file that arrives in pieces.
pub struct ChunkCutter {
    pub scale: ChunkScale,
    file_bytes: u64,
    buffer: Vec<u8>,
    /// The start of the next chunk, in the buffer and in the file.
    start: usize,
    offset: u64,
}

impl ChunkCutter {
    pub const fn new(scale: ChunkScale, file_bytes: u64) -> Self {
        Self { scale, file_bytes, buffer: Vec::new(), start: 0, offset: 0 }
    }

    pub fn push(&mut self, piece: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        self.buffer.extend_from_slice(piece);
    }

    /// Returns `None` if the end of the next chunk depends on a later piece.
    pub fn next_chunk(&mut self) -> Option<&[u8]> {
        let mean = self.scale.mean_bytes_at(self.offset);
        let most = if self.scale == ChunkScale::Coarse { mean * SPREAD } else { FINE_BYTES_MAX };
        let rest = &self.buffer[self.start..];
        if rest.len() < most && self.offset + (rest.len() as u64) < self.file_bytes {
            return None;
        }
        let chunk = FastCDC::new(rest, mean / SPREAD, mean, most).next()?;
        self.start += chunk.length;
        self.offset += chunk.length as u64;
        Some(&rest[..chunk.length])
    }
}
