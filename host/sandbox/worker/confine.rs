//! Confinement: removes a process's privileges before it touches untrusted bytes. Confinement
//! cannot be undone.

use std::io;

use landlock::{
    ABI, Access as _, AccessFs, AccessNet, Ruleset, RulesetAttr as _, RulesetError, RulesetStatus,
    Scope,
};
use rustix::process::{
    DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit,
};
use seccompiler::BpfProgram;

use super::system_calls::{ProcessPurpose, filter_for, filter_to_load};

/// The resources that a confined process may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// CPU time of all its threads, in seconds. More ends the process by `SIGXCPU`.
    pub cpu_seconds: u64,
    /// Address space in bytes, in addition to the size of the process when it is confined.
    pub memory_bytes: u64,
}

/// The confinement that the kernel provides. The resource limits always apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confinement {
    /// A filter that allows only the system calls for computing and for using the open pipes.
    pub seccomp: bool,
    /// Landlock, a second mechanism: no files, no network, no signals to other processes.
    pub landlock: bool,
}

impl Confinement {
    /// Returns the names of the mechanisms that the kernel lacks.
    pub fn missing(self) -> Vec<&'static str> {
        let parts = [(self.seccomp, "seccomp"), (self.landlock, "Landlock")];
        parts.into_iter().filter(|(is_active, _)| !is_active).map(|(_, name)| name).collect()
    }

    pub(super) const fn to_byte(self) -> u8 {
        self.seccomp as u8 | (self.landlock as u8) << 1
    }

    pub(super) const fn from_byte(byte: u8) -> Self {
        Self { seccomp: byte & 1 != 0, landlock: byte & 2 != 0 }
    }
}

/// Closes every file from the number `first` on.
pub fn close_files_from(first: u32) {
    // SAFETY: the caller has one thread, and no code in this process still uses such a file.
    if unsafe { libc::close_range(first, libc::c_uint::MAX, 0) } == 0 {
        return;
    }
    // Fallback: the system call exists since Linux 5.9.
    let highest = getrlimit(Resource::Nofile).current.unwrap_or(FILES_MAX).min(FILES_MAX);
    for file in first.cast_signed()..i32::try_from(highest).unwrap_or(i32::MAX) {
        // SAFETY: same as above.
        unsafe { libc::close(file) };
    }
}

/// Highest file number that the fallback closes, on a kernel that cannot close a range.
const FILES_MAX: u64 = 1 << 20;

/// Confines this process, which must have one thread. The confinement lasts until the process ends.
///
/// # Errors
///
/// The system refuses a limit, or `/proc` is not mounted. A kernel without seccomp or Landlock is
/// not an error: the returned [`Confinement`] shows it.
pub fn confine(bounds: Bounds, purpose: ProcessPurpose) -> io::Result<Confinement> {
    deny_access(bounds, purpose)?.confine()
}

/// Address space of a thread: its stack, and the arena that the C library maps for it, also in a
/// program with another allocator.
const THREAD_BYTES: u64 = 130 << 20;

/// This process, after it lost access to files and the network.
pub struct ConfinedProcess {
    cpu_seconds: u64,
    address_space_bytes: u64,
    landlock: bool,
    /// The system call filter of the second half.
    filter: BpfProgram,
}

/// Executes the first half of [`confine`], for a process that starts threads before the second
/// half. Landlock applies to the calling thread and to threads that it starts later. So the process
/// must have one thread at this point.
pub fn deny_access(bounds: Bounds, purpose: ProcessPurpose) -> io::Result<ConfinedProcess> {
    let filter = filter_for(purpose).map_err(io::Error::other)?;
    // `statm` must be read before files become inaccessible.
    let address_space_bytes = address_space_bytes()?.saturating_add(bounds.memory_bytes);
    // Other processes of the same user cannot read the memory of this one. Files in `/proc/self`
    // that need this right must be open by now.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    let landlock = restrict_access().map_err(io::Error::other)?;
    Ok(ConfinedProcess { cpu_seconds: bounds.cpu_seconds, address_space_bytes, landlock, filter })
}

impl ConfinedProcess {
    /// Installs a first system call filter, for a process that still has to load native code. The
    /// filter allows only the system calls for loading.
    pub fn allow_loading(&self) -> io::Result<()> {
        let filter = filter_to_load().map_err(io::Error::other)?;
        // `confine` reports a kernel without seccomp.
        let _ = seccompiler::apply_filter_all_threads(&filter);
        Ok(())
    }

    /// Adds `bytes` to the limit on address space, for files that the process has mapped since.
    pub const fn allow_mapped(&mut self, bytes: u64) {
        self.address_space_bytes = self.address_space_bytes.saturating_add(bytes);
    }

    /// Adds the address space of `count` threads that the process has started since.
    pub const fn allow_threads(&mut self, count: usize) {
        self.allow_mapped(THREAD_BYTES.saturating_mul(count as u64));
    }

    /// Executes the second half of [`confine`], for all threads of the process: it installs the
    /// system call filter and the resource limits.
    pub fn confine(self) -> io::Result<Confinement> {
        limit_resources(self.address_space_bytes, self.cpu_seconds)?;
        // A kernel without seccomp returns EINVAL. All other possible failures are our own
        // mistakes.
        let seccomp = seccompiler::apply_filter_all_threads(&self.filter).is_ok();
        Ok(Confinement { seccomp, landlock: self.landlock })
    }
}

fn limit_resources(address_space_bytes: u64, cpu_seconds: u64) -> io::Result<()> {
    let limit = |resource, wanted: u64, grace: u64| {
        let highest = getrlimit(resource).maximum.unwrap_or(u64::MAX);
        let (current, maximum) = (wanted.min(highest), wanted.saturating_add(grace).min(highest));
        setrlimit(resource, Rlimit { current: Some(current), maximum: Some(maximum) })
    };
    limit(Resource::As, address_space_bytes, 0)?;
    // The soft limit sends SIGXCPU, which names the reason; the hard limit sends SIGKILL.
    limit(Resource::Cpu, cpu_seconds, 1)?;
    // Standard input, output and error take all three file numbers, so no file can be opened.
    limit(Resource::Nofile, 3, 0)?;
    limit(Resource::Fsize, 0, 0)?;
    limit(Resource::Core, 0, 0)?;
    limit(Resource::Nproc, 0, 0)?;
    limit(Resource::Memlock, 0, 0)?;
    Ok(())
}

/// Returns the address space of this process: the first number of `statm`, in pages (see
/// `proc(5)`).
fn address_space_bytes() -> io::Result<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm");
    let statm = statm.map_err(|error| {
        io::Error::new(error.kind(), format!("cannot read /proc/self/statm: {error}"))
    })?;
    let pages: Option<u64> = statm.split(' ').next().and_then(|pages| pages.parse().ok());
    let pages = pages.ok_or_else(|| io::Error::other("/proc/self/statm has no size"))?;
    Ok(pages.saturating_mul(rustix::param::page_size() as u64))
}

/// Returns the version of the kernel's Landlock ABI, or 0 if it has none.
pub fn landlock_abi() -> i64 {
    const CREATE_RULESET_VERSION: u32 = 1;
    let no_rules = std::ptr::null::<u8>();
    // SAFETY: with this flag, the call touches no memory.
    unsafe {
        libc::syscall(libc::SYS_landlock_create_ruleset, no_rules, 0_usize, CREATE_RULESET_VERSION)
    }
    .max(0)
}

/// Denies every access right that the kernel's Landlock supports. Returns `false` if the kernel has
/// no Landlock.
fn restrict_access() -> Result<bool, RulesetError> {
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V7))?
        .handle_access(AccessNet::from_all(ABI::V7))?
        .scope(Scope::from_all(ABI::V7))?
        .create()?
        .restrict_self()?;
    Ok(status.ruleset != RulesetStatus::NotEnforced)
}

/// Denies the calling thread, and the programs that it starts, to change files and to connect to
/// others. A kernel without Landlock denies nothing.
pub fn deny_changes() -> io::Result<()> {
    let restrict = || {
        Ruleset::default()
            .handle_access(AccessFs::from_write(ABI::V7))?
            .handle_access(AccessNet::from_all(ABI::V7))?
            .scope(Scope::from_all(ABI::V7))?
            .create()?
            .restrict_self()
    };
    restrict().map(drop).map_err(|error: RulesetError| io::Error::other(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_may_change_nothing_can_read() {
        let ran = std::thread::spawn(|| {
            deny_changes().unwrap();
            let command = "cat /proc/version && ! touch /tmp/compute-host-changed";
            std::process::Command::new("sh").args(["-c", command]).output().unwrap()
        });
        let ran = ran.join().unwrap();
        assert!(ran.status.success() && !ran.stdout.is_empty(), "{ran:?}");
    }

    #[test]
    fn landlock_alone_denies_files_and_connections() {
        // Landlock applies to the calling thread, so the test uses a thread of its own.
        let denied = std::thread::spawn(|| {
            assert!(restrict_access().unwrap(), "the kernel supports Landlock");
            let file = std::fs::File::open("/etc/passwd").map(drop);
            let made = std::fs::File::create("/tmp/compute-host-escaped").map(drop);
            let connected = std::net::TcpStream::connect("127.0.0.1:9").map(drop);
            [file, made, connected].map(|attempt| attempt.map_err(|error| error.kind()))
        });
        let denied = denied.join().unwrap().map(|it| it == Err(io::ErrorKind::PermissionDenied));
        assert_eq!(denied, [true, true, landlock_abi() >= ABI::V4 as i64]);
    }
}
