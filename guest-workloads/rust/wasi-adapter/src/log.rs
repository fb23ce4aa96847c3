//! Traps and messages.

use crate::preview1::{STDERR, proc_exit};

/// Writes one line to the run's log.
pub fn note(message: &str) {
    for part in ["the WASI adapter: ", message, "\n"] {
        // A full log drops the line.
        let _ = STDERR.write(None, part.as_bytes());
    }
}

/// Ends a run whose guest has broken a rule of the canonical ABI or of WASI.
pub fn trap(reason: &str) -> ! {
    note(reason);
    core::arch::wasm32::unreachable()
}

/// Ends the run with an exit code.
pub fn fail(code: u32, reason: &str) -> ! {
    note(reason);
    proc_exit(code)
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    trap("internal error")
}
