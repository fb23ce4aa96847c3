//! Scheduling priorities of threads and processes. A command has the priority of its caller, with
//! all that it starts: somebody waits for it. In a process that serves others, threads that handle
//! requests have the highest priority, then short runs, then compilers and long runs. What it does
//! for a command of its owner has the priority of request handlers.
//!
//! The nice value decides how much of a core a thread gets. The time slice decides how soon another
//! thread gets the core: Linux lets a thread that wakes wait until the running one has used its
//! slice, and checks that again at the next tick, 4 ms later at 250 Hz (`RUN_TO_PARITY` in
//! `kernel/sched/features.h`). So all threads of a serving node have a short slice: any other
//! thread, also a kernel thread for the disk, gets a core at once. Slices can be set since Linux
//! 6.12 (`sched_setattr(2)`, `sched_runtime`).
//!
//! A failure is ignored: the threads then compete more for the cores.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::{Pid, getpriority_pgrp, getpriority_process, setpriority_pgrp};

/// Added to the nice value of a guest thread or process: it has a third of the weight of one that
/// handles requests.
const NICE_GUEST: i32 = 5;
/// Added to the nice value of a guest thread whose run is long: it has a third of the weight of one
/// with a short run. So short runs of one token slow the long runs of another by no more than that.
const NICE_LONG: i32 = 5;
/// Added to the nice value of a child process, which compiles untrusted code or verifies a run.
const NICE_CHILD: i32 = 10;
/// Added to the nice value of a thread whose work nobody waits for.
const NICE_BACKGROUND: i32 = 9;

/// Time slice of a node's threads: the shortest that the system allows. It costs a node 6 % of its
/// responses a second (`cargo bench -p compute-benches --bench service -- slices`).
const SLICE: Duration = Duration::from_micros(100);

/// Whether this process serves others, and lowers the priority of its work for them.
static IS_SERVER: AtomicBool = AtomicBool::new(false);

/// The kind of caller for whom a thread works, and the processes that it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Priority {
    /// Requests to a server: responses come first.
    #[default]
    Background,
    /// A command for which somebody waits. Its work keeps the priority of the process.
    Command,
}

thread_local! {
    static PRIORITY: Cell<Priority> = const { Cell::new(Priority::Background) };
}

impl Priority {
    /// Returns the priority of work on the calling thread. Outside of servers, all work belongs to
    /// a command.
    pub fn current() -> Self {
        if IS_SERVER.load(Ordering::Relaxed) { PRIORITY.get() } else { Self::Command }
    }

    /// Does `work` on the calling thread, with this priority for the processes that it starts.
    pub fn during<T>(self, work: impl FnOnce() -> T) -> T {
        /// Sets the former priority again, also after a panic.
        struct Former(Priority);
        impl Drop for Former {
            fn drop(&mut self) {
                PRIORITY.set(self.0);
            }
        }
        let _former = Former(PRIORITY.replace(self));
        work()
    }
}

/// Marks this process as one that serves others, and gives its threads a short time slice. Call it
/// before the process starts a thread: each thread inherits the priority of the thread that starts
/// it. A failure is ignored.
pub fn prioritise_server() {
    IS_SERVER.store(true, Ordering::Relaxed);
    set_priority(None, 0);
}

thread_local! {
    /// The kind of run whose priority this thread has, if it belongs to the pool of a server.
    static POOL_THREAD: Cell<Option<RunKind>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunKind {
    Short,
    Long,
}

/// Lowers the priority of the calling thread, which belongs to a pool that runs guests.
pub fn lower_pool_thread() {
    if Priority::current() == Priority::Background {
        POOL_THREAD.set(Some(RunKind::Short));
        set_priority(None, NICE_GUEST);
    }
}

/// Lowers the priority of this pool thread further, because its run is long. Only a privileged
/// process could raise it again.
pub fn lower_long_run() {
    if POOL_THREAD.get() == Some(RunKind::Short) {
        POOL_THREAD.set(Some(RunKind::Long));
        set_priority(None, NICE_LONG);
    }
}

/// Returns whether a run on this thread of a pool was long. The thread has a lower priority since
/// then, so another one should take its place.
pub fn had_long_run() -> bool {
    POOL_THREAD.get() == Some(RunKind::Long)
}

/// Lowers the priority of the calling thread, whose work nobody waits for, and of child processes
/// that it starts. They use cores that are idle.
pub fn lower_background_thread() {
    set_priority(None, NICE_BACKGROUND);
}

/// Lowers the priority of a new child process, which compiles or verifies for the calling thread,
/// unless a command waits for it.
pub fn lower_child(child: Pid) {
    if Priority::current() == Priority::Background {
        set_priority(Some(child), NICE_CHILD);
    }
}

/// Lowers the priority of a process group that runs guests for requests.
pub fn lower_worker(group: Pid) {
    lower_group(group, NICE_GUEST);
}

/// Lowers the priority of such a group further, because its run is long.
pub fn lower_long_worker(group: Pid) {
    lower_group(group, NICE_LONG);
}

fn lower_group(group: Pid, add_nice: i32) {
    let nice = getpriority_pgrp(Some(group)).unwrap_or_default();
    let _ = setpriority_pgrp(Some(group), nice + add_nice);
}

/// Returns whether a thread can choose its time slice. Other kernels ignore it, and report none.
pub fn has_custom_time_slices() -> bool {
    // SAFETY: all fields are numbers, and the kernel writes at most their size.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        let size = size_of_val(&attributes);
        libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0);
        attributes.sched_runtime != 0
    }
}

/// Gives the calling thread, or the first thread of `process`, the nice value of the calling thread
/// and some more, and a short time slice.
fn set_priority(process: Option<Pid>, add_nice: i32) {
    let id = process.map_or(0, |process| process.as_raw_nonzero().get());
    let nice = getpriority_process(None).unwrap_or_default().saturating_add(add_nice).min(19);
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: 0,
        sched_flags: libc::SCHED_FLAG_KEEP_POLICY as u64,
        sched_nice: nice,
        sched_priority: 0,
        sched_runtime: SLICE.as_nanos() as u64,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: The kernel reads `size` bytes of `attributes`, which lives longer than the call, and
    // writes nothing unless the size is wrong; then it writes within them.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, id, &raw const attributes, 0) };
    if result != 0 {
        // A service manager may forbid the call. The nice value alone helps too.
        let _ = rustix::process::setpriority_process(process, nice);
    }
}
