//! WASI 0.2 and 0.3 on top of preview 1. `host/link` links this module into each component, where it
//! runs as metered guest code without privileges.
//!
//! Each export has the flat signature that the canonical ABI gives a synchronous function. One that
//! is named `INTERFACE#FUNCTION` serves both versions, unless there is an `INTERFACE@0.3#FUNCTION`.
//!
//! The adapter also moves values between components, runs the component's one task, and calls an
//! exported function with JSON.
//!
//! Proofs name the linked module, so a built adapter must never change. These are the sources of
//! version 3: see `docs/design/formats.md`.

#![cfg(target_arch = "wasm32")]
#![no_std]

extern crate alloc;

// Functions of WASI preview 1.
mod preview1;
// Traps and messages.
mod log;
// The adapter's own memory.
mod heap;
// Functions that the linker generates.
mod linker;
// The guest's memory, and the layout of values in it.
mod abi;
// The table of resources.
mod handles;
// `wasi:io/poll` and `wasi:clocks`.
mod clocks;
// `wasi:random`.
mod random;
// `wasi:io/streams` and `wasi:io/error`.
mod streams;
// `wasi:filesystem`.
mod filesystem;
// `wasi:sockets`.
mod sockets;
// `wasi:cli`.
mod cli;
// `wasi:http`.
mod http;
// `wasi:logging` and `wasi:config`.
mod extras;
// Types and functions, as the linker describes them.
mod table;
// Resources that a component defines.
mod resources;
// Values of any type, in the memory of any component.
mod value;
// Calls of a component's functions.
mod call;
// The task, its events, and its streams and futures.
mod task;
// Values as JSON.
mod json;
// The call of an exported function, with the arguments in the slice.
mod invoke;
