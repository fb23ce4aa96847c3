//! Memory layout for fast snapshots.
//!
//! During preparation, freed blocks are zeroed, because the host's snapshot omits zero pages.
//!
//! Inference then allocates above the snapshot, where the host has huge pages and needs no
//! copy-on-write.

use std::alloc::{GlobalAlloc, Layout, System};
use std::arch::wasm32::memory_size;
use std::hint::black_box;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use hf_model::reactor::OUT_OF_MEMORY;
use runtime::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator::new(OUT_OF_MEMORY)
    .with_reclaim(free_holes)
    .with_zeroing(|bytes| bytes >= ZEROED_BYTES_MIN && !IS_PREPARED.load(Ordering::Relaxed));

/// Smaller blocks do not fill a page.
const ZEROED_BYTES_MIN: usize = 1 << 16;

/// A free block inside the snapshot, which is allocated so that inference does not use it.
const HOLE: Layout = Layout::new::<[u8; 1 << 17]>();

/// Memory that is reserved for inference. A huge page must be fully mapped before its first write.
const ARENA: Layout = Layout::new::<[u8; 32 << 20]>();

static IS_PREPARED: AtomicBool = AtomicBool::new(false);

/// Addresses of the holes.
static HOLES: Mutex<Vec<usize>> = Mutex::new(vec![]);

/// Stops zeroing freed blocks, and fills the holes that the preparation has left.
pub fn finish_preparation() {
    IS_PREPARED.store(true, Ordering::Relaxed);
    let (pages, mut holes) = (memory_size::<0>(), vec![]);
    // The list must not reallocate when the memory is full. A hole has two pages.
    holes.reserve_exact(pages / 2 + 1);
    while memory_size::<0>() == pages {
        // SAFETY: the layout has a non-zero size.
        match black_box(unsafe { System.alloc(HOLE) }).expose_provenance() {
            0 => break,
            hole => holes.push(hole),
        }
    }
    *HOLES.lock().expect("a panic ends the run") = holes;
}

/// Grows the memory for inference, unless that exceeds the limit.
pub fn reserve() {
    // SAFETY: the layout has a non-zero size, and nothing uses the block.
    unsafe {
        let block = black_box(System.alloc(ARENA));
        if !block.is_null() {
            System.dealloc(block, ARENA);
        }
    }
}

/// Frees the holes, and returns whether there were any.
fn free_holes() -> bool {
    let holes = std::mem::take(&mut *HOLES.lock().expect("a panic ends the run"));
    for hole in &holes {
        // SAFETY: `finish_preparation` has allocated the hole, and nothing uses it.
        unsafe { System.dealloc(std::ptr::with_exposed_provenance_mut(*hole), HOLE) }
    }
    !holes.is_empty()
}
