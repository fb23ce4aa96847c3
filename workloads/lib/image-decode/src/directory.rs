//! Directories of tags, as TIFF files and EXIF data have them.

use std::collections::BTreeSet;
use std::ops::Range;

/// Directories that are counted in a chain.
const CHAIN_MAX: usize = 10_000;

/// Bytes with a TIFF header. All offsets count from their begin.
#[derive(Clone, Copy)]
pub struct Container<'a> {
    pub bytes: &'a [u8],
    pub is_little: bool,
    /// Whether offsets have 8 bytes (BigTIFF).
    is_big: bool,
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
    /// The type of its numbers, by the TIFF specification.
    pub kind: u16,
    pub value: Range<usize>,
}

/// Bytes of a number of this type.
pub fn width(kind: u16) -> Option<usize> {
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
        let (is_little, is_big) = match bytes.get(..4)? {
            b"II*\0" => (true, false),
            b"MM\0*" => (false, false),
            b"II+\0" => (true, true),
            b"MM\0+" => (false, true),
            _ => return None,
        };
        Some(Self { bytes, is_little, is_big })
    }

    /// Reads a number of up to 8 bytes.
    pub fn number_at(&self, at: usize, width: usize) -> Option<u64> {
        let bytes = self.bytes.get(at..at.checked_add(width)?)?;
        let add = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        Some(match self.is_little {
            true => bytes.iter().rev().fold(0, add),
            false => bytes.iter().fold(0, add),
        })
    }

    fn offset_bytes(&self) -> usize {
        if self.is_big { 8 } else { 4 }
    }

    fn entry_bytes(&self) -> usize {
        if self.is_big { 20 } else { 12 }
    }

    pub fn first(&self) -> Option<Directory> {
        let at = if self.is_big { 8 } else { 4 };
        self.directory(self.number_at(at, self.offset_bytes())?)
    }

    pub fn directory(&self, offset: u64) -> Option<Directory> {
        let at = usize::try_from(offset).ok().filter(|at| *at > 0)?;
        let width = if self.is_big { 8 } else { 2 };
        let count = usize::try_from(self.number_at(at, width)?).ok()?;
        let directory = Directory { at: at + width, count };
        let end = count.checked_mul(self.entry_bytes())?.checked_add(directory.at)?;
        (end <= self.bytes.len()).then_some(directory)
    }

    /// Returns where the bytes of a directory are. The offset of the next one follows them.
    pub fn place(&self, directory: Directory) -> Range<usize> {
        directory.at..directory.at + directory.count * self.entry_bytes()
    }

    pub fn next(&self, directory: Directory) -> Option<Directory> {
        let at = self.place(directory).end;
        self.directory(self.number_at(at, self.offset_bytes())?)
    }

    /// Returns the directories from the first one on. A damaged chain could be a circle.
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
        let place = self.place(directory);
        place.step_by(self.entry_bytes()).filter_map(|at| self.entry(at))
    }

    /// Tells whether the value of an entry is beyond the end of the file.
    pub fn is_cut(&self, directory: Directory) -> bool {
        self.all_entries(directory).any(|entry| entry.value.end > self.bytes.len())
    }

    fn entry(&self, at: usize) -> Option<Entry> {
        let (tag, kind) = (self.number_at(at, 2)? as u16, self.number_at(at + 2, 2)? as u16);
        let count = usize::try_from(self.number_at(at + 4, self.offset_bytes())?).ok()?;
        let length = count.checked_mul(width(kind)?)?;
        let inner = at + 4 + self.offset_bytes();
        let begin = match length <= self.offset_bytes() {
            true => inner,
            false => usize::try_from(self.number_at(inner, self.offset_bytes())?).ok()?,
        };
        Some(Entry { tag, kind, value: begin..begin.checked_add(length)? })
    }

    pub fn find(&self, directory: Directory, tag: u16) -> Option<Entry> {
        self.entries(directory).find(|entry| entry.tag == tag)
    }

    /// Returns whole numbers without a sign.
    pub fn numbers(&self, directory: Directory, tag: u16) -> Vec<u64> {
        let Some(entry) = self.find(directory, tag) else { return vec![] };
        let width = match entry.kind {
            1 | 3 | 4 | 7 | 13 | 16 | 18 => width(entry.kind).unwrap_or(1),
            _ => return vec![],
        };
        entry.value.step_by(width).filter_map(|at| self.number_at(at, width)).collect()
    }

    pub fn number(&self, directory: Directory, tag: u16) -> Option<u64> {
        self.numbers(directory, tag).first().copied()
    }

    /// Returns the fractions of an entry. One without a meaning is zero.
    pub fn fractions(&self, directory: Directory, tag: u16) -> Vec<f32> {
        let entry = self.find(directory, tag).filter(|entry| entry.kind == 5);
        let places = entry.map_or(0..0, |entry| entry.value).step_by(8);
        let part = |at| self.number_at(at, 4).unwrap_or(0) as f32;
        places
            .map(|at| part(at) / part(at + 4))
            .map(|part| if part.is_finite() { part } else { 0.0 })
            .collect()
    }

    pub fn value(&self, directory: Directory, tag: u16) -> Option<&'a [u8]> {
        self.bytes.get(self.find(directory, tag)?.value)
    }
}
