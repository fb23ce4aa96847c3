//! Runs an ONNX model on the slice, which has tensors, a picture or a text. docs/models.md has the
//! language of arguments.
//!
//! The host calls `_initialize`, which prepares the model, and then `run`. Only `run` reads the
//! slice, so the host can keep a prepared model for the next slice.

mod answer;
mod corrected;
mod dense;
mod estimator;
mod extractor;
mod failure;
mod hard_swish;
mod json;
mod labels;
mod lanes;
mod matrices;
mod memory;
mod model;
mod npy;
mod npz;
mod number;
mod objects;
mod operators;
mod product;
mod request;
mod rows;
mod scaled;
mod scores;
mod picture;
mod preprocessor;
mod purpose;
mod question;
mod session;
mod silu;
mod steps;
mod svm;
mod text;
mod trees;
mod vector;
mod weights;

use session::Session;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::OnceLock;

use failure::Failure;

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
    memory::prepared();
}

/// Answers the question in the slice.
#[unsafe(no_mangle)]
pub extern "C" fn run() -> i32 {
    let session = SESSION.get_or_init(prepare);
    memory::make_room();
    match session.as_ref().map_err(Failure::clone).and_then(answer) {
        Ok(()) => 0,
        Err(failure) => {
            eprintln!("{failure}");
            failure.exit_code()
        }
    }
}

fn prepare() -> Result<Session, Failure> {
    let arguments = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    Session::prepare(&arguments.collect::<Vec<_>>(), Path::new(ASSETS))
}

fn answer(session: &Session) -> Result<(), Failure> {
    let io = |error| Failure::Slice(format!("the slice or the output fails: {error}"));
    let mut input = vec![];
    std::io::stdin().read_to_end(&mut input).map_err(io)?;
    let output = session.answer(&input)?;
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(&output).and_then(|()| stdout.flush()).map_err(io)
}
