//! `StoreTurns`: processes take turns with a store that only one of them can have open.
//!
//! A process keeps the store open between its uses, because an opening is slow. But it closes the
//! store once another process wants it. So a command that waits for its reader delays nobody.

use std::fs::{DirBuilder, File};
use std::io;
use std::ops::Deref;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::StorageError;
use crate::file_lock::{self, LONG_WAIT};

/// The holder of the store locks the first file. Those who wait share the lock of the second.
const HELD: &str = "held";
const WANTED: &str = "wanted";

const POLL_EVERY: Duration = Duration::from_millis(5);

/// A turn lasts at least so many times as long as the opening, so that busy processes do not spend
/// their time on openings.
const OPENINGS_PER_TURN: u32 = 4;

pub struct StoreTurns<T> {
    directory: PathBuf,
    /// The store, until another process wants it.
    kept: Arc<Mutex<Option<Arc<HeldStore<T>>>>>,
}

/// An open store. It is closed before its lock is released.
pub struct HeldStore<T> {
    store: T,
    _lock: File,
}

impl<T: Send + Sync + 'static> StoreTurns<T> {
    /// `directory` is for the locks of this store alone, and is created when it is needed.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, kept: Arc::default() }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Waits for the turn of this process, and calls `open` unless the store is still open.
    pub fn take<E: From<StorageError>>(
        &self,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<Arc<HeldStore<T>>, E> {
        Ok(self.take_unless(|| false, open)?.expect("only `gives_up` ends the wait"))
    }

    /// Like [`Self::take`], but returns `None` once `gives_up` is true during the wait.
    pub fn take_unless<E: From<StorageError>>(
        &self,
        gives_up: impl Fn() -> bool,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<Option<Arc<HeldStore<T>>>, E> {
        let mut kept = self.kept.lock();
        if kept.is_some() {
            return Ok(kept.clone());
        }
        let Some(lock) = self.lock_unless(gives_up).map_err(StorageError::at(&self.directory))?
        else {
            return Ok(None);
        };
        let start = Instant::now();
        let held = Arc::new(HeldStore { store: open()?, _lock: lock });
        if self.close_when_wanted(start.elapsed() * OPENINGS_PER_TURN).is_ok() {
            *kept = Some(held.clone());
        }
        Ok(Some(held))
    }

    /// Waits until no process has the store open, and keeps it so until the result is dropped.
    /// Returns `None` once `gives_up` is true during the wait.
    pub fn lock_unless(&self, gives_up: impl Fn() -> bool) -> io::Result<Option<File>> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        if is_wanted(&self.directory) {
            // Those who wait already go first.
            sleep(2 * POLL_EVERY);
        }
        let wanted = file_lock::open(&self.directory.join(WANTED))?;
        wanted.lock_shared()?;
        let mut silent_since = Some(Instant::now());
        loop {
            let lock = file_lock::try_hold(&self.directory.join(HELD))?;
            if lock.is_some() || gives_up() {
                return Ok(lock);
            }
            if silent_since.take_if(|start| start.elapsed() > LONG_WAIT).is_some() {
                file_lock::note_long_wait(&self.directory);
            }
            sleep(POLL_EVERY);
        }
    }

    fn close_when_wanted(&self, turn: Duration) -> io::Result<()> {
        let directory = self.directory.clone();
        let kept = self.kept.clone();
        let watch = move || {
            sleep(turn);
            while kept.lock().is_some() && !is_wanted(&directory) {
                sleep(4 * POLL_EVERY);
            }
            *kept.lock() = None;
        };
        Builder::new().name("turns".to_owned()).spawn(watch).map(drop)
    }
}

impl<T> Drop for StoreTurns<T> {
    /// Waits until the store is closed, because the process may end next.
    fn drop(&mut self) {
        *self.kept.lock() = None;
    }
}

impl<T> Deref for HeldStore<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.store
    }
}

fn is_wanted(directory: &Path) -> bool {
    !matches!(file_lock::try_hold(&directory.join(WANTED)), Ok(Some(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_stays_open_until_it_is_idle_and_wanted() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second] = [(); 2].map(|()| StoreTurns::new(directory.path().to_owned()));
        let opening = |number: u8| move || Ok::<_, StorageError>(number);
        assert_eq!(**first.take(opening(1)).unwrap(), 1);
        let in_use = first.take(opening(2)).unwrap();
        assert_eq!(**in_use, 1);
        let has_noticed = || first.kept.lock().is_none();
        assert!(second.take_unless(has_noticed, opening(3)).unwrap().is_none());
        drop(in_use);
        assert_eq!(**second.take(opening(4)).unwrap(), 4);
        assert_eq!(**first.take(opening(5)).unwrap(), 5);
    }
}
