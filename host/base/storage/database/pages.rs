//! `RecordPages`: records in sled, packed in *pages* of neighbouring keys, and checked when read.
//!
//! sled's opening takes time and memory for every ten of its values, and it can lose a change in
//! silence. So each of its values is a page of many records, under the page's level and first key.
//! The records of level 0 are those of the database. Each higher level has the checksums of the
//! pages below it, up to the root, which the caller keeps. A stale or missing page is an error.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use sled::IVec;

use super::KeyValue;
use super::batch::{LENGTHS_BYTES, WriteBatch};
use super::page_store::PageStore;
use super::sled_file::{PIECE_BYTES, SledFile};
use crate::digest::Digest;

/// A page is one piece in sled, unless it has only one record.
const PAGE_BYTES_MAX: usize = PIECE_BYTES - 1;

/// Most bytes of records in memory. Above that, the changed pages are written, and all are dropped.
const LOADED_BYTES_MAX: usize = 2 << 20;

/// sled may keep all pages in memory while they have at most so many bytes of records.
const CACHED_BYTES_MAX: u64 = 8 << 20;

const CHECKSUM_BYTES: usize = 16;

/// The end of a range of keys at which a scan begins.
#[derive(Clone, Copy)]
pub enum ScanStart {
    First,
    Last,
}

/// The only page of the highest level.
#[derive(Default, Serialize, Deserialize)]
pub struct RootPage {
    /// The level of the pages that it names.
    below: u8,
    records: Vec<u8>,
}

pub struct RecordPages {
    store: PageStore,
    root: LoadedPage,
    below_root: u8,
}

/// A page in memory. It may be empty or too long, until it is written.
#[derive(Default)]
struct LoadedPage {
    records: BTreeMap<IVec, IVec>,
    /// The loaded pages among those that the records name.
    below: BTreeMap<IVec, LoadedPage>,
    is_changed: bool,
}

/// A scan in progress.
struct RecordScan<'a> {
    keys: Range<&'a [u8]>,
    start: ScanStart,
    count: usize,
    found: Vec<KeyValue>,
}

impl RecordPages {
    pub fn new(sled: SledFile, root: RootPage) -> Self {
        Self {
            store: PageStore::new(sled),
            root: LoadedPage::decode(&root.records),
            below_root: root.below,
        }
    }

    pub const fn set_record_bytes(&mut self, bytes: u64) {
        self.store.sled.is_large = bytes > CACHED_BYTES_MAX;
    }

    pub fn get(&mut self, key: &[u8]) -> io::Result<Option<IVec>> {
        Ok(self.page_for(key, |_| {})?.records.get(key).cloned())
    }

    /// Inserts, replaces or removes a record. Returns its former value.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<Option<IVec>> {
        let former = self.get(key)?;
        if former.as_deref() != value {
            let records = &mut self.page_for(key, |page| page.is_changed = true)?.records;
            match value {
                Some(value) => records.insert(key.into(), value.into()),
                None => records.remove(key),
            };
            self.store.loaded_bytes += LENGTHS_BYTES + key.len() + value.map_or(0, <[u8]>::len);
        }
        Ok(former)
    }

    /// Returns up to `count` records of a range of keys.
    pub fn scan(
        &mut self,
        keys: Range<&[u8]>,
        start: ScanStart,
        count: usize,
    ) -> io::Result<Vec<KeyValue>> {
        self.make_room()?;
        let mut scan = RecordScan { keys, start, count, found: Vec::new() };
        if !scan.keys.is_empty() {
            self.root.scan(Some(self.below_root), &mut scan, &mut self.store)?;
        }
        Ok(scan.found)
    }

    /// Writes all changes, and closes sled.
    pub fn close(mut self) -> io::Result<RootPage> {
        self.write()?;
        self.store.flush()?;
        let records = self.root.encode().pop().map(|(_, page)| page.0).unwrap_or_default();
        Ok(RootPage { below: self.below_root, records })
    }

    /// Returns the page of level 0 for a key. `visit` gets each page on the way.
    fn page_for(&mut self, key: &[u8], visit: fn(&mut LoadedPage)) -> io::Result<&mut LoadedPage> {
        self.make_room()?;
        let mut page = &mut self.root;
        if page.records.is_empty() {
            page.records.insert(key.into(), IVec::default());
            page.below.insert(key.into(), LoadedPage { is_changed: true, ..LoadedPage::default() });
        }
        for level in (0..=self.below_root).rev() {
            let name = page.name_for(key).ok_or_else(damaged)?;
            page = page.load(level, name, &mut self.store)?;
            visit(page);
        }
        Ok(page)
    }

    fn make_room(&mut self) -> io::Result<()> {
        if self.store.loaded_bytes > LOADED_BYTES_MAX { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> io::Result<()> {
        self.root.write_below(self.below_root, &mut self.store)?;
        self.store.loaded_bytes = 0;
        while self.root.bytes() > PAGE_BYTES_MAX {
            self.below_root += 1;
            let former = std::mem::take(&mut self.root);
            self.root.add(self.below_root, &former, &mut self.store)?;
        }
        if self.root.records.is_empty() {
            self.below_root = 0;
        }
        Ok(())
    }
}

impl LoadedPage {
    /// A page is encoded as a batch that inserts its records.
    fn decode(bytes: &[u8]) -> Self {
        let batch = WriteBatch(bytes.to_vec());
        let records = batch.changes().filter_map(|(key, value)| Some((key.into(), value?.into())));
        Self { records: records.collect(), ..Self::default() }
    }

    /// Splits the records into pages of about equal length, each with its first key.
    fn encode(&self) -> Vec<(&IVec, WriteBatch)> {
        let bytes = self.bytes();
        let even_bytes = bytes.div_ceil(bytes.div_ceil(PAGE_BYTES_MAX).max(1));
        let mut pages: Vec<(&IVec, WriteBatch)> = Vec::new();
        for (key, value) in &self.records {
            let more = LENGTHS_BYTES + key.len() + value.len();
            let is_full = |bytes: usize| bytes >= even_bytes || bytes + more > PAGE_BYTES_MAX;
            if pages.last().is_none_or(|(_, page)| is_full(page.0.len())) {
                pages.push((key, WriteBatch(Vec::with_capacity(PAGE_BYTES_MAX))));
            }
            pages.last_mut().expect("a page was begun").1.insert(key, value);
        }
        pages
    }

    fn bytes(&self) -> usize {
        self.records.iter().map(|(key, value)| LENGTHS_BYTES + key.len() + value.len()).sum()
    }

    /// Returns the first key of the page below in which `key` belongs.
    fn name_for(&self, key: &[u8]) -> Option<IVec> {
        let before = self.records.range::<[u8], _>((Unbounded, Included(key))).next_back();
        before.or_else(|| self.records.first_key_value()).map(|(name, _)| name.clone())
    }

    fn load(&mut self, level: u8, name: IVec, store: &mut PageStore) -> io::Result<&mut Self> {
        let entry = match self.below.entry(name) {
            Entry::Occupied(loaded) => return Ok(loaded.into_mut()),
            Entry::Vacant(entry) => entry,
        };
        let bytes = store.get(level, entry.key())?.ok_or_else(damaged)?;
        if self.records.get(entry.key()) != Some(&checksum_of(&bytes)) {
            return Err(damaged());
        }
        store.loaded_bytes += bytes.len();
        Ok(entry.insert(Self::decode(&bytes)))
    }

    /// `below` is the level of the pages that this one names, if it names any.
    fn scan(
        &mut self,
        below: Option<u8>,
        scan: &mut RecordScan<'_>,
        store: &mut PageStore,
    ) -> io::Result<()> {
        let mut rest = (Included(scan.keys.start.into()), Excluded(IVec::from(scan.keys.end)));
        if let Some(name) = below.and_then(|_| self.name_for(scan.keys.start)) {
            // The first page can have new keys before its name.
            if *name >= *scan.keys.end {
                rest.1 = Included(name.clone());
            }
            rest.0 = Included(name);
        }
        while scan.found.len() < scan.count {
            let mut records = self.records.range(rest.clone());
            let (next, bound) = match scan.start {
                ScanStart::First => (records.next(), &mut rest.0),
                ScanStart::Last => (records.next_back(), &mut rest.1),
            };
            let Some((key, value)) = next else { break };
            *bound = Excluded(key.clone());
            match below {
                None => scan.found.push((key.clone(), value.clone())),
                Some(level) => {
                    self.load(level, key.clone(), store)?.scan(
                        level.checked_sub(1),
                        scan,
                        store,
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Writes the changed pages below this one, whose level is `level`, and drops all.
    fn write_below(&mut self, level: u8, store: &mut PageStore) -> io::Result<()> {
        for (name, mut page) in std::mem::take(&mut self.below) {
            if !page.is_changed {
                continue;
            }
            if let Some(lower) = level.checked_sub(1) {
                page.write_below(lower, store)?;
            }
            if page.records.first_key_value().is_none_or(|(first, _)| *first != name) {
                store.set(level, &name, None)?;
                self.records.remove(&name);
            }
            self.add(level, &page, store)?;
        }
        Ok(())
    }

    /// Writes the records of `page` as pages of `level`, and names them in this one.
    fn add(&mut self, level: u8, page: &Self, store: &mut PageStore) -> io::Result<()> {
        for (name, WriteBatch(bytes)) in page.encode() {
            store.set(level, name, Some(&bytes))?;
            self.records.insert(name.clone(), checksum_of(&bytes));
        }
        Ok(())
    }
}

fn checksum_of(page: &[u8]) -> IVec {
    Digest::of(page).as_bytes()[..CHECKSUM_BYTES].into()
}

pub fn damaged() -> io::Error {
    io::Error::other("its index differs from its log")
}
