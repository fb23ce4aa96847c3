//! Reads the content of a ZIP entry. An extractor in a pipe finds the end of an entry from its
//! content, and takes the next bytes for another entry. So that end must be the declared one.

use std::io::{BufRead, Read as _, Seek, SeekFrom, Write};

use memchr::memmem;
use miniz_oxide::inflate::TINFLStatus;
use miniz_oxide::inflate::core::{
    DecompressorOxide, TINFL_LZ_DICT_SIZE, decompress, inflate_flags,
};

use super::error::{PackError, PackResult, require};
use super::zip::{DESCRIPTOR, ZipContent};

type ChunkSink<'a> = &'a mut dyn FnMut(&[u8]) -> PackResult<()>;

impl ZipContent {
    pub(super) fn copy(
        &self,
        name: &str,
        file: &mut (impl BufRead + Seek),
        destination: &mut dyn Write,
    ) -> PackResult<()> {
        file.seek(SeekFrom::Start(self.start))?;
        let mut stored = file.take(self.stored_bytes);
        let mut crc = crc32fast::Hasher::new();
        let mut bytes = 0;
        let mut write = |chunk: &[u8]| {
            bytes += chunk.len() as u64;
            require!(bytes <= self.bytes, Invalid, "`{name}` has more than {} bytes", self.bytes);
            crc.update(chunk);
            Ok(destination.write_all(chunk)?)
        };
        match self.is_deflated {
            true => inflate(&mut stored, &mut write)?,
            false => self.copy_stored(&mut stored, &mut write)?,
        }
        require!(stored.limit() == 0, Ambiguous, "`{name}` ends before its declared end");
        let is_intact = bytes == self.bytes && u64::from(crc.finalize()) == self.crc;
        require!(is_intact, Invalid, "`{name}` is damaged; get the pack again");
        Ok(())
    }

    /// Stops early at the signature of a data descriptor, if one ends the content.
    fn copy_stored(&self, stored: &mut dyn BufRead, write: ChunkSink) -> PackResult<()> {
        let mut recent = Vec::new();
        loop {
            let chunk = stored.fill_buf()?;
            if self.has_descriptor {
                recent.drain(..recent.len().saturating_sub(DESCRIPTOR.len()));
                recent.extend_from_slice(chunk);
            }
            if chunk.is_empty() || memmem::find(&recent, DESCRIPTOR).is_some() {
                return Ok(());
            }
            write(chunk)?;
            let bytes = chunk.len();
            stored.consume(bytes);
        }
    }
}

/// Unlike `flate2`, refuses a reference to bytes before the start. That library reads zeros there,
/// and `unzip` the previous entry.
fn inflate(stored: &mut dyn BufRead, write: ChunkSink) -> PackResult<()> {
    use inflate_flags::{TINFL_FLAG_HAS_MORE_INPUT, TINFL_FLAG_USING_NON_WRAPPING_OUTPUT_BUF};
    let mut state = DecompressorOxide::new();
    let mut window = vec![0; TINFL_LZ_DICT_SIZE];
    let mut at = 0;
    let mut flags = TINFL_FLAG_HAS_MORE_INPUT | TINFL_FLAG_USING_NON_WRAPPING_OUTPUT_BUF;
    loop {
        let chunk = stored.fill_buf()?;
        let (status, read, written) = decompress(&mut state, chunk, &mut window, at, flags);
        stored.consume(read);
        write(&window[at..at + written])?;
        at += written;
        if at == window.len() {
            at = 0;
            flags = TINFL_FLAG_HAS_MORE_INPUT;
        }
        match status {
            TINFLStatus::Done => return Ok(()),
            TINFLStatus::HasMoreOutput | TINFLStatus::NeedsMoreInput if read + written > 0 => {}
            _ => return Err(PackError::Damaged),
        }
    }
}
