//! System calls that a test answers in place of the kernel (`seccomp_unotify(2)`).

use std::io;
use std::mem::offset_of;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::sync::mpsc;

use libc::{SYS_ioctl, SYS_landlock_create_ruleset, SYS_sched_getattr, SYS_seccomp, seccomp_notif};

const PAGEMAP_SCAN: u32 = 0xc060_6610;

/// Runs `test` and the processes that it starts as on Linux 5.15.
pub fn on_linux_5_15<T: Send>(test: impl FnOnce() -> T + Send) -> T {
    let later_calls = libc::SYS_process_mrelease + 1..512;
    let calls = later_calls.chain([SYS_ioctl, SYS_landlock_create_ruleset, SYS_sched_getattr]);
    let answer = |call: &seccomp_notif| match call.data.nr.into() {
        libc::SYS_ioctl => (call.data.args[1] as u32 == PAGEMAP_SCAN).then_some(-libc::ENOTTY),
        // The flag 1 asks for the version of the ABI.
        libc::SYS_landlock_create_ruleset => (call.data.args[2] as u32 == 1).then_some(1),
        // No time slice is reported.
        libc::SYS_sched_getattr => Some(0),
        _ => Some(-libc::ENOSYS),
    };
    intercept(&calls.collect::<Vec<_>>(), answer, test).unwrap()
}

/// Runs `test` and the processes that it starts without seccomp and Landlock, as in some
/// containers.
pub fn without_confinement<T: Send>(test: impl FnOnce() -> T + Send) -> T {
    intercept(&[SYS_seccomp, SYS_landlock_create_ruleset], |_| Some(-libc::EPERM), test).unwrap()
}

/// Runs `start` in a thread that, like its children, waits for `answer` at each of these system
/// calls. `answer` returns the call's result or a negative `errno`; `None` lets the call begin.
pub fn intercept<T: Send>(
    calls: &[libc::c_long],
    answer: impl FnMut(&seccomp_notif) -> Option<i32> + Send + 'static,
    start: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    let (listens, listener) = mpsc::channel();
    // This thread must not notify itself, so it starts first.
    std::thread::spawn(move || {
        if let Ok(listener) = listener.recv() {
            serve(&listener, answer);
        }
    });
    let start = move || {
        listens.send(listen(calls)?).expect("a thread waits for the listener");
        Ok(start())
    };
    std::thread::scope(|scope| scope.spawn(start).join()).expect("the thread does not panic")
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

/// Answers each call, until all processes with the filter have ended.
fn serve(listener: &OwnedFd, mut answer: impl FnMut(&seccomp_notif) -> Option<i32>) {
    let handle = listener.as_raw_fd();
    loop {
        let mut event = libc::pollfd { fd: handle, events: libc::POLLIN, revents: 0 };
        // SAFETY: there is one event, and it lives until the call returns.
        let polled = unsafe { libc::poll(&raw mut event, 1, -1) };
        if polled == 1 && event.revents & libc::POLLIN == 0 {
            return;
        }
        // SAFETY: all fields are numbers. The kernel wants zeros.
        let mut notification: seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the kernel writes a value of this type.
        if unsafe { libc::ioctl(handle, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut notification) }
            != 0
        {
            // The process has been killed since.
            continue;
        }
        let mut response =
            libc::seccomp_notif_resp { id: notification.id, val: 0, error: 0, flags: 0 };
        match answer(&notification) {
            Some(error @ ..0) => response.error = error,
            Some(result) => response.val = result.into(),
            None => response.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        }
        // SAFETY: the kernel reads a value of this type. It fails if the process has been killed.
        unsafe { libc::ioctl(handle, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
    }
}
