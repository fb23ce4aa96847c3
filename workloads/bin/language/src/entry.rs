//! The functions that the host calls.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::OnceLock;

use crate::failure::Failure;
use crate::session::Session;

const ASSETS: &str = "/assets";

static SESSION: OnceLock<Result<Session, Failure>> = OnceLock::new();

unsafe extern "C" {
    /// Runs the constructors of all crates. The linker makes this function.
    fn __wasm_call_ctors();
}

/// Prepares the model.
#[unsafe(no_mangle)]
pub extern "C" fn _initialize() {
    // SAFETY: the host calls this function once, before all else.
    unsafe { __wasm_call_ctors() };
    // A panic is a model or a slice that a library did not expect. The hook runs before the abort.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{}", Failure::Model(format!("the model or the slice is damaged: {panic}")));
        std::process::exit(1);
    }));
    SESSION.get_or_init(prepare);
}

fn prepare() -> Result<Session, Failure> {
    let arguments = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    Session::prepare(&arguments.collect::<Vec<_>>(), Path::new(ASSETS))
}

/// Answers the question in the slice.
#[unsafe(no_mangle)]
pub extern "C" fn run() -> i32 {
    match SESSION.get_or_init(prepare).as_ref().map_err(Failure::clone).and_then(answer) {
        Ok(()) => 0,
        Err(failure) => {
            eprintln!("{failure}");
            failure.exit_code()
        }
    }
}

fn answer(session: &Session) -> Result<(), Failure> {
    let io = |error| Failure::Slice(format!("the slice or the output fails: {error}"));
    let mut slice = vec![];
    std::io::stdin().read_to_end(&mut slice).map_err(io)?;
    let mut stdout = std::io::stdout().lock();
    // Each piece goes out at once, so that a host can show it.
    session.answer(slice, |piece| stdout.write_all(piece).and_then(|()| stdout.flush()).map_err(io))
}
