//! The log of a run that reached its time limit or was cancelled. The released `SandboxError` has
//! no field for it, so the log passes beside it, on the thread that gets the error.

use std::cell::Cell;

thread_local! {
    static LOG: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Runs a guest by `run`. The second value is its log after such an end, and empty otherwise.
pub fn with_timeout_log<T>(run: impl FnOnce() -> T) -> (T, Vec<u8>) {
    // An earlier log may be another tenant's.
    LOG.take();
    (run(), LOG.take())
}

pub fn keep(log: Vec<u8>) {
    LOG.set(log);
}
