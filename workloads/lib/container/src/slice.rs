//! Random access to the job's slice, which may be much larger than memory.

use runtime::Failure;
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

    /// Reads `bytes` bytes at `offset`, or fewer at the end of the slice.
    pub fn read(&mut self, offset: u64, bytes: u64) -> Result<Vec<u8>, Failure> {
        let bytes = bytes.min(self.length.saturating_sub(offset));
        // The length is clamped, so a corrupt size cannot allocate more than the slice has.
        let mut found = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default());
        if bytes > 0 {
            self.reader.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
            (&mut self.reader).take(bytes).read_to_end(&mut found).map_err(unreadable)?;
        }
        Ok(found)
    }

    /// Returns the reader, positioned at `offset`.
    pub fn reader_at(&mut self, offset: u64) -> Result<&mut R, Failure> {
        self.reader.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
        Ok(&mut self.reader)
    }
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::input(format!("cannot read the slice: {error}"))
}
