//! The container of an increment, in which each block can be read alone. Integers are
//! little-endian:
//!
//! | field   | type          |                                                              |
//! |---------|---------------|--------------------------------------------------------------|
//! | magic   | 8 bytes       | `COURINCR`                                                   |
//! | version | u16           | 1                                                            |
//! | blocks  |               | the content in pieces of 256 KiB, and then the manifest      |
//! | offsets | count + 1 u32 | the start of each block, and the end of the last             |
//! | count   | u32           | the number of blocks                                         |
//!
//! A block is the byte 0 and its data, or the byte 1 and its data in DEFLATE (RFC 1951).

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;

use crate::base::private_file;

const HEAD: &[u8; 10] = b"COURINCR\x01\0";
pub const BLOCK_BYTES: usize = 256 << 10;

const STORED: u8 = 0;
const DEFLATED: u8 = 1;
const LEVEL: u32 = 3;

/// Photos and archives do not shrink. A trial with the beginning of each stride finds that out.
const STRIDE_BYTES: usize = 16 << 10;
const TRIAL_BYTES: usize = 512;

/// Returns the error of bytes that are no increment. Unlike a failed read, it has no `errno`.
pub fn malformed(reason: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("the increment is damaged: {reason}"))
}

pub struct BlockWriter {
    file: File,
    /// The start of each written block.
    starts: Vec<u32>,
    end: u32,
    open: Vec<u8>,
}

impl BlockWriter {
    pub fn new(file: File) -> io::Result<Self> {
        file.write_all_at(HEAD, 0)?;
        Ok(Self { file, starts: Vec::new(), end: HEAD.len() as u32, open: Vec::new() })
    }

    /// Returns the length of the content.
    pub const fn bytes(&self) -> usize {
        self.starts.len() * BLOCK_BYTES + self.open.len()
    }

    pub fn append(&mut self, mut content: &[u8]) -> io::Result<()> {
        while let Some(rest_of_block) = content.split_off(..BLOCK_BYTES - self.open.len()) {
            self.open.extend_from_slice(rest_of_block);
            self.close_block()?;
        }
        self.open.extend_from_slice(content);
        Ok(())
    }

    /// Takes back the content behind its first `bytes`.
    pub fn truncate(&mut self, bytes: usize) -> io::Result<()> {
        let index = bytes / BLOCK_BYTES;
        if let Some(&start) = self.starts.get(index) {
            let end = self.starts.get(index + 1).copied().unwrap_or(self.end);
            self.open = read_block(&self.file, start, end, BLOCK_BYTES)?;
            self.starts.truncate(index);
            self.end = start;
            self.file.set_len(start.into())?;
        }
        self.open.truncate(bytes % BLOCK_BYTES);
        Ok(())
    }

    /// Returns the increment's file, at its start.
    pub fn finish(mut self, manifest: Vec<u8>) -> io::Result<File> {
        self.close_block()?;
        self.open = manifest;
        self.close_block()?;
        let numbers = [&self.starts[..], &[self.end, self.starts.len() as u32]].concat();
        let table: Vec<u8> = numbers.into_iter().flat_map(u32::to_le_bytes).collect();
        self.file.write_all_at(&table, self.end.into())?;
        Ok(self.file)
    }

    fn close_block(&mut self) -> io::Result<()> {
        let block = encode(&self.open)?;
        self.file.write_all_at(&block, self.end.into())?;
        self.starts.push(self.end);
        self.end += block.len() as u32;
        self.open.clear();
        Ok(())
    }
}

fn encode(data: &[u8]) -> io::Result<Vec<u8>> {
    let strides = data.chunks(STRIDE_BYTES).map(|it| &it[..it.len().min(TRIAL_BYTES)]);
    let trial = strides.collect::<Vec<_>>().concat();
    let is_promising = deflate(&trial, 1)?.len() < trial.len() - trial.len() / 64;
    let deflated = is_promising.then(|| deflate(data, LEVEL)).transpose()?;
    Ok(deflated.filter(|it| it.len() <= data.len()).unwrap_or_else(|| [&[STORED], data].concat()))
}

fn deflate(data: &[u8], level: u32) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(vec![DEFLATED], Compression::new(level));
    encoder.write_all(data)?;
    encoder.finish()
}

pub struct BlockReader {
    file: File,
    /// The position of the offsets.
    table: u64,
    /// The number of blocks before the manifest.
    content_blocks: u64,
}

impl BlockReader {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = private_file::open(path, OpenOptions::new().read(true))?;
        if array_at(&file, 0)? != *HEAD {
            return Err(malformed("it has another format, or a later version"));
        }
        let end = file.metadata()?.len().saturating_sub(4);
        let count = u64::from(u32::from_le_bytes(array_at(&file, end)?));
        let layout = end.checked_sub(4 * (count + 1)).zip(count.checked_sub(1));
        let (table, content_blocks) = layout.ok_or_else(|| malformed("it has no offsets"))?;
        Ok(Self { file, table, content_blocks })
    }

    pub fn content(&self, index: u64) -> io::Result<Vec<u8>> {
        if index >= self.content_blocks {
            return Err(malformed("a file is beyond its content"));
        }
        self.block(index, BLOCK_BYTES)
    }

    pub fn manifest(&self, bytes_max: usize) -> io::Result<Vec<u8>> {
        self.block(self.content_blocks, bytes_max)
    }

    fn block(&self, index: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let offset = |index| array_at(&self.file, self.table + 4 * index).map(u32::from_le_bytes);
        read_block(&self.file, offset(index)?, offset(index + 1)?, bytes_max)
    }
}

fn read_block(file: &File, start: u32, end: u32, bytes_max: usize) -> io::Result<Vec<u8>> {
    let too_long = || malformed("a block is too long");
    let bytes = end.wrapping_sub(start).wrapping_sub(1) as usize;
    if bytes > bytes_max {
        return Err(too_long());
    }
    let mut stored = vec![0; bytes];
    file.read_exact_at(&mut stored, u64::from(start) + 1)?;
    match array_at(file, start.into())? {
        [STORED] => Ok(stored),
        [DEFLATED] => {
            let mut data = Vec::with_capacity(BLOCK_BYTES);
            let mut decoder = DeflateDecoder::new(&stored[..]).take(bytes_max as u64 + 1);
            let bytes = decoder.read_to_end(&mut data).map_err(malformed)?;
            if bytes > bytes_max { Err(too_long()) } else { Ok(data) }
        }
        _ => Err(malformed("a block has an unknown encoding")),
    }
}

fn array_at<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, offset).map(|()| bytes)
}
