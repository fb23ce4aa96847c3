//! `FaultyDisk`: counts the calls of nodes on their state, and lets one of them fail.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use libc::{c_long, seccomp_notif};
use parking_lot::Mutex;

use crate::support::kernel::intercept;

/// Each system call, with its kind and the argument that has its file.
const CALLS: &[(c_long, &str, usize)] = &[
    (libc::SYS_read, "read", 0),
    (libc::SYS_pread64, "read", 0),
    (libc::SYS_write, "write", 0),
    (libc::SYS_pwrite64, "write", 0),
    (libc::SYS_ftruncate, "write", 0),
    (libc::SYS_copy_file_range, "write", 2),
    (libc::SYS_fsync, "sync", 0),
    (libc::SYS_fdatasync, "sync", 0),
    (libc::SYS_syncfs, "sync", 0),
    (libc::SYS_sync_file_range, "sync", 0),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rename, "rename", 1),
    (libc::SYS_renameat, "rename", 3),
    (libc::SYS_renameat2, "rename", 3),
];

#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    Error(i32),
    /// The call succeeds without any bytes.
    Nothing,
    Kill,
}

/// Calls are numbered by kind and file, so that the schedule of threads hardly matters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultPoint {
    pub call: &'static str,
    pub file: String,
    number: usize,
}

#[derive(Clone, Default)]
pub struct FaultyDisk {
    fault: Option<(Fault, FaultPoint)>,
    calls: Arc<Mutex<Vec<FaultPoint>>>,
}

impl FaultyDisk {
    pub fn with(fault: Fault, point: FaultPoint) -> Self {
        Self { fault: Some((fault, point)), ..Self::default() }
    }

    pub fn kills(&self) -> bool {
        matches!(self.fault, Some((Fault::Kill, _)))
    }

    pub fn calls(&self) -> Vec<FaultPoint> {
        let mut calls = self.calls.lock().clone();
        calls.sort();
        calls
    }

    /// Puts the processes that `start` starts on this disk.
    pub fn under<T: Send>(&self, start: impl FnOnce() -> T + Send) -> T {
        let (numbers, disk) = (CALLS.iter().map(|call| call.0).collect::<Vec<_>>(), self.clone());
        intercept(&numbers, move |call| disk.answer(call), start).expect("seccomp can notify")
    }

    fn answer(&self, pending: &seccomp_notif) -> Option<i32> {
        let &(_, call, argument) = CALLS.iter().find(|it| it.0 == c_long::from(pending.data.nr))?;
        let (thread, argument) = (pending.pid, pending.data.args[argument]);
        let path = if call == "rename" {
            let mut bytes = [0; 512];
            File::open(format!("/proc/{thread}/mem")).ok()?.read_at(&mut bytes, argument).ok()?;
            String::from_utf8_lossy(bytes.split(|byte| *byte == 0).next()?).into_owned()
        } else {
            fs::read_link(format!("/proc/{thread}/fd/{argument}")).ok()?.display().to_string()
        };
        let file = without_random_names(path.split_once("node-data/state")?.1);
        let mut calls = self.calls.lock();
        let number = calls.iter().filter(|it| it.call == call && it.file == file).count();
        calls.push(FaultPoint { call, file, number });
        match self.fault.as_ref().filter(|(_, point)| calls.last() == Some(point))?.0 {
            Fault::Error(code) => Some(-code),
            Fault::Nothing => Some(0),
            // SAFETY: the call has no pointers. The thread waits for this answer, so it exists.
            Fault::Kill => Some(unsafe { libc::kill(thread as i32, libc::SIGKILL) }),
        }
    }
}

fn without_random_names(path: &str) -> String {
    let is_random = |name: &str| name.starts_with(['.', '#']) || name.len() > 15;
    let names = path.split('/').map(|name| if is_random(name) { "*" } else { name });
    names.collect::<Vec<_>>().join("/")
}
