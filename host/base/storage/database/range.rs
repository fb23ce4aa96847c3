//! `RecordRange`: an iterator that reads a page of records at a time, and holds no lock in between.

use std::collections::VecDeque;
use std::ops::Range;

use super::index::SledIndex;
use super::pages::ScanStart;
use super::{Database, KeyValue};
use crate::storage::StorageError;

/// Most records of a page. The first page has one, as many callers need no more.
const PAGE_RECORDS_MAX: usize = 64;

pub struct RecordRange<'a> {
    database: &'a Database,
    /// The keys that have not been read; `None` at the end, and after an error.
    keys: Option<Range<Vec<u8>>>,
    page: VecDeque<KeyValue>,
    page_records: usize,
}

impl<'a> RecordRange<'a> {
    pub(super) const fn new(database: &'a Database, keys: Range<Vec<u8>>) -> Self {
        Self { database, keys: Some(keys), page: VecDeque::new(), page_records: 1 }
    }

    fn first(&mut self) -> Result<Option<KeyValue>, StorageError> {
        if let Some(Range { start, end }) = self.keys.take_if(|_| self.page.is_empty()) {
            let count = self.page_records;
            let scan = |index: &mut SledIndex| index.scan(&start..&end, ScanStart::First, count);
            self.page = self.database.in_index(scan)?.into();
            self.keys = self.page.get(count - 1).map(|(last, _)| [last, &[0][..]].concat()..end);
            self.page_records = PAGE_RECORDS_MAX.min(4 * count);
        }
        Ok(self.page.pop_front())
    }

    fn last_unread(&mut self) -> Result<Option<KeyValue>, StorageError> {
        let Some(Range { start, end }) = self.keys.take() else { return Ok(None) };
        let scan = |index: &mut SledIndex| index.scan(&start..&end, ScanStart::Last, 1);
        let last = self.database.in_index(scan)?.pop();
        self.keys = last.as_ref().map(|(key, _)| start..key.to_vec());
        Ok(last)
    }
}

impl Iterator for RecordRange<'_> {
    type Item = Result<KeyValue, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.first().transpose()
    }
}

impl DoubleEndedIterator for RecordRange<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.last_unread().transpose().or_else(|| self.page.pop_back().map(Ok))
    }
}
