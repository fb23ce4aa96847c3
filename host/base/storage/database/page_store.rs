//! `PageStore`: the encoded pages of an index, by level and name.
//!
//! Each change of a record changes the pages above it. Those are a fiftieth of all, so they stay in
//! memory, and reach sled at the end. An index that was not closed is rebuilt anyway.

use std::collections::BTreeMap;
use std::io;

use sled::IVec;

use super::sled_file::SledFile;

/// Most bytes of higher pages in memory: those of about 300,000 receipts.
const HIGHER_BYTES_MAX: usize = 4 << 20;

pub struct PageStore {
    pub sled: SledFile,
    /// The bytes of the pages that the caller has decoded.
    pub loaded_bytes: usize,
    higher: BTreeMap<Vec<u8>, HigherPage>,
    higher_bytes: usize,
}

struct HigherPage {
    /// `None` if it is removed.
    bytes: Option<IVec>,
    is_changed: bool,
}

impl PageStore {
    pub const fn new(sled: SledFile) -> Self {
        Self { sled, loaded_bytes: 0, higher: BTreeMap::new(), higher_bytes: 0 }
    }

    pub fn get(&mut self, level: u8, name: &[u8]) -> io::Result<Option<IVec>> {
        let key = key_of(level, name);
        if let Some(page) = self.higher.get(&key) {
            return Ok(page.bytes.clone());
        }
        let bytes = self.sled.get(&key)?;
        if level > 0 {
            self.keep(key, HigherPage { bytes: bytes.clone(), is_changed: false })?;
        }
        Ok(bytes)
    }

    pub fn set(&mut self, level: u8, name: &[u8], bytes: Option<&[u8]>) -> io::Result<()> {
        let key = key_of(level, name);
        if level == 0 {
            return self.sled.set(&key, bytes);
        }
        self.keep(key, HigherPage { bytes: bytes.map(IVec::from), is_changed: true })
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.write_higher()?;
        self.sled.flush()
    }

    fn keep(&mut self, key: Vec<u8>, page: HigherPage) -> io::Result<()> {
        let key_bytes = key.len();
        let bytes_of = |page: &HigherPage| key_bytes + page.bytes.as_ref().map_or(0, |it| it.len());
        self.higher_bytes += bytes_of(&page);
        self.higher_bytes -= self.higher.insert(key, page).as_ref().map_or(0, bytes_of);
        if self.higher_bytes > HIGHER_BYTES_MAX { self.write_higher() } else { Ok(()) }
    }

    fn write_higher(&mut self) -> io::Result<()> {
        self.higher_bytes = 0;
        let mut changed = std::mem::take(&mut self.higher).into_iter().filter(|it| it.1.is_changed);
        changed.try_for_each(|(key, page)| self.sled.set(&key, page.bytes.as_deref()))
    }
}

fn key_of(level: u8, name: &[u8]) -> Vec<u8> {
    [&[level], name].concat()
}
