//! Watchdog of another process. It fires when the process has used up its time limit, on a CPU or
//! asleep, or when it hangs: when it has used almost no CPU time for a minute.
//!
//! Wall-clock time shows neither. On a busy machine, or with a small share of one, a process waits
//! for a CPU most of the time.

use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::Pid;

/// Time without progress after which a process hangs.
pub const IDLE_MAX: Duration = Duration::from_secs(60);

/// CPU time that shows that a process works. One that shares a core with a thousand others
/// gets more than that within [`IDLE_MAX`].
const PROGRESS: Duration = Duration::from_millis(10);

/// Longest time that counts between two checks. So nothing is lost while the system, or this
/// process, is stopped.
pub const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The reason why a process should be ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The process has used up its time limit.
    Late,
    /// The process has done nothing for long.
    Hung,
}

/// The watchdog of one process.
pub struct Watchdog {
    process: Pid,
    /// Its CPU time when the watch began.
    used_before: Duration,
    last_check: Instant,
    progress: Progress,
}

impl Watchdog {
    /// Begins to watch `process`, which may use `time` from now on.
    pub fn new(process: Pid, time: Option<Duration>) -> Self {
        let used_before = cpu_time(process).unwrap_or_default();
        let progress = Progress::new(time, used_before);
        Self { process, used_before, last_check: Instant::now(), progress }
    }

    /// Returns the CPU time that the process has used under this watch.
    pub fn used(&self) -> Duration {
        cpu_time(self.process).unwrap_or_default().saturating_sub(self.used_before)
    }

    /// Sets another time after which the process hangs.
    #[must_use]
    pub fn with_idle_max(mut self, idle_max: Duration) -> Self {
        self.progress.idle_max = idle_max;
        self
    }

    /// Ignores the time since the last check.
    pub fn skip_to_now(&mut self) {
        self.last_check = Instant::now();
    }

    /// Checks the process. Returns why it should be ended, if it should.
    pub fn check(&mut self) -> Option<Timeout> {
        let now = Instant::now();
        let passed = now.duration_since(self.last_check).min(CHECK_EVERY);
        self.last_check = now;
        let used = cpu_time(self.process);
        self.progress.count(passed, used, || is_asleep(self.process).unwrap_or(false))
    }
}

/// CPU time of a process, as far as it was seen.
struct Progress {
    /// Time that the process has.
    time: Option<Duration>,
    /// CPU time at which it has used that.
    end: Option<Duration>,
    /// CPU time at the last progress.
    used: Duration,
    /// Time since then.
    idle: Duration,
    idle_max: Duration,
    /// The part of it for which the process waited for no CPU.
    asleep: Duration,
}

impl Progress {
    fn new(time: Option<Duration>, used: Duration) -> Self {
        let end = time.and_then(|time| used.checked_add(time));
        let idle = Duration::ZERO;
        Self { time, end, used, idle, idle_max: IDLE_MAX, asleep: idle }
    }

    /// Counts that `passed` more time has passed, after which the process has used `used` on the
    /// CPU; `None` if the process has ended.
    fn count(
        &mut self,
        passed: Duration,
        used: Option<Duration>,
        is_asleep: impl FnOnce() -> bool,
    ) -> Option<Timeout> {
        let used = used.unwrap_or(self.used);
        if self.end.is_some_and(|end| used >= end) {
            return Some(Timeout::Late);
        }
        if used >= self.used + PROGRESS {
            (self.used, self.idle, self.asleep) = (used, Duration::ZERO, Duration::ZERO);
            return None;
        }
        self.idle += passed;
        if let Some(time) = self.time
            && is_asleep()
        {
            self.asleep += passed;
            if self.asleep >= time {
                return Some(Timeout::Late);
            }
        }
        (self.idle >= self.idle_max).then_some(Timeout::Hung)
    }
}

/// Returns whether no thread of `process` runs or waits for a CPU (`proc_pid_stat(5)`).
fn is_asleep(process: Pid) -> io::Result<bool> {
    for thread in fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()))? {
        let stat = fs::read_to_string(thread?.path().join("stat"))?;
        // The name before it can have parentheses too.
        let state = stat.rsplit(") ").next().and_then(|rest| rest.chars().next());
        if state != Some('S') {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the CPU time of all threads of `process`. `None` if it has ended.
fn cpu_time(process: Pid) -> Option<Duration> {
    let mut clock = 0;
    // SAFETY: the call writes only to `clock`.
    let found =
        unsafe { libc::clock_getcpuclockid(process.as_raw_nonzero().get(), &raw mut clock) };
    if found == 0 { time_of(clock) } else { None }
}

/// Returns the CPU time of the calling thread.
pub fn thread_time() -> Duration {
    time_of(libc::CLOCK_THREAD_CPUTIME_ID).unwrap_or_default()
}

fn time_of(clock: libc::clockid_t) -> Option<Duration> {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`.
    let result = unsafe { libc::clock_gettime(clock, &raw mut time) };
    (result == 0).then(|| Duration::new(time.tv_sec.cast_unsigned(), time.tv_nsec as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many seconds a process is ended that gets `share` of each second on the
    /// CPU, and why.
    fn end_of(time: Option<Duration>, share: Duration, sleeps: bool) -> Option<(u32, Timeout)> {
        let mut progress = Progress::new(time, Duration::ZERO);
        (1..=100_000).find_map(|second| {
            let end = progress.count(Duration::from_secs(1), Some(share * second), || sleeps);
            end.map(|end| (second, end))
        })
    }

    #[test]
    fn a_process_is_late_by_its_cpu_time() {
        let (second, time) = (Duration::from_secs(1), Some(Duration::from_secs(20)));
        assert_eq!(end_of(time, second, false), Some((20, Timeout::Late)));
        assert_eq!(end_of(time, second / 100, true), Some((2_000, Timeout::Late)));
        assert_eq!(end_of(time, Duration::ZERO, true), Some((20, Timeout::Late)));
        assert_eq!(end_of(time, Duration::ZERO, false), Some((60, Timeout::Hung)));
        assert_eq!(end_of(None, Duration::ZERO, true), Some((60, Timeout::Hung)));
        assert_eq!(end_of(None, second / 1_000, false), None, "it works, however slowly");
    }

    #[test]
    fn the_cpu_time_of_a_process_is_known() {
        let own = rustix::process::getpid();
        let (before, thread) = (cpu_time(own).unwrap(), thread_time());
        while thread_time() < thread + PROGRESS {}
        assert!(cpu_time(own).unwrap() >= before + PROGRESS);
        assert!(!is_asleep(own).unwrap());
    }
}
