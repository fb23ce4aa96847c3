//! The functions that the host calls.

use hf_model::reactor::{Reactor, emit};

use crate::memory;
use crate::session::Session;

static REACTOR: Reactor<Session> = Reactor::new(Session::prepare);

#[unsafe(no_mangle)]
pub extern "C" fn _initialize() {
    // SAFETY: the host calls this function once, before any other.
    unsafe { REACTOR.initialize() };
    memory::finish_preparation();
}

#[unsafe(no_mangle)]
pub extern "C" fn run() -> i32 {
    memory::reserve();
    REACTOR.run(|session, slice| emit(&session.run(&slice)?))
}
