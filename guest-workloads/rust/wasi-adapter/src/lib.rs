//! WASI 0.2 on top of preview 1. `host/link` links this module into each component, where it runs
//! as metered guest code without privileges.
//!
//! Each export is named `INTERFACE#FUNCTION`, without a version, and has the flat signature that
//! the canonical ABI gives the function. `[resource-drop]NAME` drops a resource.
//!
//! Proofs name the linked module, so the built adapter must never change. A correction is a new
//! version: see `docs/design/formats.md`.

#![cfg(target_arch = "wasm32")]
#![no_std]

extern crate alloc;

// Functions of WASI preview 1.
mod preview1;
// Traps and messages.
mod log;
// Functions that the linker generates.
mod linker;
// The adapter's own memory.
mod heap;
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
