//! `StampList`: the entries that a pass has copied, in its order. They are in a temporary file,
//! because a courier can have millions.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use compute_base::storage::{LogRecord, RecordIter, RecordLog, decode, encode};
use serde::{Deserialize, Serialize};

/// More than a stamp and the longest path of Linux have.
const ENTRY_BYTES_MAX: usize = 8 << 10;

/// The state of an entry before it was copied.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum EntryStamp {
    Directory,
    File { inode: u64, bytes: u64, changed: (i64, i64) },
}

pub struct CopiedEntry {
    /// The index of the root that the path is below.
    pub root: usize,
    pub path: PathBuf,
    pub stamp: EntryStamp,
}

pub struct StampList {
    file: BufWriter<File>,
    bytes: u64,
}

impl StampList {
    pub fn new_in(directory: &Path) -> io::Result<Self> {
        Ok(Self { file: BufWriter::new(tempfile::tempfile_in(directory)?), bytes: 0 })
    }

    pub fn push(&mut self, entry: &CopiedEntry) -> io::Result<()> {
        let stamp = encode(&(entry.root, entry.stamp));
        let payload = [&[stamp.len() as u8], &*stamp, entry.path.as_os_str().as_bytes()].concat();
        let mut record = Vec::new();
        framing().write(self.bytes, &payload, &mut record);
        self.bytes += record.len() as u64;
        self.file.write_all(&record)
    }

    pub fn entries(&mut self) -> io::Result<impl Iterator<Item = io::Result<CopiedEntry>> + use<>> {
        self.file.flush()?;
        let records = RecordIter::new(framing(), self.file.get_ref().try_clone()?, 0, self.bytes);
        let damaged = || io::Error::other("a temporary file is damaged; check the disk");
        Ok(records.map(move |record| entry_in(record?).ok_or_else(damaged)))
    }
}

fn entry_in(record: LogRecord) -> Option<CopiedEntry> {
    let LogRecord::Whole { payload, .. } = record else { return None };
    let (stamp_bytes, rest) = payload.split_first()?;
    let (stamp, path) = rest.split_at_checked(usize::from(*stamp_bytes))?;
    let (root, stamp) = decode(stamp).ok()?;
    Some(CopiedEntry { root, path: OsString::from_vec(path.to_vec()).into(), stamp })
}

fn framing() -> RecordLog {
    RecordLog::new("compute-host stamps of a backup", &[], ENTRY_BYTES_MAX)
}
