//! Huge pages for the memory of guests. A guest touches each page of an image or a tensor for the
//! first time, and in a virtual machine each such touch costs microseconds. A huge page costs a
//! sixth of the 512 small ones in its place.

use compute_world::limits::Limits;
use rustix::mm::{Advice, madvise};

/// Size of a huge page, which the kernel can provide on request.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Bytes at the start of a memory that keep small pages. Stack and data lie there, of which a short
/// run touches little.
const SMALL_BYTES: usize = 2 * HUGE_PAGE_BYTES;

/// Least initial memory of a guest that gets huge pages. Compilers give their programs as much. For
/// smaller guests, the system call would be a fifth of a run.
const INITIAL_BYTES_MIN: usize = 1 << 20;

/// Asks for huge pages in the memory at `start`, however far it will grow. The kernel provides one
/// only where the guest has all its bytes, so that no guest gets more than its limit.
///
/// # Safety
///
/// The address space of the longest memory must be reserved from `start` on.
pub unsafe fn request(start: *mut u8, initial_bytes: usize) {
    if initial_bytes >= INITIAL_BYTES_MIN {
        let bytes = Limits::MEMORY_BYTES_MAX as usize - SMALL_BYTES;
        // SAFETY: the caller owns the range, and the advice changes none of its bytes. An error is
        // ignored: a kernel without huge pages uses small ones.
        let _ = unsafe { madvise(start.add(SMALL_BYTES).cast(), bytes, Advice::LinuxHugepage) };
    }
}
