//! The adapter's own memory. Its size is fixed, because the guest's memory lies behind it.

use core::alloc::{GlobalAlloc, Layout};
use core::cell::Cell;
use core::ptr;

use crate::log::trap;

unsafe extern "C" {
    static __heap_base: u8;
    static __heap_end: u8;
}

/// Size and alignment of the smallest block. No type of the adapter needs more alignment.
const BLOCK_BYTES_MIN: usize = 16;

/// A value in a `static`.
pub struct Global<T>(pub T);

// SAFETY: a guest has one thread.
unsafe impl<T> Sync for Global<T> {}

/// Returns the address at which the adapter's memory ends.
fn end() -> usize {
    (&raw const __heap_end).addr()
}

/// Allocator with one free list for each power of two. A free block begins with the next one's
/// address.
struct SizeClasses {
    free: [Cell<*mut u8>; usize::BITS as usize],
    used_bytes: Cell<usize>,
}

#[global_allocator]
static HEAP: Global<SizeClasses> =
    Global(SizeClasses { free: [const { Cell::new(ptr::null_mut()) }; _], used_bytes: Cell::new(0) });

fn class_of(layout: Layout) -> usize {
    layout.size().max(BLOCK_BYTES_MIN).next_power_of_two().ilog2() as usize
}

// SAFETY: blocks are disjoint, and wasm-ld aligns `__heap_base` to 16 bytes.
unsafe impl GlobalAlloc for Global<SizeClasses> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (heap, class) = (&self.0, class_of(layout));
        let block = heap.free[class].get();
        if !block.is_null() {
            heap.free[class].set(unsafe { block.cast::<*mut u8>().read() });
            return block;
        }
        let start = (&raw const __heap_base).addr() + heap.used_bytes.get();
        if 1 << class > end() - start {
            trap("its 1 MiB is full; use fewer or shorter arguments, header fields and resources");
        }
        heap.used_bytes.update(|bytes| bytes + (1 << class));
        ptr::with_exposed_provenance_mut(start)
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let next = self.0.free[class_of(layout)].replace(block);
        unsafe { block.cast::<*mut u8>().write(next) };
    }
}
