//! Functions that the linker generates.

#[link(wasm_import_module = "linker")]
unsafe extern "C" {
    /// Calls the `realloc` that the guest has chosen for the current function.
    pub safe fn allocate(align: u32, bytes: u32) -> u32;
    /// Returns whether the component is an HTTP handler, and not a command.
    pub safe fn is_handler() -> bool;
    /// Calls `wasi:cli/run#run`, and returns 0 for success.
    pub safe fn run() -> u32;
    /// Calls `wasi:http/incoming-handler#handle` with two handles.
    pub safe fn handle(request: u32, response: u32);
}
