//! Content-defined chunks, by which a sender finds the parts of a file that it has sent before.

use std::io::{self, Read};

use fastcdc::v2020::{AVERAGE_MAX, FastCDC};

use crate::digest::Digest;
use crate::manifest::EXTENT_BYTES_MIN;

/// A chunk has a quarter to four times the mean length.
const SPREAD: usize = 4;

/// The shortest chunk may lie in two increments.
const MEAN_BYTES_MIN: usize = SPREAD * 2 * EXTENT_BYTES_MIN as usize;

pub type ChunkId = [u8; 16];

pub fn short_digest(bytes: &[u8]) -> ChunkId {
    *Digest::of(bytes).as_bytes().first_chunk().expect("a digest has 32 bytes")
}

pub struct FileChunks<R> {
    file: R,
    buffer: Vec<u8>,
    /// The start of the next chunk, in the buffer and in the file.
    start: usize,
    offset: u64,
}

impl<R: Read> FileChunks<R> {
    pub const fn new(file: R) -> Self {
        Self { file, buffer: Vec::new(), start: 0, offset: 0 }
    }

    /// Chunks grow with the square root of their offset, so that a long file has few: 16 KiB up to
    /// 1 MiB, and 1 MiB at 4 GiB.
    pub fn next_chunk(&mut self) -> io::Result<Option<&[u8]>> {
        let mean = 16 * self.offset.isqrt().next_power_of_two() as usize;
        let mean = mean.clamp(MEAN_BYTES_MIN, AVERAGE_MAX);
        let (least, most) = (mean / SPREAD, mean * SPREAD);
        if self.buffer.len() - self.start < most {
            self.buffer.drain(..std::mem::take(&mut self.start));
            self.buffer.reserve(most);
            self.file.by_ref().take(most as u64).read_to_end(&mut self.buffer)?;
        }
        let rest = &self.buffer[self.start..];
        let Some(chunk) = FastCDC::new(rest, least, mean, most).next() else { return Ok(None) };
        self.start += chunk.length;
        self.offset += chunk.length as u64;
        Ok(Some(&rest[..chunk.length]))
    }
}
