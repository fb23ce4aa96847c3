//! Open files, threads and cores of this process. The system's limits are checked before anything
//! else starts, so that a process with too few reports that clearly and does not fail later.

use std::cell::UnsafeCell;
use std::io;
use std::mem::{ManuallyDrop, MaybeUninit};
use std::ptr::null_mut;
use std::thread::Builder;

pub use compute_primitives::cores::cores;
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;

/// Files for the stores, compilers, guests and the courier, and for the process itself.
const FILES_RESERVED: u64 = 96;

/// Minimum of open files. With fewer, none are left for connections.
pub(crate) const FILES_MIN: u64 = 160;

/// Files for slices and outputs that are in use at once. Each of them also uses memory for bodies,
/// which limits them to about this number. With fewer files in total, half of what remains is
/// reserved, so each connection may have one.
const FILES_OF_BODIES_MAX: u64 = 4_096;

/// One in this many files is reserved for the memory images of modules in memory.
const FILES_PER_PROGRAM: u64 = 8;

/// For so many files of the limit, one worker may run and one may be idle. Each has two files.
const FILES_PER_WORKER: u64 = 64;
/// Most workers that run, and most that are idle, on a system with enough files and memory.
const WORKERS_MAX: u64 = 1_024;

/// Threads for blocking work: stores, hashing and the disk. Other threads are counted one by one.
pub const THREADS_RESERVED: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error(
        "this process may open {found} files, but the node needs {FILES_MIN}; raise the limit \
        (`ulimit -Hn`)"
    )]
    Files { found: u64 },
    #[error(
        "cannot start enough threads: the system allowed {found} of {needed} ({cause}); raise the \
        user's limit of processes (`ulimit -u`), or that of the service (`TasksMax`)"
    )]
    Threads { found: usize, needed: usize, cause: io::Error },
}

/// Raises the limit of open files as far as the system allows, and returns it.
pub fn raise_limit_of_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // If it cannot be raised, the current limit applies.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    files_max()
}

/// Returns how many files this process may have open.
pub fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Returns how many modules may stay in memory; each may use one file.
pub const fn programs_max(files_max: u64) -> u64 {
    files_max / FILES_PER_PROGRAM
}

/// Returns how many workers may run, and how many more may be idle.
pub fn workers_max(files_max: u64) -> u64 {
    (files_max / FILES_PER_WORKER).min(WORKERS_MAX)
}

/// Returns how many connections leave enough files for the stores, the modules and the workers.
pub fn connections_max(files_max: u64) -> Result<u64, ProcessError> {
    if files_max < FILES_MIN {
        return Err(ProcessError::Files { found: files_max });
    }
    let available =
        files_max - FILES_RESERVED - programs_max(files_max) - 4 * workers_max(files_max);
    Ok(available - (available / 2).min(FILES_OF_BODIES_MAX))
}

/// Starts this many threads at once, and ends them. Libraries panic or hang if they cannot start
/// their threads.
pub fn check_threads(needed: usize) -> Result<(), ProcessError> {
    if needed == 0 {
        return Ok(());
    }
    let mut threads = WaitingThreads::new(needed).map_err(|cause| ProcessError::Threads {
        found: 0,
        needed,
        cause,
    })?;
    check_threads_with(needed, || threads.start())
}

fn check_threads_with(
    needed: usize,
    mut start: impl FnMut() -> io::Result<()>,
) -> Result<(), ProcessError> {
    for found in 0..needed {
        start().map_err(|cause| ProcessError::Threads { found, needed, cause })?;
    }
    Ok(())
}

/// Threads that wait until this is dropped. They have neither a runtime of Rust nor memory of the
/// allocator, which take longer than the thread itself: each short command starts several.
struct WaitingThreads {
    /// The threads wait for it, so it does not move.
    end: Box<UnsafeCell<libc::sem_t>>,
    threads: Vec<libc::pthread_t>,
    /// The stacks of all threads. To map them one by one takes a fifth of the whole time.
    stacks: *mut libc::c_void,
    stacks_bytes: usize,
}

/// Stack of such a thread: as much as tokio gives to its threads, so that there is address space
/// for those.
const WAITING_STACK_BYTES: usize = 2 << 20;

impl WaitingThreads {
    /// Prepares for `count` threads.
    fn new(count: usize) -> io::Result<Self> {
        let stacks_bytes = count.saturating_mul(WAITING_STACK_BYTES);
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: the system chooses new pages.
        let stacks = unsafe { mmap_anonymous(null_mut(), stacks_bytes, access, flags)? };
        // SAFETY: a semaphore of zeros is only memory, until the next call makes it one.
        let end = Box::new(UnsafeCell::new(unsafe { std::mem::zeroed() }));
        // SAFETY: the pointer is valid. The call only fails for a value above the maximum.
        unsafe { libc::sem_init(end.get(), 0, 0) };
        Ok(Self { end, threads: Vec::new(), stacks, stacks_bytes })
    }

    /// Starts one of the threads.
    fn start(&mut self) -> io::Result<()> {
        extern "C" fn wait(end: *mut libc::c_void) -> *mut libc::c_void {
            // SAFETY: `WaitingThreads` keeps the semaphore until this thread has ended. The call
            // only fails when a signal interrupts it.
            while unsafe { libc::sem_wait(end.cast()) } != 0 {}
            std::ptr::null_mut()
        }
        let mut attributes = MaybeUninit::uninit();
        let mut thread = MaybeUninit::uninit();
        let stack = self.stacks.wrapping_byte_add(self.threads.len() * WAITING_STACK_BYTES);
        // SAFETY: the first call makes the attributes that the others use, and the third one writes
        // `thread` if it succeeds. No other thread has this stack.
        let (code, thread) = unsafe {
            libc::pthread_attr_init(attributes.as_mut_ptr());
            libc::pthread_attr_setstack(attributes.as_mut_ptr(), stack, WAITING_STACK_BYTES);
            let end = self.end.get().cast();
            let code = libc::pthread_create(thread.as_mut_ptr(), attributes.as_ptr(), wait, end);
            libc::pthread_attr_destroy(attributes.as_mut_ptr());
            (code, thread)
        };
        if code != 0 {
            return Err(io::Error::from_raw_os_error(code));
        }
        // SAFETY: the call has succeeded.
        self.threads.push(unsafe { thread.assume_init() });
        Ok(())
    }
}

impl Drop for WaitingThreads {
    fn drop(&mut self) {
        // SAFETY: the semaphore and the stacks are valid until all threads have ended, and each
        // thread is joined once.
        unsafe {
            for _ in &self.threads {
                libc::sem_post(self.end.get());
            }
            for thread in &self.threads {
                libc::pthread_join(*thread, std::ptr::null_mut());
            }
            libc::sem_destroy(self.end.get());
            let _ = munmap(self.stacks, self.stacks_bytes);
        }
    }
}

/// Ends a runtime, and does not wait for its work: a thread of its own does that. tokio's
/// `shutdown_background` detaches threads while they end. glibc may then read the stack of one that
/// it has just unmapped, and the process dies when all its work is done.
pub fn end_runtime(runtime: Runtime) {
    // Without a thread for it, the runtime stays: to drop it here would wait.
    let runtime = ManuallyDrop::new(runtime);
    let ender = Builder::new().name("ender".to_owned());
    drop(ender.spawn(move || drop(ManuallyDrop::into_inner(runtime))));
}

/// Returns the length to which this process may write a file (`ulimit -f`).
pub fn file_bytes_max() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Fsize).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn connections_leave_files_for_everything_else() {
        for files in [FILES_MIN, 256, 1_024, 4_096, 20_000, 1 << 20, u64::MAX] {
            let connections = connections_max(files).unwrap();
            let reserved = programs_max(files) + 4 * workers_max(files);
            let held = connections + connections.min(FILES_OF_BODIES_MAX);
            assert!(connections > 0 && held + reserved <= files - FILES_RESERVED, "{files}");
        }
        assert!(
            connections_max(20_000).unwrap() >= 12_000,
            "with enough files, the config sets the limit"
        );
        let error = connections_max(FILES_MIN - 1).unwrap_err().to_string();
        assert!(error.contains("159 files") && error.contains("ulimit -Hn"), "{error}");
    }

    #[test]
    fn an_error_names_the_number_of_missing_threads() {
        check_threads(8).unwrap();
        for available in 0..8 {
            let mut left = available;
            let checked = check_threads_with(8, || {
                left -= 1;
                if left < 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            let error = checked.unwrap_err().to_string();
            assert!(
                error.contains(&format!("{available} of 8")) && error.contains("ulimit -u"),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn a_runtime_ends_when_its_work_does() {
        let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
        let ((end, ended), (done, is_done)) = (mpsc::channel::<()>(), mpsc::channel::<()>());
        let (begun, has_begun) = mpsc::channel();
        runtime.spawn_blocking(move || {
            begun.send(()).unwrap();
            let _ = ended.recv();
            drop(done);
        });
        has_begun.recv().unwrap();
        // A runtime that was dropped here would panic, or wait for the work.
        end_runtime(runtime);
        assert_eq!(is_done.try_recv(), Err(mpsc::TryRecvError::Empty));
        drop(end);
        assert_eq!(is_done.recv(), Err(mpsc::RecvError));
    }
}
