//! The node's own code for proofs and for guests, for an engine of JavaScript. The engine runs the
//! metered module, whose imports are functions of this module. `../check.js` connects the two.
//!
//! JavaScript puts files into this module's memory (`receive`), and takes responses as JSON or
//! bytes out of it (`response`, `response_len`). The steps:
//!
//! 1. `read_proof` reads the proof, and says what it claims.
//! 2. `place` says what each file is in the proof: its output, its slice, or no part of it.
//! 3. `prepare` compares the job with the proof, and makes the metered module.
//! 4. `start` begins the run. The engine then calls the guest, and the guest calls the functions of
//!    `imports.rs`.
//! 5. `returned`, `trapped` or `interrupted` ends the run, and compares its result with the claim.

// Memory of the guest, which is another instance.
mod lent_memory;
// The metered module with the limits of its job.
mod limited;
// Files of a check, and their roles in the job.
mod files;
// The check: the run, and the verdict.
mod session;
// Host functions for the guest.
mod imports;
// The reader of packs.
mod pack;
// Names of files, and the wording of claims and verdicts.
mod layout;
// Jobs and sessions as HTML.
mod view;

use std::cell::RefCell;

use serde_json::Value;

use self::session::Session;

thread_local! {
    static SESSION: RefCell<Session> = RefCell::default();
    static RESPONSE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Runs `step`, and responds with its result as JSON.
fn respond_with(step: impl FnOnce(&mut Session) -> Value) {
    respond(&SESSION.with_borrow_mut(step));
}

fn respond(response: &impl serde::Serialize) {
    RESPONSE.set(serde_json::to_vec(response).expect("all keys and paths are strings"));
}

/// Reserves memory for a file of `len` bytes, which the caller then writes. `kind` is a
/// [`files::FileKind`].
#[unsafe(no_mangle)]
extern "C" fn receive(kind: u32, len: usize) -> *mut u8 {
    SESSION.with_borrow_mut(|session| session.receive(kind, len))
}

#[unsafe(no_mangle)]
extern "C" fn response() -> *const u8 {
    RESPONSE.with_borrow(|response| response.as_ptr())
}

#[unsafe(no_mangle)]
extern "C" fn response_len() -> usize {
    RESPONSE.with_borrow(Vec::len)
}

/// Hashes the file that was sent as the slice. JavaScript has no BLAKE3.
#[unsafe(no_mangle)]
extern "C" fn digest() {
    respond_with(Session::digest);
}

#[unsafe(no_mangle)]
extern "C" fn read_proof() {
    respond_with(Session::read_proof);
}

#[unsafe(no_mangle)]
extern "C" fn place() {
    respond_with(Session::place);
}

#[unsafe(no_mangle)]
extern "C" fn prepare() {
    respond_with(Session::prepare);
}

/// Responds with the metered module.
#[unsafe(no_mangle)]
extern "C" fn metered() {
    RESPONSE.set(SESSION.with_borrow_mut(Session::take_metered));
}

/// Begins the run. Returns the state of the meter for the guest's first function; or 0 if the run
/// ended before it began, which no guest begins with.
#[unsafe(no_mangle)]
extern "C" fn start() -> i64 {
    SESSION.with_borrow_mut(Session::start)
}

/// Ends a run whose last function returned `code`, with the meter at `state`. `exception` is the
/// guest's pending exception.
#[unsafe(no_mangle)]
extern "C" fn returned(code: i32, state: i64, exception: i64) {
    respond_with(|session| session.returned(code, state, exception));
}

/// Ends a run whose guest trapped. The caller has sent the outcomes that the engine's message can
/// stand for. `atomic` is the guest's global that tells more about a trap.
#[unsafe(no_mangle)]
extern "C" fn trapped(atomic: i64) {
    respond_with(|session| session.trapped(atomic));
}

/// Ends a run that a host function has interrupted.
#[unsafe(no_mangle)]
extern "C" fn interrupted() {
    respond_with(Session::interrupted);
}

/// Responds with the output of the run.
#[unsafe(no_mangle)]
extern "C" fn output() {
    RESPONSE.set(SESSION.with_borrow_mut(Session::take_output));
}
