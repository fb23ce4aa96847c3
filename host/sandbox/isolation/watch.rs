//! The host's watch over a worker: while it waits for a response, it checks the run.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::cores::CoreShare;
use super::preparation::CommonSnapshot;
use super::shared::SharedMemory;
use super::turns::{CoreTurn, CoreTurns, TurnStatus};
use crate::available::private_memory;
use crate::error::SandboxError;
use crate::priority::{Priority, lower_long_worker, lower_worker};
use crate::snapshot::SNAPSHOT_BYTES_MAX;
use crate::worker::{Timeout, Watchdog};
use compute_world::gas_meter::RunControl;

/// Interval between the host's checks of a run.
pub const CHECK_EVERY: Duration = Duration::from_millis(5);

/// CPU time after which a run counts as long, and the length of its turns on a core.
const LONG_TIME: Duration = Duration::from_millis(10);

/// Time that a worker has to end a run after its cancellation. Then it is killed. After the run's
/// deadline, it has as much CPU time.
const GRACE: Duration = Duration::from_millis(100);

/// CPU time for a worker to load its module.
pub const LOAD_TIME: Duration = Duration::from_secs(30);

/// The connection to a worker. While the host waits for the worker, it also checks the run.
pub struct WatchedStream {
    pub socket: UnixStream,
    shared: Arc<SharedMemory>,
    /// The process group that consists of the worker.
    group: Pid,
    /// Gas that the worker had granted to all its runs when the host last checked.
    gas_seen: u64,
    share: CoreShare,
    /// The turns that the long runs of a server take, and the tenant of this worker.
    pub turns: Option<(Arc<CoreTurns>, Arc<str>)>,
    /// Whether a run in the background took longer than [`LONG_TIME`]. The worker has a lower
    /// priority since then.
    pub is_slow: bool,
    pub watch: Watch,
}

/// The host's view of a run in a worker.
pub struct Watch {
    control: RunControl,
    is_run: bool,
    /// Gas that the run may still be granted. More is a lie of the worker.
    gas_left: u64,
    /// The place of a long run among the others.
    turn: Option<CoreTurn>,
    /// The start of the present turn, or of a short run.
    turn_start: Instant,
    /// The common snapshot that other runs may wait for.
    preparing: Option<Arc<CommonSnapshot>>,
    watchdog: Watchdog,
    /// Time of the next check of the process.
    check_at: Instant,
    /// Time at which the worker is killed, after a cancellation.
    kill_at: Option<Instant>,
    /// The reason why the worker had to be killed.
    pub error: Option<SandboxError>,
}

impl Watch {
    fn of_loading(worker: Pid) -> Self {
        let watchdog = Watchdog::new(worker, Some(LOAD_TIME));
        Self { watchdog, is_run: false, ..Self::of_run(worker, RunControl::default(), 0, 1) }
    }

    fn of_run(worker: Pid, control: RunControl, gas_max: u64, threads: u32) -> Self {
        let now = Instant::now();
        let timeout = control.deadline.map(|deadline| deadline.saturating_duration_since(now));
        let cpu_time = |timeout: Duration| timeout.saturating_add(GRACE).saturating_mul(threads);
        Self {
            control,
            is_run: true,
            gas_left: gas_max,
            turn: None,
            turn_start: now,
            preparing: None,
            watchdog: Watchdog::new(worker, timeout.map(cpu_time)),
            check_at: now + GRACE,
            kill_at: None,
            error: None,
        }
    }
}

impl WatchedStream {
    /// Watches a new worker, whose process group is `group`.
    pub fn new(
        socket: UnixStream,
        shared: Arc<SharedMemory>,
        group: Pid,
        share: CoreShare,
    ) -> Self {
        let watch = Watch::of_loading(group);
        Self { socket, shared, group, gas_seen: 0, share, turns: None, is_slow: false, watch }
    }

    /// Begins to watch the worker while it loads its module.
    pub fn watch_loading(&mut self) {
        self.watch = Watch::of_loading(self.group);
    }

    /// Begins to watch a run. Others may wait for the snapshot that it prepares.
    pub fn watch_run(
        &mut self,
        control: RunControl,
        gas_max: u64,
        preparing: Option<Arc<CommonSnapshot>>,
    ) {
        let threads = self.share.cores as u32;
        self.watch = Watch { preparing, ..Watch::of_run(self.group, control, gas_max, threads) };
    }

    /// Keeps the time since the last check from counting as idle.
    pub fn excuse_wait(&mut self) {
        self.watch.watchdog.skip_to_now();
    }

    /// Ends the watch over a run.
    pub fn end_run(&mut self) {
        let cached_tokens = self.shared.numbers().cached_tokens.swap(0, Ordering::Relaxed);
        self.watch.control.cached_tokens.store(cached_tokens, Ordering::Relaxed);
        self.report_gas();
        self.report_preparation();
        // If the run has failed before, another one prepares the snapshot.
        self.watch.preparing = None;
        self.watch.turn = None;
    }

    /// Sets the priority of the worker. Only a privileged process could raise it again.
    pub fn set_priority(&self, priority: Priority) {
        if priority == Priority::Background {
            lower_worker(self.group);
        }
    }

    /// Reports the progress of a run, passes on its cancellation and its share of the cores, and
    /// lets a long run wait for its turn.
    ///
    /// # Errors
    ///
    /// `TimedOut` if the worker must be killed.
    fn check(&mut self) -> io::Result<()> {
        self.report_gas();
        self.report_preparation();
        if self.watch.is_run {
            self.shared.numbers().threads.store(self.share.threads(), Ordering::Relaxed);
        }
        if self.watch.is_run && self.watch.turn_start.elapsed() >= LONG_TIME {
            self.take_turns().map_err(|error| {
                self.watch.error = Some(error);
                io::ErrorKind::TimedOut
            })?;
        }
        let now = Instant::now();
        let watch = &mut self.watch;
        if watch.kill_at.is_none() && watch.control.is_cancelled.load(Ordering::Relaxed) {
            watch.kill_at = Some(now + GRACE);
            self.shared.numbers().cancelled.store(1, Ordering::Relaxed);
        }
        if watch.kill_at.is_some_and(|kill_at| now >= kill_at) {
            watch.error = Some(SandboxError::CANCELLED);
            return Err(io::ErrorKind::TimedOut.into());
        }
        if now >= watch.check_at {
            watch.check_at = now + GRACE;
            let timeout = watch.watchdog.check();
            if timeout == Some(Timeout::Late) && watch.is_run {
                watch.error = Some(SandboxError::DEADLINE);
            }
            if timeout.is_some() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }

    /// Ends the turn of a long run, and returns when it has the next one. The worker is stopped
    /// meanwhile, so that time counts toward no timeout. After an error, it must be killed.
    fn take_turns(&mut self) -> Result<(), SandboxError> {
        let Some((turns, tenant)) = &self.turns else { return Ok(()) };
        let (watch, now) = (&mut self.watch, Instant::now());
        let turn = match &mut watch.turn {
            Some(turn) => {
                turn.pass(now - watch.turn_start, private_memory(self.group), now);
                turn
            }
            None if watch.watchdog.used() < LONG_TIME => return Ok(()),
            none => none.insert(turns.join(tenant.clone(), now)),
        };
        if !std::mem::replace(&mut self.is_slow, true) {
            lower_long_worker(self.group);
        }
        if turn.status() == TurnStatus::Waiting {
            let _ = kill_process(self.group, Signal::STOP);
            // A cancelled run goes on for a moment, to end with its log.
            while turn.status() == TurnStatus::Waiting
                && !watch.control.is_cancelled.load(Ordering::Relaxed)
            {
                std::thread::park_timeout(GRACE);
            }
            let _ = kill_process(self.group, Signal::CONT);
            watch.watchdog.skip_to_now();
        }
        watch.turn_start = Instant::now();
        if turn.status() == TurnStatus::Refused { Err(SandboxError::HostMemory) } else { Ok(()) }
    }

    /// Tells the runs that wait for a common snapshot when it is there.
    fn report_preparation(&mut self) {
        let numbers = self.shared.numbers();
        if self.watch.preparing.is_some() && numbers.has_started.load(Ordering::Acquire) != 0 {
            let bytes = numbers.snapshot_bytes.load(Ordering::Relaxed).min(SNAPSHOT_BYTES_MAX);
            let is_shared = bytes > 0 && numbers.is_shared.load(Ordering::Relaxed) != 0;
            if let Some(common) = self.watch.preparing.take() {
                common.finish(is_shared.then_some(bytes));
            }
        }
    }

    /// Adds the gas that the worker has granted since the last check to the progress of the run.
    fn report_gas(&mut self) {
        let granted = self.shared.numbers().gas_granted.load(Ordering::Relaxed);
        let more = granted.saturating_sub(self.gas_seen).min(self.watch.gas_left);
        self.watch.gas_left -= more;
        self.gas_seen = granted;
        self.watch.control.gas_granted.fetch_add(more, Ordering::Relaxed);
    }
}

impl Read for WatchedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.check()?;
            match self.socket.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => {
                    // To respond to the worker may take long, and other runs wait for its snapshot.
                    self.report_preparation();
                    return result;
                }
            }
        }
    }
}

impl Write for WatchedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.socket.write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.check()?,
                result => return result,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
