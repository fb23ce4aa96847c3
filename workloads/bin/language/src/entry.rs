//! The functions that the host calls.

use hf_model::reactor::{OUT_OF_MEMORY, Reactor, emit};
use runtime::Allocator;

use crate::session::Session;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator::new(OUT_OF_MEMORY);

static REACTOR: Reactor<Session> = Reactor::new(Session::prepare);

#[unsafe(no_mangle)]
pub extern "C" fn _initialize() {
    // SAFETY: the host calls this function once, before any other.
    unsafe { REACTOR.initialize() }
}

#[unsafe(no_mangle)]
pub extern "C" fn run() -> i32 {
    REACTOR.run(|session, slice| session.run(slice, emit))
}
