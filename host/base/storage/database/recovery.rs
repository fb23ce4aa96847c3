//! The opening of a database: log and index are read, and a whole one replaces a damaged one.

use std::io;
use std::path::Path;

use super::batch::WriteBatch;
use super::end::{EndFile, LogEnd};
use super::files::DatabaseFiles;
use super::index::{RecordIndex, SledIndex};
use super::log::{BatchLog, LogSurvey, NewLog, remove_leftovers};
use super::{of_store, warn_of_rebuilt_log};
use crate::private_file;
use crate::storage::StorageError;
use crate::storage::health::DiskWatch;

/// The key of the description of a loss that the store has not accepted yet.
pub const LOSS_KEY: &[u8] = b"\0loss";

/// Bytes of a log that a rebuild applies at once. Each such batch rewrites most pages of an index.
const REPLAYED_BYTES_MAX: usize = 16 << 20;

pub struct Recovered<I> {
    pub log: BatchLog,
    pub end: EndFile,
    pub index: I,
    pub was_rebuilt: bool,
}

impl<I: RecordIndex> Recovered<I> {
    pub fn from_disk(path: &Path) -> Result<Self, StorageError> {
        let io = of_store(path);
        let confirmed = LogEnd::read(path).map_err(io)?;
        let log = BatchLog::open(path, confirmed, true).map_err(io)?;
        let log = log.map(|log| surveyed(path, log)).transpose().map_err(io)?;
        if log.as_ref().is_some_and(|(_, survey)| survey.is_newer) {
            return Err(StorageError::Version { path: path.to_owned() });
        }
        let is_last = |end: &LogEnd| !log.as_ref().is_some_and(|(log, _)| log.is_beyond(*end));
        let index = confirmed
            .filter(is_last)
            .and_then(|end| Some((I::open(path, end.contents).ok()?, end.generation)));

        let (log, index, was_rebuilt) = match (log, index) {
            (Some((log, survey)), Some((index, _))) if !survey.is_damaged() => (log, index, false),
            (_, Some((mut index, generation))) => {
                let log = log_of(path, generation + 1, &mut index).map_err(io)?;
                warn_of_rebuilt_log(path);
                (log, index, true)
            }
            (Some((log, survey)), None) => {
                let (log, index) = rebuild(path, log, survey).map_err(io)?;
                (log, index, true)
            }
            (None, None) => return Err(DatabaseFiles(path).without_log()),
        };
        let mut end = EndFile::open(path).map_err(io)?;
        if was_rebuilt {
            end.write(log.end(index.contents())).map_err(io)?;
        }
        remove_leftovers(path, log.generation).map_err(io)?;
        Ok(Self { log, end, index, was_rebuilt })
    }
}

impl Recovered<SledIndex> {
    /// Opens a database without reading its records. Returns `None` unless it had a clean end.
    pub fn unread(path: &Path) -> Option<Self> {
        let confirmed = LogEnd::read(path).ok()??;
        let log = BatchLog::open(path, Some(confirmed), true).ok()??;
        if log.end(confirmed.contents) != confirmed {
            return None;
        }
        remove_leftovers(path, log.generation).ok()?;
        let end = EndFile::open(path).ok()?;
        let index = SledIndex::open_unread(path, confirmed.contents).ok()?;
        Some(Self { log, end, index, was_rebuilt: false })
    }
}

/// Reads a log, and cuts off what a crash has torn. A failed read changes nothing.
fn surveyed(path: &Path, mut log: BatchLog) -> io::Result<(BatchLog, LogSurvey)> {
    if log.bytes <= log.synced {
        // An unreadable sector is damage, which a whole index repairs.
        let unread = LogSurvey { confirmed: log.synced, ..LogSurvey::default() };
        let survey = log.read(|_| Ok(())).unwrap_or(unread);
        return Ok((log, survey));
    }
    private_file::sync_directory(path)?;
    let survey = log.read_unconfirmed(0, |_| Ok(()))?;
    Ok((log, survey))
}

/// Builds a new index. If the log is damaged, a new one has the remaining records and the loss.
fn rebuild<I: RecordIndex>(
    path: &Path,
    log: BatchLog,
    first: LogSurvey,
) -> io::Result<(BatchLog, I)> {
    let mut index = I::create(path)?;
    let LogSurvey { whole, lost, .. } = replay(&log, &mut index)?;
    if lost == 0 && whole == log.bytes {
        return Ok((log, index));
    }
    if (whole, lost) != (first.whole, first.lost) {
        return Err(io::Error::other("two readings of its log differ; check the disk"));
    }
    let damaged = BatchLog::path(path, log.generation);
    let kept = damaged.with_extension("damaged");
    std::fs::copy(&damaged, &kept)?;
    let loss = format!(
        "{lost} bytes of its log are lost, the first at byte {whole} (see the copy `{}`)",
        kept.display()
    );
    let mut batch = WriteBatch::default();
    batch.insert(LOSS_KEY, loss);
    index.apply(&batch)?;
    Ok((log_of(path, log.generation + 1, &mut index)?, index))
}

fn replay(log: &BatchLog, index: &mut impl RecordIndex) -> io::Result<LogSurvey> {
    let mut joined = WriteBatch::default();
    let survey = log.read(|batch| {
        joined.0.extend_from_slice(&batch.0);
        if joined.0.len() >= REPLAYED_BYTES_MAX {
            index.apply(&std::mem::take(&mut joined))?;
        }
        Ok(())
    })?;
    index.apply(&joined).map(|()| survey)
}

/// Replaces an index that has failed by one with the records of the log.
pub fn repair_index(path: &Path, log: &BatchLog, index: &mut SledIndex) -> io::Result<()> {
    index.close();
    let mut new = SledIndex::create(path)?;
    if replay(log, &mut new)?.whole != log.bytes {
        return Err(io::Error::other("both its index and its log are damaged; run `node fsck`"));
    }
    *index = new;
    Ok(())
}

/// Replaces a whole index by a new one with the same records.
pub fn rebuild_again(
    path: &Path,
    log: &BatchLog,
    index: &mut SledIndex,
    watch: &DiskWatch,
) -> io::Result<()> {
    watch.during(|| index.close());
    let mut new = watch.during(|| SledIndex::create(path))?;
    new.planned_bytes = index.contents().bytes;
    log.read(|batch| watch.during(|| new.apply(batch)))?;
    new.planned_bytes = 0;
    new.confirm(index.contents())?;
    *index = new;
    Ok(())
}

/// Replaces the log by one with the records of the index.
pub fn log_of(path: &Path, generation: u64, index: &mut impl RecordIndex) -> io::Result<BatchLog> {
    let watch = DiskWatch::default();
    // A full disk must raise no doubt about the only whole copy.
    let new = index.read_all(|all| NewLog::write(path, generation, all, &watch))??;
    index.confirm(new.contents)?;
    new.install()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_log_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let write_only = std::fs::File::create(directory.path().join("log")).unwrap();
        let log = BatchLog { file: write_only.into(), generation: 1, bytes: 99, synced: 99 };
        assert!(log.read(|_| Ok(())).is_err());
        assert!(surveyed(directory.path(), log).unwrap().1.is_damaged());
    }
}
