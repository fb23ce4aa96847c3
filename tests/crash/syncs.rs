//! Syncs of a node, which a test can watch or delay. The kernel notifies this process before each
//! `fsync` and `fdatasync` of the node (`seccomp_unotify(2)`). All else goes on meanwhile, the
//! start of threads too: a stopped `strace` would also stop those that start one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::support::kernel::intercept;

pub const SYNCS: [libc::c_long; 3] = [libc::SYS_fsync, libc::SYS_fdatasync, libc::SYS_syncfs];

/// The syncs of the processes that one call of [`Syncs::of`] has started, and of their children.
#[derive(Default)]
pub struct Syncs(Arc<Mutex<()>>);

impl Syncs {
    /// Runs `start` in a thread whose children notify it. Fails if the kernel forbids that.
    pub fn of<T: Send>(start: impl FnOnce() -> T + Send) -> io::Result<(Self, T)> {
        let syncs = Self::default();
        let may_sync = syncs.0.clone();
        Ok((syncs, watch(&SYNCS, move |_| drop(may_sync.lock()), start)?))
    }

    /// Lets no sync begin until the result is dropped.
    pub fn hold(&self) -> MutexGuard<'_, ()> {
        self.0.lock()
    }
}

/// A system call on a file that has not begun.
pub struct PendingCall {
    pub is_sync: bool,
    thread: u32,
    handle: u64,
}

impl PendingCall {
    pub fn is_on(&self, file: &Path) -> bool {
        let link = std::fs::read_link(format!("/proc/{}/fd/{}", self.thread, self.handle));
        link.is_ok_and(|link| link == file)
    }
}

/// Runs `start` in a thread whose children wait for `before` at each of these system calls.
pub fn watch<T: Send>(
    calls: &[libc::c_long],
    mut before: impl FnMut(&PendingCall) + Send + 'static,
    start: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    let answer = move |call: &libc::seccomp_notif| {
        let is_sync = SYNCS.contains(&call.data.nr.into());
        before(&PendingCall { is_sync, thread: call.pid, handle: call.data.args[0] });
        None
    };
    intercept(calls, answer, start)
}
