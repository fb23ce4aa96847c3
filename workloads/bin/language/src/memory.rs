//! The allocator of the guest: says which option helps when memory is short. Libraries allocate in
//! a hundred places, and most of them abort without a word.

use std::alloc::{GlobalAlloc, Layout, System};
use std::io::Write;

pub const MEMORY_IS_SHORT: &str =
    "the memory is too small for this model and slice; give the run more, such as --memory 4GiB";

struct Explaining;

#[global_allocator]
static ALLOCATOR: Explaining = Explaining;

fn explained(pointer: *mut u8) -> *mut u8 {
    if pointer.is_null() {
        // Neither the write nor the exit allocates.
        let _ = std::io::stderr().write_all(MEMORY_IS_SHORT.as_bytes());
        let _ = std::io::stderr().write_all(b"\n");
        std::process::exit(1);
    }
    pointer
}

// SAFETY: each call goes to the system's allocator unchanged.
unsafe impl GlobalAlloc for Explaining {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        explained(unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        explained(unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        explained(unsafe { System.realloc(pointer, layout, size) })
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}
