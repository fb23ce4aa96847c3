//! The module of each version, made from that of the wheel.

use crate::python_data::patch::ModulePatch;
use crate::python_data::{counters, free_lists, integers, products};

/// The code that the interpreter runs when it starts, and our replacement.
const IMPORTS: &str = "import encodings, io, os, sys, json, csv, re, _colorize";
const PRELOAD: &str = "exec(open('/runtime/preload.py').read())";

/// Address of the flag that says whether the interpreter has started.
const IS_RUNNING: u32 = 27_524_484;

/// Version 1 only passes the gate, and lets the node take a snapshot after the imports.
pub fn version_1(wasm: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut patch = ModulePatch::of(wasm)?;
    start_early(&mut patch, "")?;
    patch.finish()
}

pub fn version_2(wasm: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut patch = ModulePatch::of(wasm)?;
    integers::widen(&mut patch)?;

    patch.link(include_str!("state.wat"))?;
    connect_driver(&mut patch)?;
    patch.finish()
}

pub fn version_3(wasm: &[u8]) -> anyhow::Result<Vec<u8>> {
    patch_3(wasm)?.finish()
}

pub fn version_4(wasm: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut patch = patch_3(wasm)?;
    integers::check_folds(&mut patch)?;
    patch.finish()
}

fn patch_3(wasm: &[u8]) -> anyhow::Result<ModulePatch<'_>> {
    let mut patch = ModulePatch::of(wasm)?;
    integers::widen(&mut patch)?;
    counters::widen(&mut patch)?;
    free_lists::add(&mut patch)?;
    products::multiply_in_host(&mut patch)?;
    patch.link(include_str!("v3/time_zone.wat"))?;
    let arguments = "local.get 0 local.get 1 local.get 2 local.get 3 local.get 4 local.get 5";
    patch.prepend("__secs_to_zone", &format!("{arguments} call $find_zone br_if 0"))?;

    patch.link(include_str!("v3/image.wat"))?;
    patch.link(include_str!("state.wat"))?;
    patch.link(include_str!("v3/delta.wat"))?;
    patch.link(include_str!("v3/state.wat"))?;
    connect_driver(&mut patch)?;
    patch.prepend("_initialize", "call $load_image br_if 0")?;
    patch.prepend("run", "call $write_image_if_asked")?;
    Ok(patch)
}

/// Adds the calls of a linked `state.wat`, and the other changes that `node_runtime` needs.
fn connect_driver(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    start_early(patch, "call $hash_base")?;
    patch.prepend("run", "call $run_if_step")?;
    let open = "call $__imported_wasi_snapshot_preview1_path_open";
    patch.replace("__wasi_path_open", 1, open, "call $open_and_record")?;

    // `node_runtime/clock.py` handles this signal for each reading of the date.
    let read = "call $__wasi_clock_time_get";
    let signal = "local.get 0 i32.eqz if i32.const 62 call $PyErr_SetInterruptEx drop end";
    patch.replace("__wrap___wasi_clock_time_get", 1, read, &format!("{signal} {read}"))?;

    // The wheel lets CPython use 128 KiB of the C stack, which ends at 16 MiB. It gets 4 MiB.
    let stack = "i32.const 0xc00000 local.set 1 i32.const 0x400000 local.set 2";
    patch.prepend("PyUnstable_ThreadState_SetStackProtection", stack)?;
    // The meter knows the frame of this body. That of version 1 must keep its charge.
    patch.prepend("_PyEval_EvalFrameDefault", "nop")
}

/// Lets `_initialize` start the interpreter, run a file of the root tree, and then run `more`.
fn start_early(patch: &mut ModulePatch<'_>, more: &str) -> anyhow::Result<()> {
    patch
        .define("_initialize", &format!("call $__wasm_call_ctors call $wizer_initialize {more}"))?;
    patch.replace_text(IMPORTS, PRELOAD);
    // CPython calls `fstat(0)` when it starts, and the slice's length would rule out a snapshot.
    // Until then, it gets the status of standard output: `fd |= !(fd | is_running)`.
    let hide_slice = format!(
        "local.get 0 local.get 0 i32.const 0 i32.load8_u offset={IS_RUNNING} \
        i32.or i32.eqz i32.or local.set 0"
    );
    patch.prepend("__wrap___wasi_fd_filestat_get", &hide_slice)
}
