//! The slice of the job, of which only some parts are read.

use crate::failure::Failure;
use std::io::{Read, Seek, SeekFrom};

pub struct Slice<R> {
    reader: R,
    length: u64,
}

impl<R: Read + Seek> Slice<R> {
    pub fn new(mut reader: R) -> Result<Self, Failure> {
        let length = reader.seek(SeekFrom::End(0)).map_err(unreadable)?;
        Ok(Self { reader, length })
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the bytes from `offset` on: fewer than `bytes` only at the end.
    pub fn read(&mut self, offset: u64, bytes: u64) -> Result<Vec<u8>, Failure> {
        let bytes = bytes.min(self.length.saturating_sub(offset));
        // The length is checked, so a damaged file does not ask for more memory than it has bytes.
        let mut found = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default());
        if bytes > 0 {
            self.reader.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
            (&mut self.reader).take(bytes).read_to_end(&mut found).map_err(unreadable)?;
        }
        Ok(found)
    }

    /// Returns a reader that begins at `offset`.
    pub fn reader_at(&mut self, offset: u64) -> Result<&mut R, Failure> {
        self.reader.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
        Ok(&mut self.reader)
    }
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::film(format!("the slice cannot be read: {error}"))
}
