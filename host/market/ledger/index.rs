//! `LedgerIndex`: a map whose recent rows are in memory, and whose others are in sorted files.
//!
//! All of it follows from the ledger, so it is never repaired, only built again.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Cursor, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use compute_base::digest::Digest;
use compute_base::private_file;
use serde::Serialize;

use crate::money::Money;
use crate::seal::json;

/// A key, an amount, a number and a mark, all big-endian.
const FIELDS_BYTES: usize = 16 + 16 + 8 + 1;

/// The fields, and the start of their digest.
const ROW_BYTES: usize = FIELDS_BYTES + 4;

/// Rows of one read. Keys are uniform, so two or three reads find a row among millions.
const BLOCK_ROWS: u64 = 64;

type EncodedRow = [u8; ROW_BYTES];
pub type IndexRows = HashMap<u128, IndexRow>;

/// A value. Its key decides what the fields mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexRow {
    pub amount: Money,
    pub number: u64,
    pub mark: u8,
}

#[derive(Default)]
pub struct LedgerIndex {
    recent: IndexRows,
    /// The rows that a checkpoint is writing.
    frozen: Arc<IndexRows>,
    /// The newest first.
    files: Vec<Arc<SortedFile>>,
    /// Set by a failed read. The ledger then accepts no record, as it may depend on that row.
    pub has_failed: Arc<AtomicBool>,
}

/// A file of rows in the order of their keys, which never changes.
pub struct SortedFile {
    pub path: PathBuf,
    pub rows: u64,
    file: File,
}

impl LedgerIndex {
    pub fn get(&self, key: &impl Serialize) -> Option<IndexRow> {
        let key = hashed(key);
        let in_memory = self.recent.get(&key).or_else(|| self.frozen.get(&key));
        in_memory.copied().or_else(|| {
            self.files.iter().find_map(|file| {
                file.get(key).unwrap_or_else(|error| {
                    tracing::error!("cannot read `{}`: {error}", file.path.display());
                    self.has_failed.store(true, Ordering::SeqCst);
                    None
                })
            })
        })
    }

    pub fn put(&mut self, key: &impl Serialize, row: IndexRow) {
        self.recent.insert(hashed(key), row);
    }

    /// Returns all rows in memory, and the files that have the others.
    pub fn freeze(&mut self) -> (Arc<IndexRows>, Vec<Arc<SortedFile>>) {
        // After a failed checkpoint, its rows are still here.
        Arc::make_mut(&mut self.frozen).extend(self.recent.drain());
        (self.frozen.clone(), self.files.clone())
    }

    /// Replaces the files by those that have the frozen rows too.
    pub fn set_files(&mut self, files: Vec<Arc<SortedFile>>) {
        self.files = files;
        self.frozen = Arc::default();
    }
}

impl SortedFile {
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let file = private_file::open_regular(&path)?;
        Ok(Self { rows: file.metadata()?.len() / ROW_BYTES as u64, path, file })
    }

    /// Writes a durable file with `newest` and the rows of `older`. Of equal keys, the first stays.
    pub fn merge(path: &Path, newest: &IndexRows, older: &[Arc<Self>]) -> io::Result<Self> {
        let mut rows: Vec<EncodedRow> = newest.iter().map(|(key, row)| row.encode(*key)).collect();
        rows.sort_unstable();
        let mut sources: Vec<Box<dyn Read>> = vec![Box::new(Cursor::new(rows.into_flattened()))];
        for file in older {
            sources.push(Box::new(BufReader::new(File::open(&file.path)?)));
        }
        let mut heads = sources.iter_mut().map(next_row).collect::<io::Result<Vec<_>>>()?;
        let file = private_file::open(path, OpenOptions::new().write(true).create(true))?;
        file.set_len(0)?;
        let mut merged = BufWriter::with_capacity(1 << 20, file);
        while let Some(least) = heads.iter().flatten().copied().min_by_key(key_of) {
            check_row(&least, path)?;
            merged.write_all(&least)?;
            for (head, source) in heads.iter_mut().zip(&mut sources) {
                if head.is_some_and(|head| key_of(&head) == key_of(&least)) {
                    *head = next_row(source)?;
                }
            }
        }
        merged.into_inner()?.sync_all()?;
        Self::open(path.to_owned())
    }

    /// Finds a row by interpolation search.
    fn get(&self, key: u128) -> io::Result<Option<IndexRow>> {
        let mut rows = 0..self.rows;
        let mut keys = 0..u128::MAX;
        let mut buffer = [[0; ROW_BYTES]; BLOCK_ROWS as usize];
        while !rows.is_empty() {
            let share = (key - keys.start) as f64 / (keys.end - keys.start) as f64;
            let guess = rows.start + (share * (rows.end - rows.start) as f64) as u64;
            let start = guess.saturating_sub(BLOCK_ROWS / 2).clamp(rows.start, rows.end - 1);
            let end = rows.end.min(start + BLOCK_ROWS);
            let block = &mut buffer[..(end - start) as usize];
            self.file.read_exact_at(block.as_flattened_mut(), start * ROW_BYTES as u64)?;
            let found = block.binary_search_by_key(&key, key_of);
            // The rows on both sides decide, wherever a damaged one has led the search.
            let (Ok(at) | Err(at)) = found;
            let mut deciding = block[at.saturating_sub(1)..].iter().take(2);
            deciding.try_for_each(|row| check_row(row, &self.path))?;
            match found {
                Ok(at) => return Ok(Some(IndexRow::decode(&block[at]))),
                Err(0) => {
                    rows.end = start;
                    keys.end = key_of(&block[0]).max(key);
                }
                Err(at) if at == block.len() => {
                    rows.start = end;
                    keys.start = key_of(&block[at - 1]).min(key);
                }
                Err(_) => break,
            }
        }
        Ok(None)
    }
}

impl IndexRow {
    pub fn of_number(number: u64) -> Self {
        Self { number, ..Self::default() }
    }

    fn encode(self, key: u128) -> EncodedRow {
        let mut row = [self.mark; ROW_BYTES];
        row[..16].copy_from_slice(&key.to_be_bytes());
        row[16..32].copy_from_slice(&self.amount.nanos().to_be_bytes());
        row[32..40].copy_from_slice(&self.number.to_be_bytes());
        let checksum = checksum_of(&row);
        row[FIELDS_BYTES..].copy_from_slice(&checksum);
        row
    }

    fn decode(row: &EncodedRow) -> Self {
        Self {
            amount: Money::from_nanos(i128::from_be_bytes(field(row, 16))),
            number: u64::from_be_bytes(field(row, 32)),
            mark: row[40],
        }
    }
}

fn field<const N: usize>(bytes: &[u8], start: usize) -> [u8; N] {
    *bytes[start..].first_chunk().expect("each field is within its row")
}

fn checksum_of(row: &EncodedRow) -> [u8; 4] {
    field(Digest::of(&row[..FIELDS_BYTES]).as_bytes(), 0)
}

/// At a damaged row, removes the directory of `file`, so that the next opening builds it again.
fn check_row(row: &EncodedRow, file: &Path) -> io::Result<()> {
    if row.ends_with(&checksum_of(row)) {
        return Ok(());
    }
    file.parent().map(std::fs::remove_dir_all).transpose()?;
    Err(io::Error::new(io::ErrorKind::InvalidData, "a row of the index is damaged"))
}

fn key_of(row: &EncodedRow) -> u128 {
    u128::from_be_bytes(field(row, 0))
}

fn hashed(key: &impl Serialize) -> u128 {
    u128::from_be_bytes(field(Digest::of(&json(key)).as_bytes(), 0))
}

fn next_row(source: &mut impl Read) -> io::Result<Option<EncodedRow>> {
    let mut row = [0; ROW_BYTES];
    match source.read_exact(&mut row) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| Some(row)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_gives_the_right_row_or_a_failure() {
        for at in (0..100 * ROW_BYTES).step_by(23) {
            let (directory, mut index) = (tempfile::tempdir().unwrap(), LedgerIndex::default());
            (0..100).for_each(|key| index.put(&key, IndexRow::of_number(key)));
            let path = directory.path().join("rows");
            let file = SortedFile::merge(&path, &index.freeze().0, &[]).unwrap();
            let mut bytes = std::fs::read(&path).unwrap();
            bytes[at] ^= 0x80;
            std::fs::write(&path, bytes).unwrap();
            for (key, found) in (0..100).filter_map(|key| Some((key, file.get(hashed(&key)).ok()?)))
            {
                assert_eq!(found, Some(IndexRow::of_number(key)), "byte {at}");
            }
            assert!(!path.exists());
        }
    }

    #[test]
    fn merged_files_have_the_newest_row_of_each_key() {
        let directory = tempfile::tempdir().unwrap();
        let mut index = LedgerIndex::default();
        for (round, keys) in [(1, 0..9_000), (2, 6_000..12_000)] {
            keys.for_each(|key| index.put(&key, IndexRow::of_number(key * round)));
            let (rows, older) = index.freeze();
            let path = directory.path().join(round.to_string());
            index.set_files(vec![SortedFile::merge(&path, &rows, &older).unwrap().into()]);
        }
        assert_eq!(index.files[0].rows, 12_000);
        for key in 0..15_000_u64 {
            let expected = (key < 12_000).then_some(if key < 6_000 { key } else { 2 * key });
            assert_eq!(index.get(&key).map(|row| row.number), expected);
        }
    }
}
