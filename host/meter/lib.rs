//! Gas and stack metering for WebAssembly that gives the same counts on every engine.
//!
//! [`rewrite`] takes a module, and returns a module that counts its own gas and its own stack. The
//! counts do not depend on the engine, because every engine runs the same instructions. The
//! rewritten module also exposes only canonical NaNs, so its results are the same, bit for bit.
//!
//! The crate is for hosts that charge for untrusted code, and for hosts that compare results of
//! several machines or engines. It depends on `wasmparser`, `wasm-encoder` and `blake3` alone. It
//! knows no engine, and no host function but its own.
//!
//! # Use
//!
//! ```
//! use compute_meter::{MeterState, QUANTUM, rewrite};
//!
//! // An empty module: the magic number and the version.
//! let metered = rewrite(b"\0asm\x01\0\0\0").unwrap();
//! assert!(metered.len() > 8);
//!
//! // Each call of `refill` returns a state that has more gas.
//! let granted = MeterState::BEGIN.with_gas(QUANTUM as i64);
//! assert_eq!(granted.gas(), 262_144);
//! ```
//!
//! A host takes these steps. `examples/count_gas.rs` shows them with wasmtime.
//!
//! 1. Validate the module, and [`rewrite`] it.
//! 2. Provide the import [`IMPORT_MODULE`]`.`[`REFILL`]. Each function, imported functions
//!    included, has one more parameter and one more result, both the last: the [`MeterState`].
//! 3. Charge [`start_gas`], then call the exports in [`STARTS`] that exist.
//! 4. Call any export, first with [`MeterState::BEGIN`] and then with the state that the last call
//!    returned. The gas used is the gas granted, less the gas in the returned state.
//!
//! # Guarantees
//!
//! - A call uses the same gas on every engine, and traps at the same instruction if it runs out of
//!   gas or stack.
//! - A run checks its gas often: between two checks it spends at most [`UNPOLLED_MAX`], and one
//!   straight run of operators in each of [`CALL_HEIGHT_MAX`]` + 1` frames, each of at most 65,536
//!   gas. So a host can enforce a deadline in [`REFILL`].
//! - The frames of a run fit four times [`STACK_BYTES`] of native stack, on each engine that the
//!   tests cover: Cranelift, Winch, Pulley and wasmi.
//! - The cost of rewriting is linear in the size of the module, for any shape of module.
//!
//! # Limits
//!
//! - The module must be valid; [`rewrite`] does not validate it. The supported features are those
//!   of WebAssembly 2.0, extended constant expressions, exceptions, and atomic operators on a
//!   memory that is not shared (see [`lower`]).
//! - A run that traps has lost the count of its last grant. Charge all that it was granted.
//! - Host functions are not metered. The host charges for them, for example by [`host_call_gas`].
//! - The crate bounds neither the size of the output nor the time that an engine takes to compile
//!   it. Most modules become two to three times as long.
//!
//! # Versions
//!
//! [`SCHEDULE_VERSION`], [`STACK_RULE_VERSION`], [`NAN_RULE_VERSION`] and [`START_RULE_VERSION`]
//! name the rules that decide the gas and the result of a run. [`OUTPUT_VERSION`] names the code
//! that the meter emits. Compile cached native code again when it changes.

#![warn(missing_docs)]

// The state of the meter is one `i64`, which each function takes and returns. Within a function it
// is a local. So it lives in a register, needs no memory access, and the guest has no name for it.

// Constant expressions, evaluated.
pub mod constant;
// Error of the rewriting.
mod error;
// Names of the imports and exports that the meter adds.
mod names;
// The gas cost of each operator.
mod schedule;
// The stack charge of a frame.
mod stack;
// The remaining gas and stack, in one number.
mod state;
// Calls that can be deep.
mod calls;
// Operators whose work depends on an operand.
mod bulk;
// Where a body is charged, how much, and where its poll points are.
mod gas;
// Canonical text of the schedule.
mod schedule_table;
// How an operator reads floats, and which floats it makes.
mod role;
// Where the bits of a NaN can be observed.
mod nan;
// The float value that each local holds.
mod local_values;
// Functions that the meter adds to the module.
mod added_functions;
// The start function, and the cost of a start.
mod start;
// Data segments, joined.
mod data;
// Whether a host can read the whole state.
mod whole_state;
// Facts about the whole module.
mod module;
// Sections that a lowering writes anew.
mod new_sections;
// Exceptions as ordinary control flow.
mod exceptions;
// Atomic operators as plain ones.
mod atomics;
// How many operands an operator pops and pushes.
mod arity;
// One pass over a body: reachable operators and their operands.
mod walk;
// Locals that are passed through a refill call.
mod live_across_call;
// The rewritten body.
mod write;
// The rewritten module.
mod sections;
// Names of functions, for messages.
mod function_names;

use wasmparser::WasmFeatures;

pub use self::atomics::has_atomics;
pub use self::calls::CALL_HEIGHT_MAX;
pub use self::error::MeterError;
pub use self::exceptions::declares_tags;
pub use self::function_names::{original_index, with_function_names};
pub use self::gas::{RETURN_MAX, SMALL_MAX, UNCHECKED_MAX, UNPOLLED_MAX};
#[doc(hidden)]
pub use self::module::CodeOrigin;
use self::module::Meter;
pub use self::names::{
    ATOMIC_TRAP, EXCEPTION, IMPORT_MODULE, REFILL, UNALIGNED_ATOMIC, UNSHARED_WAIT, WHOLE_STATE,
    counter_names, global_names,
};
pub use self::nan::NAN_RULE_VERSION;
#[doc(hidden)]
pub use self::role::{F32, F32X4, F64, F64X2};
#[doc(hidden)]
pub use self::schedule::matmul_f64_gas;
pub use self::schedule::{
    HASH_END_BYTES, QUANTUM, SCHEDULE_VERSION, conv_gas, costs, hash_gas, host_call_gas,
    matmul_gas, matmul_i8_gas, output_gas,
};
pub use self::schedule_table::table;
pub use self::stack::{FRAMES_MAX, STACK_BYTES, STACK_RULE_VERSION};
pub use self::start::{START_RULE_VERSION, STARTS, start_gas};
pub use self::state::MeterState;

/// Version of the code that the meter emits. It rises with each change of the output, also with one
/// that changes no count. Native code from another version must be compiled again.
pub const OUTPUT_VERSION: u16 = 6;

/// Returns `wasm` in plain code, without exceptions and without atomic operators; `None` if it has
/// neither. The functions keep their indices, and custom sections stay. The module has at most two
/// more exports, the globals [`EXCEPTION`] and [`ATOMIC_TRAP`].
///
/// # Errors
///
/// [`MeterError::Invalid`] if the module is not valid, and [`MeterError::Exceptions`] if its
/// exceptions cannot be lowered. Only a module with exceptions or atomic operators has an error.
pub fn lower(wasm: &[u8]) -> Result<Option<Vec<u8>>, MeterError> {
    let caught = exceptions::lower_exceptions(wasm)?;
    let plain = atomics::lower_atomics(caught.as_deref().unwrap_or(wasm))?;
    Ok(plain.or(caught))
}

/// Returns the WebAssembly features that compilers emit today and that every engine runs alike. All
/// others are refused by the gate, except for those that the meter lowers: exceptions, and atomic
/// operators. Floats are allowed; threads, relaxed SIMD and other features with more than one
/// possible result are not.
pub fn features() -> WasmFeatures {
    WasmFeatures::MUTABLE_GLOBAL
        | WasmFeatures::SATURATING_FLOAT_TO_INT
        | WasmFeatures::SIGN_EXTENSION
        | WasmFeatures::MULTI_VALUE
        | WasmFeatures::BULK_MEMORY
        | WasmFeatures::REFERENCE_TYPES
        | WasmFeatures::SIMD
        | WasmFeatures::FLOATS
        | WasmFeatures::EXTENDED_CONST
}

/// Returns the metered form of `wasm`, without its custom sections.
///
/// `wasm` is a module in binary format, and must be valid. The features are those of
/// WebAssembly 2.0, extended constant expressions, and those that [`lower`] removes. The output is
/// the same each time.
///
/// # Errors
///
/// [`MeterError`] if the module uses another feature, or cannot be read. For other modules that are
/// not valid, the output is not specified.
pub fn rewrite(wasm: &[u8]) -> Result<Vec<u8>, MeterError> {
    let lowered = lower(wasm)?;
    sections::rewrite(lowered.as_deref().unwrap_or(wasm), &mut Meter::default())
}

/// Does the same as [`rewrite`], and also counts the gas of each function in a global, for a
/// profile. [`counter_names`] has the names of these globals. The module uses the same gas, but
/// more time.
///
/// # Errors
///
/// The same as [`rewrite`].
pub fn rewrite_with_counters(wasm: &[u8]) -> Result<Vec<u8>, MeterError> {
    let lowered = lower(wasm)?;
    let mut meter = Meter { counts: true, ..Meter::default() };
    sections::rewrite(lowered.as_deref().unwrap_or(wasm), &mut meter)
}

/// Does the same as [`rewrite`], and returns the origins of each body's code, in order. A module
/// that needs [`lower`] has none.
#[doc(hidden)]
pub fn rewrite_with_origins(wasm: &[u8]) -> Result<(Vec<u8>, Vec<Vec<CodeOrigin>>), MeterError> {
    let lowered = lower(wasm)?;
    let mut meter = Meter { origins: lowered.is_none().then(Vec::new), ..Meter::default() };
    let metered = sections::rewrite(lowered.as_deref().unwrap_or(wasm), &mut meter)?;
    Ok((metered, meter.origins.unwrap_or_default()))
}
