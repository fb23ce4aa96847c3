//! System call filters of confined processes. Each list names the library that needs a call. Any
//! other call fails with `EPERM`.
//!
//! The libraries call the same on x86-64 and aarch64, with one exception: `membarrier`. The filters
//! are equal on both, so that a test on one CPU finds a mistake for the other.

use std::collections::BTreeMap;

use rustix::process::getpid;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};

/// The task of a process after confinement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessPurpose {
    /// The process compiles, and writes the result.
    Compile,
    /// The process compiles, runs the code, and reads files that are already open.
    Verify,
    /// The process runs code that it has loaded.
    RunGuests,
}

/// Calls of every confined process.
const ALLOWED: &[i64] = &[
    // The pipes.
    libc::SYS_read,
    libc::SYS_write,
    // jemalloc, and the C library's allocator. `mmap` has a rule of its own.
    libc::SYS_brk,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_madvise,
    // Locks. A process that was stopped resumes its timed waits by `restart_syscall`.
    libc::SYS_futex,
    libc::SYS_restart_syscall,
    libc::SYS_sched_yield,
    // Seeds of hash tables. Time, on machines whose clock only the kernel can read.
    libc::SYS_getrandom,
    libc::SYS_clock_gettime,
    // Traps of guests are signals, and wasmtime gives each thread a stack for them.
    libc::SYS_sigaltstack,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    // The message of a panic has the number of the thread; `abort` needs both numbers.
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_exit,
    libc::SYS_exit_group,
];

/// Further calls of a process that loads native code.
const TO_LOAD: &[i64] = &[
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_pread64,
    libc::SYS_pwrite64,
    libc::SYS_ioctl,
    // The code arrives as a file. glibc has had both variants of `fstat`.
    libc::SYS_recvmsg,
    libc::SYS_close,
    libc::SYS_fcntl,
    libc::SYS_fstat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_lseek,
    // The engine creates an image of the module's data, which is a file in memory.
    libc::SYS_memfd_create,
    libc::SYS_ftruncate,
    // The rest of the confinement.
    libc::SYS_prctl,
    libc::SYS_prlimit64,
    libc::SYS_seccomp,
];

/// Request of `ioctl` that finds the pages that a guest has written (`linux/fs.h`). The engine uses
/// it to clean the memory of a guest.
pub const PAGEMAP_SCAN: u64 = 0xc060_6610;

/// Commands of `membarrier` (`linux/membarrier.h`): `PRIVATE_EXPEDITED_SYNC_CORE`, its
/// registration, and `GLOBAL`, which serves on kernels without them.
///
/// On aarch64, wasmtime uses them whenever it makes code executable. Otherwise a CPU could
/// execute what was in that memory before.
const SYNC_CORE: [u64; 3] = [32, 64, 1];

type CallRules = (i64, Vec<SeccompRule>);

/// Builds the filter for a purpose. Only a verifier can make memory executable.
pub fn filter_for(purpose: ProcessPurpose) -> Result<BpfProgram, BackendError> {
    let data_only = |call| {
        let not_executable = argument(2, SeccompCmpOp::MaskedEq(libc::PROT_EXEC as u64), 0)?;
        Ok::<CallRules, BackendError>((call, rules([[not_executable]])?))
    };
    let scan = (libc::SYS_ioctl, rules([[argument(1, SeccompCmpOp::Eq, PAGEMAP_SCAN)?]])?);
    match purpose {
        ProcessPurpose::Compile => {
            filter(&[], [data_only(libc::SYS_mmap)?, data_only(libc::SYS_mprotect)?])
        }
        ProcessPurpose::Verify => {
            let more = [libc::SYS_mmap, libc::SYS_mprotect, libc::SYS_pread64];
            filter(&more, [sync_core()?, scan])
        }
        ProcessPurpose::RunGuests => {
            let data_only = [data_only(libc::SYS_mmap)?, data_only(libc::SYS_mprotect)?];
            filter(&[], data_only.into_iter().chain([scan]))
        }
    }
}

/// Builds the filter for a process that loads native code. Both filters apply later, so this one
/// allows all that the filter for [`ProcessPurpose::RunGuests`] does.
pub fn filter_to_load() -> Result<BpfProgram, BackendError> {
    filter(TO_LOAD, [sync_core()?])
}

/// Builds a filter that allows [`ALLOWED`], the calls in `more`, and those that follow a rule.
fn filter(
    more: &[i64],
    ruled: impl IntoIterator<Item = CallRules>,
) -> Result<BpfProgram, BackendError> {
    let plain = ALLOWED.iter().chain(more).map(|call| (*call, Vec::new()));
    let calls: BTreeMap<_, _> = plain.chain(ruled).chain([abort()?]).collect();
    let denied = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    SeccompFilter::new(calls, denied, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?
        .try_into()
}

fn sync_core() -> Result<CallRules, BackendError> {
    let [sync, register, global] = SYNC_CORE.map(|command| argument(0, SeccompCmpOp::Eq, command));
    Ok((libc::SYS_membarrier, rules([[sync?], [register?], [global?]])?))
}

/// Allows `abort`, which sends this process a signal. Without it, a process that aborts would end
/// by another signal, and the host's message would name that one.
fn abort() -> Result<CallRules, BackendError> {
    let myself = argument(0, SeccompCmpOp::Eq, getpid().as_raw_nonzero().get() as u64)?;
    let signal = argument(2, SeccompCmpOp::Eq, libc::SIGABRT as u64)?;
    Ok((libc::SYS_tgkill, rules([[myself, signal]])?))
}

fn argument(
    index: u8,
    operator: SeccompCmpOp,
    value: u64,
) -> Result<SeccompCondition, BackendError> {
    SeccompCondition::new(index, SeccompCmpArgLen::Dword, operator, value)
}

/// Returns a rule for each list of conditions. One rule is enough, with all of its conditions.
fn rules<const CONDITIONS: usize>(
    lists: impl IntoIterator<Item = [SeccompCondition; CONDITIONS]>,
) -> Result<Vec<SeccompRule>, BackendError> {
    lists.into_iter().map(|list| SeccompRule::new(list.into())).collect()
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Output};

    use super::*;
    use crate::worker::{Bounds, deny_access};

    /// Variable with the purpose of a process that a test has started.
    const PURPOSE: &str = "CALLS_OF";

    const BOUNDS: Bounds = Bounds { cpu_seconds: 20, memory_bytes: 1 << 30 };

    /// Runs the test `name` of this program alone, in a process with this purpose.
    fn run_alone(name: &str, purpose: &str) -> Output {
        let name = format!("{}::{name}", module_path!().split_once("::").unwrap().1);
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", &name, "--nocapture", "--test-threads=1"]);
        command.env(PURPOSE, purpose).output().unwrap()
    }

    /// Makes a system call. The error has its number.
    fn call(number: i64, arguments: [usize; 6]) -> Result<usize, i32> {
        let [a, b, c, d, e, f] = arguments;
        // SAFETY: the calls of this test change only memory that they have mapped.
        match unsafe { libc::syscall(number, a, b, c, d, e, f) } {
            -1 => Err(io::Error::last_os_error().raw_os_error().unwrap()),
            result => Ok(result.cast_unsigned() as usize),
        }
    }

    /// Makes the calls by which wasmtime makes other CPUs forget old code on aarch64.
    fn flush_pipelines() -> Result<usize, i32> {
        let membarrier = |command| call(libc::SYS_membarrier, [command, 0, 0, 0, 0, 0]);
        match membarrier(32) {
            Err(libc::EPERM) => membarrier(64).and_then(|_| membarrier(32)),
            Err(libc::EINVAL) => membarrier(1),
            flushed => flushed,
        }
    }

    fn map(protection: i32) -> Result<usize, i32> {
        let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as usize;
        call(libc::SYS_mmap, [0, 1 << 16, protection as usize, flags, usize::MAX, 0])
    }

    /// Makes the calls of each library, with arguments that change nothing. Returns the names of
    /// those that the filter refuses.
    fn refused_calls() -> Vec<&'static str> {
        let data = libc::PROT_READ | libc::PROT_WRITE;
        let memory = map(data).unwrap_or(0);
        let process = getpid().as_raw_nonzero().get() as usize;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        let time = (&raw mut time).addr();
        let calls = [
            ("read", call(libc::SYS_read, [0, 0, 0, 0, 0, 0])),
            ("write", call(libc::SYS_write, [1, 0, 0, 0, 0, 0])),
            ("brk", call(libc::SYS_brk, [0; 6])),
            ("mmap", map(data)),
            ("mprotect", call(libc::SYS_mprotect, [memory, 1 << 16, data as usize, 0, 0, 0])),
            ("madvise", {
                call(libc::SYS_madvise, [memory, 1 << 16, libc::MADV_DONTNEED as usize, 0, 0, 0])
            }),
            ("mremap", call(libc::SYS_mremap, [memory, 1 << 16, 1 << 16, 0, 0, 0])),
            ("munmap", call(libc::SYS_munmap, [memory, 1 << 16, 0, 0, 0, 0])),
            ("futex", call(libc::SYS_futex, [time, libc::FUTEX_WAKE as usize, 0, 0, 0, 0])),
            ("sched_yield", call(libc::SYS_sched_yield, [0; 6])),
            ("restart_syscall", call(libc::SYS_restart_syscall, [0; 6])),
            ("getrandom", call(libc::SYS_getrandom, [time, 8, 0, 0, 0, 0])),
            ("clock_gettime", {
                call(libc::SYS_clock_gettime, [libc::CLOCK_MONOTONIC as usize, time, 0, 0, 0, 0])
            }),
            ("sigaltstack", call(libc::SYS_sigaltstack, [0; 6])),
            ("rt_sigaction", {
                call(libc::SYS_rt_sigaction, [libc::SIGSEGV as usize, 0, 0, 8, 0, 0])
            }),
            ("rt_sigprocmask", call(libc::SYS_rt_sigprocmask, [0, 0, 0, 8, 0, 0])),
            ("getpid", call(libc::SYS_getpid, [0; 6])),
            ("gettid", call(libc::SYS_gettid, [0; 6])),
            // No thread has this number.
            ("tgkill", {
                let thread = i32::MAX as usize;
                call(libc::SYS_tgkill, [process, thread, libc::SIGABRT as usize, 0, 0, 0])
            }),
        ];
        let refused = calls.into_iter().filter(|(_, result)| *result == Err(libc::EPERM));
        refused.map(|(name, _)| name).collect()
    }

    /// Runs in processes that `each_library_can_make_its_calls` starts.
    #[test]
    fn calls_of_a_confined_process() {
        let purpose = match std::env::var(PURPOSE).as_deref() {
            Ok("compile") => ProcessPurpose::Compile,
            Ok("verify") => ProcessPurpose::Verify,
            Ok("run") => ProcessPurpose::RunGuests,
            _ => return,
        };
        let process = deny_access(BOUNDS, purpose).unwrap();
        if purpose == ProcessPurpose::RunGuests {
            process.allow_loading().unwrap();
            assert_eq!(flush_pipelines(), Ok(0), "while it loads code");
            assert!(map(libc::PROT_READ | libc::PROT_EXEC).is_ok(), "while it loads code");
            assert_eq!(refused_calls(), [""; 0], "while it loads code");
        }
        assert!(process.confine().unwrap().seccomp);
        assert_eq!(refused_calls(), [""; 0]);
        if purpose == ProcessPurpose::Verify {
            assert_eq!(flush_pipelines(), Ok(0));
        }
        println!("every call was possible");
    }

    #[test]
    fn each_library_can_make_its_calls() {
        for purpose in ["compile", "verify", "run"] {
            let ran = run_alone("calls_of_a_confined_process", purpose);
            let stdout = String::from_utf8_lossy(&ran.stdout);
            assert!(stdout.contains("every call was possible"), "{purpose}: {ran:?}");
        }
    }

    /// Runs in the process that `a_confined_process_can_abort` starts.
    #[test]
    fn abort_of_a_confined_process() {
        if std::env::var_os(PURPOSE).is_some() {
            deny_access(BOUNDS, ProcessPurpose::Compile).unwrap().confine().unwrap();
            std::process::abort();
        }
    }

    #[test]
    fn a_confined_process_can_abort() {
        let ran = run_alone("abort_of_a_confined_process", "abort");
        assert_eq!(ran.status.signal(), Some(libc::SIGABRT), "{ran:?}");
    }
}
