//! The allocator of the guest: says which option helps when memory is short. Libraries allocate in
//! a hundred places, and most of them abort without a word.
//!
//! While a model is prepared, it also clears what is freed. The host keeps the prepared memory for
//! the next questions, but no pages of zeros.
//!
//! An answer puts its tensors behind the prepared memory. There the host has huge pages, and need
//! not copy a page before the first write to it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::arch::wasm32::memory_size;
use std::hint::black_box;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

pub const MEMORY_IS_SHORT: &str =
    "the memory is too small for this model and slice; give the run more, such as --memory 4GiB";

/// Smaller blocks have no pages of their own.
const CLEARED_BYTES_MIN: usize = 1 << 16;

/// A free block of the prepared memory that answers leave alone.
const HOLE: Layout = Layout::new::<[u8; 1 << 17]>();

/// The memory that an answer takes at once. A huge page needs all its bytes before the first write.
const ANSWER: Layout = Layout::new::<[u8; 32 << 20]>();

static IS_PREPARED: AtomicBool = AtomicBool::new(false);

/// Addresses of the holes.
static HOLES: Mutex<Vec<usize>> = Mutex::new(vec![]);

/// Says that the model is ready: from now on, to clear memory would only take time. Fills the
/// holes that the preparation has left.
pub fn prepared() {
    IS_PREPARED.store(true, Ordering::Relaxed);
    let (pages, mut holes) = (memory_size::<0>(), vec![]);
    // The list must not grow later, when the memory may be full. A hole has two pages.
    holes.reserve_exact(pages / 2 + 1);
    while memory_size::<0>() == pages {
        // SAFETY: the layout has bytes.
        match black_box(unsafe { System.alloc(HOLE) }).expose_provenance() {
            0 => break,
            hole => holes.push(hole),
        }
    }
    *HOLES.lock().expect("a panic ends the run") = holes;
}

/// Grows the memory for an answer, unless that exceeds its limit.
pub fn make_room() {
    // SAFETY: the layout has bytes, and nothing uses the block.
    unsafe {
        let block = black_box(System.alloc(ANSWER));
        if !block.is_null() {
            System.dealloc(block, ANSWER);
        }
    }
}

struct Explaining;

#[global_allocator]
static ALLOCATOR: Explaining = Explaining;

/// Returns the block of `allocate`. If there is none, frees the holes and tries again.
#[inline(always)]
fn explained(allocate: impl Fn() -> *mut u8) -> *mut u8 {
    loop {
        let pointer = allocate();
        if !pointer.is_null() {
            return pointer;
        }
        free_holes_or_exit();
    }
}

#[cold]
fn free_holes_or_exit() {
    let holes = std::mem::take(&mut *HOLES.lock().expect("a panic ends the run"));
    if holes.is_empty() {
        // Neither the write nor the exit allocates.
        let _ = std::io::stderr().write_all(MEMORY_IS_SHORT.as_bytes());
        let _ = std::io::stderr().write_all(b"\n");
        std::process::exit(1);
    }
    for hole in holes {
        // SAFETY: `prepared` has allocated the hole, and nothing uses it.
        unsafe { System.dealloc(std::ptr::with_exposed_provenance_mut(hole), HOLE) }
    }
}

// SAFETY: each call goes to the system's allocator unchanged. Nobody reads a block that is freed.
unsafe impl GlobalAlloc for Explaining {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        explained(|| unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        explained(|| unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        explained(|| unsafe { System.realloc(pointer, layout, size) })
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe {
            if layout.size() >= CLEARED_BYTES_MIN && !IS_PREPARED.load(Ordering::Relaxed) {
                pointer.write_bytes(0, layout.size());
                // The compiler would leave out what nobody seems to read.
                black_box(pointer);
            }
            System.dealloc(pointer, layout)
        }
    }
}
