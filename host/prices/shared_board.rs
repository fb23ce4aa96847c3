//! `SharedBoard`: a price board for several threads, its file, and the journal beside it.
//!
//! An offer is appended to the journal, because writing the whole board for each would cost its
//! provider nothing and this node megabytes. A save replaces the board's file, then empties the
//! journal.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::file::{self, LoadResult};
use super::operations::{NewOffer, RecordedOffer};
use super::{
    Bands, Lane, ModuleStanding, Offer, Price, PriceBoard, Quantile, Settings, Suggestion,
};
use crate::base::private_file;
use crate::digest::Digest;
use crate::storage::{GroupCommit, warn};

/// Length at which the board is saved and the journal emptied: some ten thousand offers, which take
/// some milliseconds to read.
const JOURNAL_BYTES_MAX: u64 = 1 << 20;

/// A price board that threads share.
pub struct SharedBoard {
    board: Mutex<LiveBoard>,
    /// Locked during a write, and before `board`.
    files: Mutex<BoardFiles>,
    /// Lets offers that arrive together share one write.
    commits: GroupCommit<Result<(), BoardFileError>>,
    loaded: LoadResult,
}

struct LiveBoard {
    board: PriceBoard,
    /// Entries of the journal that are not written yet.
    pending: Vec<u8>,
}

struct BoardFiles {
    path: PathBuf,
    /// Revision in the board's file.
    saved: u64,
    /// `None` before the first save, and after a failed write. Then the next offer saves the board.
    journal: Option<File>,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "cannot save the price board to `{}`: {cause}; correct the cause, or set `prices.file` to \
    another path",
    path.display()
)]
pub struct BoardFileError {
    path: PathBuf,
    cause: Arc<io::Error>,
}

impl BoardFileError {
    pub fn cause(&self) -> &io::Error {
        &self.cause
    }

    fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy + '_ {
        |cause| Self { path: path.to_owned(), cause: Arc::new(cause) }
    }
}

impl SharedBoard {
    /// Opens the board at `path`, with the offers in its journal. No other process may use these
    /// files.
    pub fn open(path: PathBuf, settings: &Settings, now_ms: u64) -> (Self, LoadResult) {
        let (mut board, result) = file::load(&path, settings, now_ms);
        let saved = board.revision;
        file::replay(&mut board, &path).unwrap_or_else(warn);
        let board = Mutex::new(LiveBoard { board, pending: Vec::new() });
        let files = Mutex::new(BoardFiles { path, saved, journal: None });
        let commits = GroupCommit::default();
        (Self { board, files, commits, loaded: result.clone() }, result)
    }

    /// Returns the result of loading the board's file.
    pub const fn loaded(&self) -> &LoadResult {
        &self.loaded
    }

    /// Records an offer for a module that was not looked up. The offer is on disk after the next
    /// save of the board.
    pub fn record(&self, offer: &Offer) {
        self.board.lock().board.record(offer);
    }

    /// Records the price that a member of a cluster asks for now. It counts in the lane `all`. A
    /// price or a name that no offer can have is ignored.
    pub fn record_ask(&self, member: &str, price: u64, now_ms: u64) {
        if let (Ok(price), Ok(provider)) = (Price::new(price), member.parse()) {
            self.record(&Offer { price, lane: Lane::All, provider, time_ms: now_ms });
        }
    }

    /// Returns the quartiles of a lane, and these other quantiles.
    pub fn bands(&self, lane: Lane, quantiles: &[Quantile], now_ms: u64) -> Bands {
        self.board.lock().board.bands(lane, quantiles, now_ms)
    }

    /// Suggests a price for a lane in which `backlog` pieces of work wait.
    pub(crate) fn suggest(&self, lane: Lane, backlog: u32, now_ms: u64) -> Suggestion {
        self.board.lock().board.suggest(lane, backlog, now_ms)
    }

    /// Returns the last offers that count in a lane, at most `last`, the oldest first.
    pub(crate) fn history(&self, lane: Lane, last: usize, now_ms: u64) -> Vec<Offer> {
        self.board.lock().board.history(lane, last, now_ms)
    }

    /// Returns the lanes in which offers count.
    pub fn lanes(&self, now_ms: u64) -> Vec<Lane> {
        self.board.lock().board.lanes(now_ms)
    }

    /// Records offers that are made now, and returns when all of them are on disk. `is_stored` says
    /// whether a module is stored here.
    pub fn offer(
        &self,
        offers: Vec<NewOffer>,
        is_stored: impl Fn(&Digest) -> bool,
        now_ms: u64,
    ) -> Result<Vec<RecordedOffer>, BoardFileError> {
        // Looks the modules up before the lock, because that reads the disk.
        let mut stored: Vec<Lane> = offers.iter().map(|offer| offer.lane).collect();
        stored.retain(|lane| matches!(lane, Lane::Module(digest) if is_stored(digest)));
        stored.sort_unstable();
        let standing = |lane: &Lane| match stored.binary_search(lane) {
            Ok(_) => ModuleStanding::Stored,
            Err(_) => ModuleStanding::Unknown,
        };
        let mut live = self.board.lock();
        let record = |NewOffer { price, lane, provider }| {
            let offer = Offer { price, lane, provider, time_ms: now_ms };
            live.board.record_of(&offer, standing(&lane));
            let Bands { samples, providers, .. } = live.board.bands(lane, &[], now_ms);
            RecordedOffer { offer, samples, providers }
        };
        let recorded: Vec<RecordedOffer> = offers.into_iter().map(record).collect();
        if let [RecordedOffer { offer, .. }] = &recorded[..] {
            let entry = (live.board.revision, offer.clone(), standing(&offer.lane));
            file::append(&mut live.pending, &entry);
            drop(live);
            self.commits.join(|| self.flush())?;
        } else {
            drop(live);
            // A torn journal could keep a part of a list. The board's file is replaced as a whole.
            self.save_if_changed()?;
        }
        Ok(recorded)
    }

    /// Writes the pending entries to the journal, or saves the board.
    fn flush(&self) -> Result<(), BoardFileError> {
        let mut files = self.files.lock();
        let is_short = |file: &File| file.metadata().is_ok_and(|it| it.len() < JOURNAL_BYTES_MAX);
        let Some(mut journal) = files.journal.take().filter(is_short) else {
            return self.save(&mut files).map(drop);
        };
        let entries = std::mem::take(&mut self.board.lock().pending);
        let written = journal.write_all(&entries).and_then(|()| journal.sync_data());
        written.map_err(BoardFileError::at(&files.path.with_extension("journal")))?;
        files.journal = Some(journal);
        Ok(())
    }

    /// Saves the board if it has new offers since the last save, and returns whether it had. Blocks
    /// until the file is on disk. Meanwhile other threads can read the board.
    pub fn save_if_changed(&self) -> Result<bool, BoardFileError> {
        self.save(&mut self.files.lock())
    }

    fn save(&self, files: &mut BoardFiles) -> Result<bool, BoardFileError> {
        let (revision, bytes) = {
            let mut live = self.board.lock();
            if live.board.revision == files.saved {
                return Ok(false);
            }
            live.pending.clear();
            (live.board.revision, file::encode(&live.board))
        };
        files.journal = None;
        let path = files.path.with_extension("journal");
        let failed = BoardFileError::at(&path);
        if let Some(directory) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            private_file::make_directory(directory).map_err(failed)?;
        }
        let options = &mut OpenOptions::new();
        let journal = private_file::open(&path, options.write(true).create(true).truncate(false));
        let journal = journal.map_err(failed)?;
        // Also makes the journal's name durable.
        private_file::replace(&files.path, &bytes).map_err(BoardFileError::at(&files.path))?;
        files.saved = revision;
        journal.set_len(0).map_err(failed)?;
        files.journal = Some(journal);
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
