//! Stacks for guests: as large as the meter assumes. On any other stack, deep calls of a guest
//! would overflow it before the meter stops them.

use std::cell::Cell;
use std::io;
use std::thread::Builder;

use super::engine::NATIVE_STACK_BYTES;
use super::priority;

/// Stack that a thread needs to run guests: for the guest's frames, and for the host's frames below
/// and above them. It is address space: a page uses memory only once it is touched.
pub const GUEST_STACK_BYTES: usize = NATIVE_STACK_BYTES + (4 << 20);

thread_local! {
    static CAN_RUN_GUESTS: Cell<bool> = const { Cell::new(false) };
}

/// Makes the calling thread one of a pool that runs guests. From now on, [`Sandbox::run`] uses the
/// thread itself, and the thread has a lower priority than threads that handle requests. Its stack
/// must have [`GUEST_STACK_BYTES`]: on a smaller one, a guest with deep calls ends the process.
///
/// [`Sandbox::run`]: crate::Sandbox::run
pub fn enter_guest_pool() {
    if !CAN_RUN_GUESTS.replace(true) {
        priority::lower_pool_thread();
    }
}

/// Runs `work` on a thread that can run guests, and returns its result. Uses the calling thread if
/// it is such a thread, and a new one otherwise.
///
/// # Errors
///
/// The system cannot start a thread: it needs 260 MiB of address space for the stack.
pub fn with_guest_stack<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    if CAN_RUN_GUESTS.get() {
        return Ok(work());
    }
    std::thread::scope(|scope| {
        let thread = Builder::new().stack_size(GUEST_STACK_BYTES).spawn_scoped(scope, || {
            CAN_RUN_GUESTS.set(true);
            work()
        })?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_has_a_guest_stack_on_any_thread() {
        fn deep(levels: usize) -> usize {
            let frame = std::hint::black_box([levels as u8; 1 << 20]);
            if levels == 0 { 0 } else { deep(levels - 1) + usize::from(frame[0] == levels as u8) }
        }
        // Each frame of an unoptimised build holds the mebibyte more than once.
        assert_eq!(with_guest_stack(|| deep(50)).unwrap(), 50);
        let inside = with_guest_stack(|| with_guest_stack(|| deep(50)).unwrap()).unwrap();
        assert_eq!(inside, 50);
    }
}
