//! Functions that the linker generates.

use core::cell::Cell;

use crate::heap::Global;

#[link(wasm_import_module = "linker")]
unsafe extern "C" {
    /// Calls the `realloc` that the guest has chosen for the current function.
    pub safe fn allocate(align: u32, bytes: u32) -> u32;
    /// Returns the memory that the guest has chosen for the current function.
    pub safe fn current_memory() -> u32;
    /// Returns the address at which a memory begins. It changes when an earlier memory grows.
    pub safe fn memory_base(memory: u32) -> u32;
    /// Returns the size of a memory.
    pub safe fn memory_pages(memory: u32) -> u32;
    /// Calls a core function with the flat values, and stores its result as the first of them.
    safe fn call(function: u32);
    /// Sets the slot of `context.get`, and returns its former value.
    pub safe fn replace_context(value: u32) -> u32;
    /// Returns whether the slice and the output are the guest's standard input and output.
    pub safe fn is_command() -> bool;
    /// Calls `wasi:cli/run#run` of 0.2, and returns 0 for success.
    pub safe fn run() -> u32;
    /// Calls `wasi:http/incoming-handler#handle` with two handles.
    pub safe fn handle(request: u32, response: u32);
}

/// Most flat parameters of a function, as the canonical ABI defines it.
pub const FLAT_MAX: usize = 16;

/// The bits of the parameters or of the result of a core function. One more can be a pointer.
#[unsafe(export_name = "flat_values")]
pub static FLAT_VALUES: Global<[Cell<u64>; FLAT_MAX + 1]> = Global([const { Cell::new(0) }; _]);

/// The linker sets this before each call of WASI, and clears it for version 0.2.
#[unsafe(export_name = "is_0_3")]
static IS_0_3: Global<Cell<bool>> = Global(Cell::new(false));

/// Returns whether the current function was imported from WASI 0.3.
pub fn is_0_3() -> bool {
    IS_0_3.0.get()
}

/// Lets the adapter store values in the layouts of 0.3, whichever function was called last.
pub fn as_0_3<T>(store: impl FnOnce() -> T) -> T {
    let was_0_3 = IS_0_3.0.replace(true);
    let stored = store();
    IS_0_3.0.set(was_0_3);
    stored
}

/// Returns the parameters of the guest's current call.
pub fn flat_values() -> [u64; FLAT_MAX + 1] {
    FLAT_VALUES.0.each_ref().map(Cell::get)
}

/// Calls a core function of the guest, and returns the bits of its result, if it has one.
pub fn call_with(function: u32, parameters: &[u64]) -> u64 {
    FLAT_VALUES.0.iter().zip(parameters).for_each(|(slot, bits)| slot.set(*bits));
    call(function);
    FLAT_VALUES.0[0].get()
}
