//! Lowering of WebAssembly 3.0 to the features that the meter takes.
//!
//! Each pass rewrites one proposal into ordinary code. The gate validates and meters the result
//! like any other module. So gas pays for trampolines, bounds checks and garbage collection, all
//! engines run the same instructions, and a wrong pass cannot break the sandbox.
//!
//! The output decides the gas of a run, so proofs depend on each of its instructions. This is
//! *lowering rule 1*, which `tests/vectors/lowering-v1.txt` pins. `docs/design/lowering.md` has the
//! rule in prose.

#![warn(missing_docs)]

// Reasons why a module cannot be lowered.
mod error;
// A function body that is being written.
mod code;
// A module in a form that passes can edit.
mod module;
// Operators that access memory at an address.
mod access;
// Relaxed SIMD as plain SIMD.
mod relaxed_simd;
// 64-bit memories and tables as 32-bit ones.
mod memory64;
// Shared memory on one thread.
mod threads;
// References and exception values as addresses in a heap with a garbage collector.
mod references;
// Tail calls as a trampoline.
mod tail_calls;
// Several memories as parts of one.
mod memories;

use wasmparser::{Parser, Validator, WasmFeatures};

pub use self::error::LowerError;
pub use self::memories::AdapterFunctions;
use self::module::EditedModule;

/// Returns the features that [`lower`] accepts: WebAssembly 3.0, threads, and the legacy encoding
/// of exceptions.
pub const fn features() -> WasmFeatures {
    WasmFeatures::WASM3.union(WasmFeatures::THREADS).union(WasmFeatures::LEGACY_EXCEPTIONS)
}

/// Returns `wasm` in the features of [`compute_meter::rewrite`]; `None` if it has no others.
/// Functions with a body keep their indices, and added functions follow them.
///
/// # Errors
///
/// [`LowerError`] if the module is not valid under [`features`], imports what no host provides, or
/// is too large.
pub fn lower(wasm: &[u8]) -> Result<Option<Vec<u8>>, LowerError> {
    if is_plain(wasm) { Ok(None) } else { run_passes(wasm, None).map(Some) }
}

/// Does the same for a linked component with several memories, whose adapter accesses all of them.
///
/// # Errors
///
/// The same as [`lower`].
pub fn lower_linked(wasm: &[u8], adapter: AdapterFunctions) -> Result<Vec<u8>, LowerError> {
    run_passes(wasm, Some(adapter))
}

fn run_passes(wasm: &[u8], adapter: Option<AdapterFunctions>) -> Result<Vec<u8>, LowerError> {
    validate(wasm, features())?;
    let mut module = EditedModule::read(wasm)?;
    relaxed_simd::lower(&mut module)?;
    memory64::lower(&mut module)?;
    threads::lower(&mut module)?;
    // Only a module that needs a heap pays for one.
    let without_heap = finish(module.clone(), adapter)?;
    if is_plain(&without_heap) {
        return Ok(without_heap);
    }
    references::lower(&mut module)?;
    finish(module, adapter)
}

/// Runs the passes that also apply to the code of the heap.
fn finish(
    mut module: EditedModule<'_>,
    adapter: Option<AdapterFunctions>,
) -> Result<Vec<u8>, LowerError> {
    tail_calls::lower(&mut module)?;
    memories::lower(&mut module, adapter)?;
    module.write()
}

/// Returns whether the meter takes `wasm` as it is.
fn is_plain(wasm: &[u8]) -> bool {
    compute_meter::lower(wasm).is_ok_and(|lowered| {
        validate(lowered.as_deref().unwrap_or(wasm), compute_meter::features()).is_ok()
    })
}

fn validate(wasm: &[u8], features: WasmFeatures) -> wasmparser::Result<()> {
    let (mut validator, mut parser) = (Validator::new_with_features(features), Parser::new(0));
    // Some encodings are refused by the parser, and not by the validator.
    parser.set_features(features);
    parser.parse_all(wasm).try_for_each(|payload| match validator.payload(&payload?)? {
        wasmparser::ValidPayload::Func(function, body) => {
            function.into_validator(Default::default()).validate(&body)
        }
        _ => Ok(()),
    })
}
