//! `sync_file_range` of this program, which syncs the whole file.
//!
//! sled syncs its log by this C function only (`pagecache/iobuf.rs`). Then it counts the records
//! that it has moved as durable, and overwrites their former places (`pagecache/segment.rs`). The
//! system's function promises nothing of that kind: it flushes neither the file's length nor the
//! disk's cache (`sync_file_range(2)`, "Warning"). After a loss of power, records would be missing
//! that were durable long before: with the system's function after 17 of 60 losses, with this one
//! after none of 100 (`POWER_LOSSES=100 cargo test --test crash power`).
//!
//! The linker prefers a function of the program to one of the C library. So sled calls this one.

use std::ffi::{c_int, c_uint};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};

use parking_lot::Mutex;

use crate::node_files::FileId;

/// Files whose syncs fail: one for each thread in [`with_failing_syncs`].
static FAILING: Mutex<Vec<FileId>> = Mutex::new(Vec::new());

pub fn id_of_open(file: impl AsFd) -> io::Result<FileId> {
    let status = rustix::fs::fstat(file)?;
    Ok((status.st_dev, status.st_ino))
}

/// Returns when all written bytes of the file are on disk, with its length. Returns -1 and sets
/// `errno` after a failure. The range and the flags have no meaning.
// SAFETY: name and types are those of the C library's function, and callers get all that it
// promises.
#[unsafe(no_mangle)]
extern "C" fn sync_file_range(file: c_int, _offset: i64, _bytes: i64, _flags: c_uint) -> c_int {
    let file = if must_fail(file) { -1 } else { file };
    // SAFETY: the call has no pointers, and refuses a handle that is not open.
    unsafe { libc::fdatasync(file) }
}

fn must_fail(file: c_int) -> bool {
    // SAFETY: the handle is not negative, and the caller keeps it open during its sync.
    let id = || id_of_open(unsafe { BorrowedFd::borrow_raw(file) }).ok();
    file >= 0 && FAILING.lock().iter().any(|failing| id() == Some(*failing))
}

/// Lets each sync of `file` by sled fail while `work` runs.
pub fn with_failing_syncs(file: FileId, work: impl FnOnce()) {
    FAILING.lock().push(file);
    work();
    FAILING.lock().retain(|failing| *failing != file);
}

/// Syncs a file by the function that sled calls. Fails in a program whose sled would call the
/// system's function, which refuses these flags: a shared library can be such a program.
pub fn sync_as_sled(file: &File) -> io::Result<()> {
    // SAFETY: the call has no pointers, and the file is open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, c_uint::MAX) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Returns the error if a write to the file has failed since the last call. Linux reports such an
/// error once to each open file (`fsync(2)`, "EIO"). So no error is missed that one of several
/// concurrent syncs of another open file has received. The call does not flush the disk's cache.
pub fn check_writes(file: &File) -> io::Result<()> {
    // The call waits for this range only, and checks the whole file.
    let (offset, bytes, flags) = (0_i64, 1_i64, libc::SYNC_FILE_RANGE_WAIT_BEFORE);
    let handle = file.as_raw_fd();
    // SAFETY: the call has no pointers, and the file is open.
    if unsafe { libc::syscall(libc::SYS_sync_file_range, handle, offset, bytes, flags) } == 0 {
        return Ok(());
    }
    match io::Error::last_os_error() {
        // Some sandboxes lack the call.
        error if error.raw_os_error() == Some(libc::ENOSYS) => file.sync_data(),
        error => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sled_calls_the_function_of_this_program() {
        let file = tempfile::tempfile().unwrap();
        sync_as_sled(&file).unwrap();
        check_writes(&file).unwrap();
        // Neither can be synced.
        let device = File::open("/dev/null").unwrap();
        sync_as_sled(&device).unwrap_err();
        check_writes(&device).unwrap_err();
    }
}
