//! `Checkpoints`: the books and their index on disk, so that a start reads only the ledger's end.
//!
//! `ledger.index/books` is a digest, a `CheckpointHead` and the books. The other files there are
//! those of the index, each named by the length of the ledger at its creation.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{Builder, JoinHandle};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use serde::{Deserialize, Serialize};

use super::books::Books;
use super::index::{IndexRows, SortedFile};
use crate::seal::json;

const VERSION: u32 = 4;
const BOOKS: &str = "books";
const BOOKS_BYTES_MAX: u64 = 1 << 30;

/// Intervals after which new records wait for a slow checkpoint, so that memory stays bounded.
const INTERVALS_BEHIND_MAX: u64 = 3;

pub struct Checkpoints {
    directory: PathBuf,
    /// Records between two checkpoints.
    interval: u64,
    records_since: u64,
    writer: Option<JoinHandle<io::Result<Vec<Arc<SortedFile>>>>>,
}

#[derive(Serialize, Deserialize)]
struct CheckpointHead {
    version: u32,
    /// Length of the ledger that the books cover.
    end: u64,
    /// Checksum of its last record, which another ledger does not have at this place.
    checksum: [u8; 16],
    /// The number of rows of each file, by its name.
    files: BTreeMap<u64, u64>,
}

impl Checkpoints {
    pub fn of(ledger: &Path, interval: u64) -> Self {
        Self { directory: ledger.with_extension("index"), interval, records_since: 0, writer: None }
    }

    /// Waits for the checkpoint in progress, and returns a successor that has counted no record.
    pub fn restart(&mut self) -> Self {
        drop(self.writer.take().map(JoinHandle::join));
        Self::of(&self.directory, self.interval)
    }

    /// Returns the saved books and the length of the ledger that they cover. Removes a checkpoint
    /// that is damaged or of another ledger.
    pub fn load(&self, ledger: &File) -> io::Result<(Books, u64)> {
        self.read(ledger).or_else(|error| {
            if if_exists(fs::remove_dir_all(&self.directory))?.is_some() {
                tracing::warn!("building `{}` again: {error}", self.directory.display());
            }
            Ok((Books::default(), 0))
        })
    }

    fn read(&self, ledger: &File) -> io::Result<(Books, u64)> {
        let unfit = || io::Error::other("it is damaged, or of another ledger or release");
        let bytes = private_file::read(&self.directory.join(BOOKS), BOOKS_BYTES_MAX)?;
        let (digest, text) = bytes.split_first_chunk().ok_or_else(unfit)?;
        let mut values = serde_json::Deserializer::from_slice(text);
        let head = CheckpointHead::deserialize(&mut values)?;
        if Digest::of(text).as_bytes() != digest
            || head.version != VERSION
            || checksum_before(ledger, head.end)? != head.checksum
        {
            return Err(unfit());
        }
        let open = |(name, rows): (&u64, &u64)| {
            let file = SortedFile::open(self.directory.join(name.to_string()))?;
            (file.rows == *rows).then(|| Arc::new(file)).ok_or_else(unfit)
        };
        let mut books = Books::deserialize(&mut values)?;
        books.index.set_files(head.files.iter().rev().map(open).collect::<Result<_, _>>()?);
        Ok((books, head.end))
    }

    /// Counts a record that ends at `end`. Starts a checkpoint in the background if one is due.
    pub fn count_record(&mut self, books: &mut Books, ledger: &File, end: u64) {
        self.records_since += 1;
        let is_behind = self.records_since >= INTERVALS_BEHIND_MAX * self.interval;
        let mut step = || {
            if let Some(writer) = self.writer.take_if(|writer| is_behind || writer.is_finished()) {
                books.index.set_files(writer.join().map_err(|_| io::Error::other("a panic"))??);
            }
            if self.writer.is_none() && self.records_since >= self.interval {
                self.records_since = 0;
                self.start(books, ledger.try_clone()?, end)?;
            }
            io::Result::Ok(())
        };
        if let Err(error) = step() {
            tracing::warn!("cannot write `{}`: {error}", self.directory.display());
        }
    }

    fn start(&mut self, books: &mut Books, ledger: File, end: u64) -> io::Result<()> {
        let (rows, files) = books.index.freeze();
        let has_failed = books.index.has_failed.clone();
        let books = json(books);
        let directory = self.directory.clone();
        let write = move || {
            // The error of a sync is reported only once, so the ledger must learn of it here.
            ledger.sync_data().inspect_err(|_| has_failed.store(true, Ordering::SeqCst))?;
            if has_failed.load(Ordering::SeqCst) {
                return Err(io::Error::other("the disk has failed"));
            }
            private_file::make_directory(&directory)?;
            let files =
                add_file(&directory.join(end.to_string()), &rows, &files).inspect_err(|error| {
                    has_failed
                        .fetch_or(error.kind() == io::ErrorKind::InvalidData, Ordering::SeqCst);
                })?;
            save(&directory, &ledger, end, &books, &files)?;
            Ok(files)
        };
        self.writer = Some(Builder::new().name("checkpoint".to_owned()).spawn(write)?);
        Ok(())
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        // The next start repeats a checkpoint that has failed.
        drop(self.writer.take().map(JoinHandle::join));
    }
}

/// Returns `files` with the new rows. The new file absorbs all that are not larger, so the number
/// of files is logarithmic.
fn add_file(
    path: &Path,
    rows: &IndexRows,
    files: &[Arc<SortedFile>],
) -> io::Result<Vec<Arc<SortedFile>>> {
    let mut count = rows.len() as u64;
    let is_absorbed = |file: &&Arc<SortedFile>| {
        let is_small = file.rows <= count + count / 2;
        count += file.rows;
        is_small
    };
    let (absorbed, kept) = files.split_at(files.iter().take_while(is_absorbed).count());
    Ok([&[Arc::new(SortedFile::merge(path, rows, absorbed)?)], kept].concat())
}

/// Replaces the saved books, and then removes the files that they do not name.
fn save(
    directory: &Path,
    ledger: &File,
    end: u64,
    books: &[u8],
    files: &[Arc<SortedFile>],
) -> io::Result<()> {
    let name_of = |path: &Path| path.file_name()?.to_str()?.parse::<u64>().ok();
    let files = files.iter().filter_map(|file| Some((name_of(&file.path)?, file.rows))).collect();
    let checksum = checksum_before(ledger, end)?;
    let head = CheckpointHead { version: VERSION, end, checksum, files };
    let text = [&json(&head), books].concat();
    private_file::sync_directory(directory)?;
    let content = [Digest::of(&text).as_bytes(), &text[..]].concat();
    private_file::replace(&directory.join(BOOKS), &content)?;
    for entry in fs::read_dir(directory)?.flatten() {
        if name_of(&entry.path()).is_some_and(|name| !head.files.contains_key(&name)) {
            // The next checkpoint tries again.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

fn checksum_before(ledger: &File, end: u64) -> io::Result<[u8; 16]> {
    let mut checksum = [0; 16];
    ledger.read_exact_at(&mut checksum, end.saturating_sub(16))?;
    Ok(checksum)
}
