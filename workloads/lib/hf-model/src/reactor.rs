//! The life cycle of a model workload. The host calls `_initialize`, which prepares a session, and
//! takes a snapshot. It then calls `run` on a copy of the snapshot for each slice.

use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;

use runtime::{Failure, process};

pub const OUT_OF_MEMORY: &str =
    "the memory is too small for this model and slice; give the run more, such as --memory 4GiB";

/// Prepares a session from the arguments and the folder of the assets.
type Prepare<S> = fn(&[String], &Path) -> Result<S, Failure>;

pub struct Reactor<S> {
    prepare: Prepare<S>,
    session: OnceLock<Result<S, Failure>>,
}

impl<S> Reactor<S> {
    pub const fn new(prepare: Prepare<S>) -> Self {
        Self { prepare, session: OnceLock::new() }
    }

    /// Prepares the session. [`Self::run`] reports a failure.
    ///
    /// # Safety
    ///
    /// This must be the first call in the module, and the only call of this method.
    pub unsafe fn initialize(&self) {
        unsafe extern "C" {
            /// Runs the constructors of all crates. The linker generates this function.
            fn __wasm_call_ctors();
        }
        // SAFETY: guaranteed by the caller.
        unsafe { __wasm_call_ctors() };
        process::exit_on_panic("the model or the slice is corrupt");
        let _ = self.session();
    }

    /// Passes the slice to `infer`, and returns the exit code.
    pub fn run(&self, infer: impl FnOnce(&S, Vec<u8>) -> Result<(), Failure>) -> i32 {
        let result = self.session().and_then(|session| infer(session, process::read_slice()?));
        process::report(result).into()
    }

    fn session(&self) -> Result<&S, Failure> {
        let prepare = || (self.prepare)(&process::arguments(), Path::new("/assets"));
        self.session.get_or_init(prepare).as_ref().map_err(Failure::clone)
    }
}

/// Writes a chunk of the output and flushes it, so that the host can stream it.
pub fn emit(chunk: &[u8]) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    let written = stdout.write_all(chunk).and_then(|()| stdout.flush());
    written.map_err(|error| Failure::Input(format!("cannot write the output: {error}")))
}
