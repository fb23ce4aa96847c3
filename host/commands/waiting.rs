//! Progress of work that cannot report how far it is.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use compute_interface::terminal::progress_bar;

/// Delay before a command shows its progress.
const PROGRESS_AFTER: Duration = Duration::from_millis(500);
const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// Bytes of a module that one core checks and compiles in a second, to baseline code.
const COMPILED_BYTES_PER_SECOND: f64 = 1e6;

/// Does `work`, and shows a spinner if the work takes long.
pub fn while_showing<T>(what: &str, work: impl FnOnce() -> T) -> T {
    show(&format!("{{spinner}} {what}, {{elapsed}}"), Duration::ZERO, work)
}

/// Does the same for the first compilation of a module of `bytes`, with a bar of the estimated
/// time.
pub fn while_compiling<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let seconds = bytes as f64 / COMPILED_BYTES_PER_SECOND / compute_base::process::cores() as f64;
    let template = format!("{{bar:20}} compiling, {{elapsed}} of about {}s", seconds.ceil());
    show(&template, Duration::from_secs_f64(seconds), work)
}

fn show<T>(template: &str, expected: Duration, work: impl FnOnce() -> T) -> T {
    // No owner: one command has all of it.
    let ((over, waited), began) = (mpsc::channel::<()>(), Instant::now());
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let goes_on = |pause| waited.recv_timeout(pause) == Err(RecvTimeoutError::Timeout);
            if !goes_on(PROGRESS_AFTER) {
                return;
            }
            let bar =
                progress_bar(expected.as_millis() as u64, template).with_elapsed(began.elapsed());
            while goes_on(PROGRESS_EVERY) {
                // The bar is never full while the work lasts.
                bar.set_position(began.elapsed().min(expected.mul_f64(0.95)).as_millis() as u64);
                bar.tick();
            }
            bar.finish_and_clear();
        });
        let done = work();
        drop(over);
        done
    })
}
