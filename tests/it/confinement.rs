//! Confinement of child processes: code that has escaped from the compiler or the engine can reach
//! nothing but the host's own messages.

use std::ffi::c_long;
use std::fs;
use std::io;
use std::os::unix::net::UnixStream;
use std::process::Command;

use compute_sandbox::worker::{Bounds, ProcessPurpose, confine};

use crate::support::Ran;

/// Variable that names the purpose of a confined process.
const PURPOSE: &str = "CONFINED_TO";

/// Attempts of code that has escaped. They run in a process of their own;
/// `a_confined_process_can_reach_nothing` starts it.
#[test]
#[ignore = "entry point of a child process"]
fn attempts_of_a_confined_process() {
    let purpose = match std::env::var(PURPOSE).as_deref() {
        Ok("compile") => ProcessPurpose::Compile,
        Ok("verify") => ProcessPurpose::Verify,
        Ok("run") => ProcessPurpose::RunGuests,
        other => panic!("the parent test sets the purpose: {other:?}"),
    };
    let (myself, parent) = (rustix::process::getpid(), rustix::process::getppid().unwrap());
    let page_bytes = rustix::param::page_size();
    let code = io_uring_setup as *const () as usize & !(page_bytes - 1);
    // No other test runs at the same time, but the test harness has a thread, which is not
    // confined.
    confine(Bounds { cpu_seconds: 20, memory_bytes: 1 << 30 }, purpose).unwrap();
    let attempt = |what: &str, result: io::Result<()>| {
        let code = result.err().and_then(|error| error.raw_os_error());
        println!("{what} {}", code.map_or("done".to_owned(), |code| code.to_string()));
    };
    attempt("open", fs::File::open("/etc/passwd").map(drop));
    attempt("read memory", fs::read("/proc/self/maps").map(drop));
    attempt("create", fs::File::create("/tmp/compute-host-escaped").map(drop));
    attempt("list", fs::read_dir("/").map(drop));
    attempt("delete", fs::remove_file("/tmp/compute-host-escaped"));
    attempt("connect", std::net::TcpStream::connect("127.0.0.1:9").map(drop));
    attempt("listen", std::net::TcpListener::bind("127.0.0.1:0").map(drop));
    attempt("unix", UnixStream::connect("/run/nothing").map(drop));
    attempt("exec", Command::new("/bin/true").status().map(drop));
    attempt("thread", std::thread::Builder::new().spawn(|| ()).map(drop));
    for (what, process) in [("kill itself", myself), ("kill its host", parent)] {
        let killed = rustix::process::kill_process(process, rustix::process::Signal::CONT);
        attempt(what, killed.map_err(Into::into));
    }
    let [myself, host] = [myself, parent].map(|id| c_long::from(id.as_raw_nonzero().get()));
    // The filter allows `abort`, which is this call for itself.
    attempt("abort its host", call(libc::SYS_tgkill, [host, host, libc::SIGABRT.into()]));
    attempt("signal itself", call(libc::SYS_tgkill, [myself, myself, libc::SIGCONT.into()]));
    attempt("ptrace", call(libc::SYS_ptrace, [libc::PTRACE_ATTACH.into(), host, 0]));
    attempt("read its host", call(libc::SYS_process_vm_readv, [host, 0, 0]));
    attempt("fork", call(libc::SYS_clone, [libc::SIGCHLD.into(), 0, 0]));
    attempt("memory file", call(libc::SYS_memfd_create, [c"x".as_ptr() as c_long, 0, 0]));
    attempt("io_uring", io_uring_setup());
    attempt("namespace", call(libc::SYS_unshare, [libc::CLONE_NEWUSER.into(), 0, 0]));
    attempt("setns", call(libc::SYS_setns, [0, 0, 0]));
    attempt("prctl", call(libc::SYS_prctl, [libc::PR_SET_DUMPABLE.into(), 1, 0]));
    attempt("raise a limit", call(libc::SYS_prlimit64, [0, libc::RLIMIT_NOFILE.into(), 0]));
    let executable = c_long::from(libc::PROT_READ | libc::PROT_EXEC);
    attempt(
        "execute a page",
        call(libc::SYS_mprotect, [code as c_long, page_bytes as c_long, executable]),
    );
    let private = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: the call maps new memory, at an address of the kernel's choice, that nothing uses.
    let mapped =
        unsafe { libc::mmap(std::ptr::null_mut(), page_bytes, executable as i32, private, -1, 0) };
    let is_mapped = mapped != libc::MAP_FAILED;
    attempt("execute memory", if is_mapped { Ok(()) } else { Err(io::Error::last_os_error()) });
}

fn io_uring_setup() -> io::Result<()> {
    call(libc::SYS_io_uring_setup, [1, 0, 0])
}

/// Makes a raw system call.
fn call(number: c_long, [first, second, third]: [c_long; 3]) -> io::Result<()> {
    // SAFETY: each call either fails, or changes the privileges of this short-lived process.
    match unsafe { libc::syscall(number, first, second, third, 0, 0) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

#[test]
fn a_confined_process_can_reach_nothing() {
    let denied = libc::EPERM.to_string();
    for purpose in ["compile", "verify", "run"] {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let test = "confinement::attempts_of_a_confined_process";
        command
            .args(["--ignored", "--exact", test, "--nocapture", "--test-threads=1"])
            .env(PURPOSE, purpose);
        let ran = Ran::of(command);
        let attempts = ran.stdout.lines().filter_map(|line| line.rsplit_once(' '));
        let attempts: Vec<(&str, &str)> =
            attempts.filter(|(_, end)| *end == "done" || end.parse::<i32>().is_ok()).collect();
        assert_eq!(attempts.len(), 25, "{purpose}: {}{}", ran.stdout, ran.stderr);
        for (what, end) in attempts {
            // A verifier compiles and runs a module, so it must make memory executable.
            let is_needed = purpose == "verify" && what.starts_with("execute ");
            assert_eq!(end, if is_needed { "done" } else { &denied }, "{purpose}: {what}");
        }
    }
}
