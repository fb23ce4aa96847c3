//! The pause of all writes while a backup copies the last changes.
//!
//! The backup locks a file in the state directory, so its end in any way ends the pause. It checks
//! by itself that nothing has changed: the pause only lets it find such a moment.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const LOCK: &str = "backup.lock";
const POLL_EVERY: Duration = Duration::from_millis(2);

/// A suspended backup must not stop the node for longer.
pub const PAUSE_MAX: Duration = Duration::from_secs(60);

// No owner: a process writes to one state directory, from all its stores.
static GATE: Mutex<Option<PauseGate>> = Mutex::new(None);

struct PauseGate {
    lock: File,
    paused_since: Option<Instant>,
}

/// From now on, this process waits for the backups of `state`.
pub fn yield_to_backups(state: &Path) -> io::Result<()> {
    let lock = open(state, true)?;
    *GATE.lock() = Some(PauseGate { lock, paused_since: None });
    Ok(())
}

/// Pauses the process that writes to `state`, until the result is dropped.
pub fn pause_writes(state: &Path) -> io::Result<File> {
    let lock = open(state, false)?;
    lock.lock().map(|()| lock)
}

pub fn wait_for_backup() {
    let Some(PauseGate { lock, paused_since }) = &mut *GATE.lock() else { return };
    while let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
        if paused_since.get_or_insert_with(Instant::now).elapsed() > PAUSE_MAX {
            return;
        }
        std::thread::sleep(POLL_EVERY);
    }
    if let Some(start) = paused_since.take() {
        tracing::info!("a backup has paused all writes for {:?}", start.elapsed().min(PAUSE_MAX));
    }
    let _ = lock.unlock();
}

fn open(state: &Path, creates: bool) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(creates).mode(0o600).open(state.join(LOCK))
}
