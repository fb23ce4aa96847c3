//! A global allocator that reports running out of memory. Libraries allocate in many places, and
//! most of them would abort without a remedy.

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;
use std::io::Write;

/// The system allocator, except that a failed allocation prints a message and exits with code 1.
///
/// A workload declares it as its `#[global_allocator]`.
pub struct Allocator {
    message: &'static str,
    reclaim: fn() -> bool,
    should_zero: fn(usize) -> bool,
}

impl Allocator {
    pub const fn new(message: &'static str) -> Self {
        Self { message, reclaim: || false, should_zero: |_| false }
    }

    /// Calls `reclaim` after a failed allocation, and retries if it returns that it freed memory.
    pub const fn with_reclaim(self, reclaim: fn() -> bool) -> Self {
        Self { reclaim, ..self }
    }

    /// Zeroes a block before freeing it if `should_zero` returns true for its size in bytes.
    pub const fn with_zeroing(self, should_zero: fn(usize) -> bool) -> Self {
        Self { should_zero, ..self }
    }

    #[inline(always)]
    fn retry(&self, allocate: impl Fn() -> *mut u8) -> *mut u8 {
        loop {
            let pointer = allocate();
            if !pointer.is_null() {
                return pointer;
            }
            self.reclaim_or_exit();
        }
    }

    #[cold]
    fn reclaim_or_exit(&self) {
        if !(self.reclaim)() {
            // Neither the write nor the exit allocates.
            let _ = std::io::stderr().write_all(self.message.as_bytes());
            let _ = std::io::stderr().write_all(b"\n");
            std::process::exit(1);
        }
    }
}

// SAFETY: each call goes to the system allocator unchanged. Nothing reads a freed block.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.retry(|| unsafe { System.alloc(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.retry(|| unsafe { System.alloc_zeroed(layout) })
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.retry(|| unsafe { System.realloc(pointer, layout, size) })
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        if (self.should_zero)(layout.size()) {
            unsafe { pointer.write_bytes(0, layout.size()) };
            // The compiler would remove the write as a dead store.
            black_box(pointer);
        }
        unsafe { System.dealloc(pointer, layout) }
    }
}
