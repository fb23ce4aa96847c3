//! CPU time of a command, and of processes that it waits for; workers are none of these.
//! Other programs change it less than wall-clock time.

use std::process::{Command, Stdio};

/// Runs the command, and returns its CPU time in milliseconds; `None` if it is not installed.
pub fn cpu_time(command: &mut Command) -> Option<f64> {
    let before = of_children();
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status().ok()?;
    assert!(status.success(), "{command:?}");
    Some(of_children() - before)
}

fn of_children() -> f64 {
    // SAFETY: the call writes a structure of this type, which may be zero.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        assert_eq!(libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage), 0);
        usage
    };
    let parts = [usage.ru_utime, usage.ru_stime];
    parts.iter().map(|time| time.tv_sec as f64 * 1e3 + time.tv_usec as f64 / 1e3).sum()
}

/// Returns the medians of commands that run interleaved.
pub fn medians<const N: usize>(
    runs: usize,
    mut commands: [&mut dyn FnMut() -> Option<f64>; N],
) -> [Option<f64>; N] {
    let mut times = [const { Vec::new() }; N];
    for _ in 0..runs {
        for (times, run) in times.iter_mut().zip(&mut commands) {
            times.extend(run());
        }
    }
    times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times.get(times.len() / 2).copied()
    })
}
