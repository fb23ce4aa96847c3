//! Sparse files in a tar archive: files whose long ranges of zeros are left out. GNU tar has
//! written them in four formats, and the tar of macOS and FreeBSD writes the last one unasked.
//!
//! | format | the map of the parts |
//! |------|----------------------|
//! | GNU | in the header, and in blocks after it |
//! | pax 0.0 | in records `GNU.sparse.offset` and `GNU.sparse.numbytes` |
//! | pax 0.1 | in the record `GNU.sparse.map`, with commas |
//! | pax 1.0 | before the content, as lines of numbers |

use std::borrow::Cow;
use std::ops::Range;

use tar::{GnuExtSparseHeader, GnuSparseHeader, Header};

use super::blocks::{BLOCK, Blocks, PaxRecords, damaged, number};
use compute_world::world::ArchiveError;

/// The content of a file: parts of the archive, and zeros elsewhere.
pub struct SparseFile {
    pub bytes: u64,
    /// Offset in the file, and range in the archive. No two parts overlap.
    parts: Vec<(u64, Range<usize>)>,
}

impl SparseFile {
    /// Returns the part of the archive that is the whole file, if there is one.
    pub fn whole(&self) -> Option<Range<usize>> {
        match self.parts.as_slice() {
            [(0, part)] if part.len() as u64 == self.bytes => Some(part.clone()),
            [] if self.bytes == 0 => Some(0..0),
            _ => None,
        }
    }

    /// Returns the first bytes of the file, without those behind the first zeros that are left out.
    pub fn beginning<'a>(&self, archive: &'a [u8]) -> &'a [u8] {
        match self.parts.first() {
            Some((0, part)) => &archive[part.clone()],
            _ => &[],
        }
    }

    /// Returns the bytes of the file. The caller has checked their number.
    pub fn read<'a>(&self, archive: &'a [u8]) -> Cow<'a, [u8]> {
        if let Some(part) = self.whole() {
            return archive[part].into();
        }
        let mut bytes = vec![0; self.bytes as usize];
        for (offset, part) in &self.parts {
            bytes[*offset as usize..][..part.len()].copy_from_slice(&archive[part.clone()]);
        }
        bytes.into()
    }
}

/// Reads a file whose header has the ordinary kind. `stored` is the length of its content in the
/// archive.
pub fn pax_file(
    blocks: &mut Blocks<'_>,
    pax: &PaxRecords,
    stored: u64,
) -> Result<SparseFile, ArchiveError> {
    let end = (blocks.at as u64).saturating_add(stored);
    let mut map = Vec::new();
    if pax.last("GNU.sparse.major").is_some_and(|major| major != b"0") {
        map = leading_map(blocks, stored)?;
    } else if let Some(numbers) = pax.last("GNU.sparse.map") {
        for number_text in numbers.split(|byte| *byte == b',').filter(|it| !it.is_empty()) {
            map.push(number(number_text)?);
        }
    } else {
        let lengths = pax.all("GNU.sparse.numbytes");
        for (offset, length) in pax.all("GNU.sparse.offset").zip(lengths) {
            map.extend([number(offset)?, number(length)?]);
        }
    }
    let bytes = pax.last("GNU.sparse.realsize").or_else(|| pax.last("GNU.sparse.size"));
    let Some(bytes) = bytes else {
        let start = blocks.at;
        let bytes = blocks.content(stored)?.len();
        return Ok(SparseFile { bytes: stored, parts: vec![(0, start..start + bytes)] });
    };
    let (pairs, _) = map.as_chunks::<2>();
    parts(blocks, pairs.iter().map(|[offset, bytes]| (*offset, *bytes)), number(bytes)?, end)
}

/// Reads the map before the content: the number of parts, and offset and length of each.
fn leading_map(blocks: &mut Blocks<'_>, stored: u64) -> Result<Vec<u64>, ArchiveError> {
    let start = blocks.at;
    let text = blocks.content(stored)?;
    let mut lines = text.split(|byte| *byte == b'\n');
    let mut read = 0;
    let mut next = || {
        let line = lines.next().unwrap_or_default();
        read += line.len() + 1;
        number(line)
    };
    let count = next()?;
    let mut map = Vec::new();
    // Each number has a line, so the text limits the loop.
    for _ in 0..count.saturating_mul(2) {
        map.push(next()?);
    }
    blocks.at = start + read.next_multiple_of(BLOCK);
    Ok(map)
}

/// Reads a file in GNU's old format.
pub fn gnu_file(
    blocks: &mut Blocks<'_>,
    header: &Header,
    stored: u64,
) -> Result<SparseFile, ArchiveError> {
    let gnu = header.as_gnu().ok_or_else(|| damaged("a sparse file has no map"))?;
    let mut map = Vec::new();
    let mut add = |parts: &[GnuSparseHeader]| {
        for part in parts.iter().filter(|part| !part.is_empty()) {
            map.push((part.offset()?, part.length()?));
        }
        Ok::<_, ArchiveError>(())
    };
    add(&gnu.sparse)?;
    let mut is_extended = gnu.is_extended();
    while is_extended {
        let mut more = GnuExtSparseHeader::new();
        more.as_mut_bytes().copy_from_slice(blocks.content(BLOCK as u64)?);
        add(more.sparse())?;
        is_extended = more.is_extended();
    }
    let end = (blocks.at as u64).saturating_add(stored);
    parts(blocks, map.into_iter(), gnu.real_size()?, end)
}

/// Finds the parts of a file in the archive, from the blocks's place to `end`. Each is padded.
fn parts(
    blocks: &mut Blocks<'_>,
    map: impl Iterator<Item = (u64, u64)>,
    bytes: u64,
    end: u64,
) -> Result<SparseFile, ArchiveError> {
    let mut parts = Vec::new();
    let mut free_from = 0;
    for (offset, length) in map {
        let after = offset.checked_add(length).filter(|after| *after <= bytes);
        let after = after.filter(|_| offset >= free_from);
        free_from = after.ok_or_else(|| damaged("the map of a sparse file is invalid"))?;
        let start = blocks.at;
        let part = blocks.content(length)?.len();
        if part > 0 {
            parts.push((offset, start..start + part));
        }
    }
    blocks.content(end.saturating_sub(blocks.at as u64))?;
    Ok(SparseFile { bytes, parts })
}
