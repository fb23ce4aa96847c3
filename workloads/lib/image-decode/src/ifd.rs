//! Image file directories (IFDs): the tables of tags in TIFF files and EXIF data.

use std::collections::BTreeSet;
use std::ops::Range;

/// Maximum directories that are followed in a chain.
const CHAIN_MAX: usize = 10_000;

/// Bytes that start with a TIFF header. All offsets are relative to it.
#[derive(Clone, Copy)]
pub struct Container<'a> {
    pub bytes: &'a [u8],
    pub is_little_endian: bool,
    /// Whether offsets have 8 bytes (BigTIFF).
    is_big_tiff: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Directory {
    /// Offset of the first entry.
    at: usize,
    count: usize,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub tag: u16,
    /// The TIFF field type.
    pub kind: u16,
    pub value: Range<usize>,
}

/// Returns the size of a field type in bytes.
pub fn type_size(kind: u16) -> Option<usize> {
    match kind {
        1 | 2 | 6 | 7 => Some(1),
        3 | 8 => Some(2),
        4 | 9 | 11 | 13 => Some(4),
        5 | 10 | 12 | 16..=18 => Some(8),
        _ => None,
    }
}

impl<'a> Container<'a> {
    pub fn open(bytes: &'a [u8]) -> Option<Self> {
        let (is_little_endian, is_big_tiff) = match bytes.get(..4)? {
            b"II*\0" => (true, false),
            b"MM\0*" => (false, false),
            b"II+\0" => (true, true),
            b"MM\0+" => (false, true),
            _ => return None,
        };
        Some(Self { bytes, is_little_endian, is_big_tiff })
    }

    /// Reads a number of up to 8 bytes.
    pub fn number_at(&self, at: usize, width: usize) -> Option<u64> {
        let bytes = self.bytes.get(at..at.checked_add(width)?)?;
        let add = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        Some(match self.is_little_endian {
            true => bytes.iter().rev().fold(0, add),
            false => bytes.iter().fold(0, add),
        })
    }

    fn offset_bytes(&self) -> usize {
        if self.is_big_tiff { 8 } else { 4 }
    }

    fn entry_bytes(&self) -> usize {
        if self.is_big_tiff { 20 } else { 12 }
    }

    pub fn first(&self) -> Option<Directory> {
        let at = if self.is_big_tiff { 8 } else { 4 };
        self.directory(self.number_at(at, self.offset_bytes())?)
    }

    pub fn directory(&self, offset: u64) -> Option<Directory> {
        let at = usize::try_from(offset).ok().filter(|at| *at > 0)?;
        let width = if self.is_big_tiff { 8 } else { 2 };
        let count = usize::try_from(self.number_at(at, width)?).ok()?;
        let directory = Directory { at: at + width, count };
        let end = count.checked_mul(self.entry_bytes())?.checked_add(directory.at)?;
        (end <= self.bytes.len()).then_some(directory)
    }

    /// Returns the byte range of a directory's entries. The offset of the next directory follows
    /// it.
    pub fn range(&self, directory: Directory) -> Range<usize> {
        directory.at..directory.at + directory.count * self.entry_bytes()
    }

    pub fn next(&self, directory: Directory) -> Option<Directory> {
        let at = self.range(directory).end;
        self.directory(self.number_at(at, self.offset_bytes())?)
    }

    /// Returns all linked directories. A corrupt chain may have a cycle.
    pub fn chain(&self) -> Vec<Directory> {
        let mut seen = BTreeSet::new();
        std::iter::successors(self.first(), |directory| self.next(*directory))
            .take_while(|directory| seen.insert(directory.at))
            .take(CHAIN_MAX)
            .collect()
    }

    /// Returns the entries whose values are within the file.
    pub fn entries(&self, directory: Directory) -> impl Iterator<Item = Entry> {
        self.all_entries(directory).filter(|entry| entry.value.end <= self.bytes.len())
    }

    fn all_entries(&self, directory: Directory) -> impl Iterator<Item = Entry> {
        self.range(directory).step_by(self.entry_bytes()).filter_map(|at| self.entry(at))
    }

    /// Returns whether the value of an entry is beyond the end of the file.
    pub fn is_truncated(&self, directory: Directory) -> bool {
        self.all_entries(directory).any(|entry| entry.value.end > self.bytes.len())
    }

    fn entry(&self, at: usize) -> Option<Entry> {
        let (tag, kind) = (self.number_at(at, 2)? as u16, self.number_at(at + 2, 2)? as u16);
        let count = usize::try_from(self.number_at(at + 4, self.offset_bytes())?).ok()?;
        let length = count.checked_mul(type_size(kind)?)?;
        let inline = at + 4 + self.offset_bytes();
        let start = match length <= self.offset_bytes() {
            true => inline,
            false => usize::try_from(self.number_at(inline, self.offset_bytes())?).ok()?,
        };
        Some(Entry { tag, kind, value: start..start.checked_add(length)? })
    }

    pub fn find(&self, directory: Directory, tag: u16) -> Option<Entry> {
        self.entries(directory).find(|entry| entry.tag == tag)
    }

    /// Returns the values of an unsigned integer entry.
    pub fn numbers(&self, directory: Directory, tag: u16) -> Vec<u64> {
        let Some(entry) = self.find(directory, tag) else { return vec![] };
        let width = match entry.kind {
            1 | 3 | 4 | 7 | 13 | 16 | 18 => type_size(entry.kind).unwrap_or(1),
            _ => return vec![],
        };
        entry.value.step_by(width).filter_map(|at| self.number_at(at, width)).collect()
    }

    pub fn number(&self, directory: Directory, tag: u16) -> Option<u64> {
        self.numbers(directory, tag).first().copied()
    }

    /// Returns the values of a rational entry. Division by zero yields zero.
    pub fn rationals(&self, directory: Directory, tag: u16) -> Vec<f32> {
        let entry = self.find(directory, tag).filter(|entry| entry.kind == 5);
        let offsets = entry.map_or(0..0, |entry| entry.value).step_by(8);
        let term = |at| self.number_at(at, 4).unwrap_or(0) as f32;
        offsets
            .map(|at| term(at) / term(at + 4))
            .map(|ratio| if ratio.is_finite() { ratio } else { 0.0 })
            .collect()
    }

    pub fn value(&self, directory: Directory, tag: u16) -> Option<&'a [u8]> {
        self.bytes.get(self.find(directory, tag)?.value)
    }
}
