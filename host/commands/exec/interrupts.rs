//! Ctrl-C and SIGTERM end `node exec` at once, except while it has something to finish.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::ExitStatus;
use compute_interface::terminal::on_interrupt;

static IS_RAISED: AtomicBool = AtomicBool::new(false);
static DELAY: Mutex<()> = Mutex::new(());

/// Call this before any other code handles the signals, because they are lost when that code ends.
/// The exit removes the `temporary` directory.
pub fn watch(temporary: PathBuf) -> io::Result<()> {
    on_interrupt(move || {
        IS_RAISED.store(true, Ordering::SeqCst);
        let _delay = DELAY.lock();
        drop(std::fs::remove_dir_all(temporary));
        std::process::exit(ExitStatus::Interrupted as i32)
    })
}

/// Keeps an interrupt from ending the process, until the result is dropped.
pub fn delay() -> MutexGuard<'static, ()> {
    DELAY.lock()
}

pub fn is_raised() -> bool {
    IS_RAISED.load(Ordering::SeqCst)
}
