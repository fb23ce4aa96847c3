//! Syncs of a node, which a test can watch or delay. The kernel notifies this process before each
//! `fsync` and `fdatasync` of the node (`seccomp_unotify(2)`). All else goes on meanwhile, the
//! start of threads too: a stopped `strace` would also stop those that start one.

use std::io;
use std::mem::offset_of;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::Path;
use std::sync::{Arc, mpsc};

use parking_lot::{Mutex, MutexGuard};

pub const SYNCS: [libc::c_long; 2] = [libc::SYS_fsync, libc::SYS_fdatasync];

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
    before: impl FnMut(&PendingCall) + Send + 'static,
    start: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    let (listens, listener) = mpsc::channel();
    // This thread must not notify itself, so it starts first.
    std::thread::spawn(move || {
        if let Ok(listener) = listener.recv() {
            answer(&listener, before);
        }
    });
    let start = move || {
        listens.send(listen(calls)?).expect("a thread waits for the listener");
        Ok(start())
    };
    std::thread::scope(|scope| scope.spawn(start).join()).expect("the node starts")
}

/// Installs a filter in this thread: its calls, and those of its children, notify the listener.
fn listen(calls: &[libc::c_long]) -> io::Result<OwnedFd> {
    let step = |code, k, jt| libc::sock_filter { code: code as u16, jt, jf: 0, k };
    let skip_if = |call, steps| step(libc::BPF_JMP | libc::BPF_JEQ, call as u32, steps);
    let number = offset_of!(libc::seccomp_data, nr) as u32;
    let mut steps = vec![step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, number, 0)];
    steps.extend(
        calls.iter().zip((1..=calls.len() as u8).rev()).map(|(call, by)| skip_if(*call, by)),
    );
    steps.push(step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0));
    steps.push(step(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0));
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    let (set, flags) = (libc::SECCOMP_SET_MODE_FILTER, libc::SECCOMP_FILTER_FLAG_NEW_LISTENER);
    // SAFETY: the arguments are numbers. Without this flag, a filter needs privileges.
    unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) };
    // SAFETY: the filter and its steps live until the call returns.
    let listener = unsafe { libc::syscall(libc::SYS_seccomp, set, flags, &raw const filter) };
    if listener < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call has just opened this file, and nobody else knows it.
    Ok(unsafe { OwnedFd::from_raw_fd(listener as i32) })
}

/// Lets each call begin when `before` has returned, until all processes with the filter have ended.
fn answer(listener: &OwnedFd, mut before: impl FnMut(&PendingCall)) {
    let handle = listener.as_raw_fd();
    loop {
        let mut event = libc::pollfd { fd: handle, events: libc::POLLIN, revents: 0 };
        // SAFETY: there is one event, and it lives until the call returns.
        let polled = unsafe { libc::poll(&raw mut event, 1, -1) };
        if polled == 1 && event.revents & libc::POLLIN == 0 {
            return;
        }
        // SAFETY: all fields are numbers. The kernel wants zeros.
        let mut notification: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the kernel writes a value of this type.
        if unsafe { libc::ioctl(handle, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut notification) }
            != 0
        {
            // The process has been killed since.
            continue;
        }
        let libc::seccomp_notif { pid: thread, data, .. } = notification;
        before(&PendingCall {
            is_sync: SYNCS.contains(&data.nr.into()),
            thread,
            handle: data.args[0],
        });
        let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        let mut answer = libc::seccomp_notif_resp { id: notification.id, val: 0, error: 0, flags };
        // SAFETY: the kernel reads a value of this type. It fails if the process has been killed.
        unsafe { libc::ioctl(handle, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) };
    }
}
