//! Host functions, bound to the linker of an engine. wasmtime and wasmi share the list of functions
//! and the code around a call; each engine adds only the access to its own types. All of it is
//! generic code: no call goes through a pointer.
//!
//! [`super::interface`] has the functions of WASI, and the list of all for the gate.

use compute_meter::global_names;

use super::abi::{HostCall, HostResult, HostReturn, HostState};
use super::interrupt::HostInterrupt;
use super::memory::GuestMemory;

/// Access of a host call to the guest that makes it.
pub trait GuestAccess {
    type Error;
    type Memory: GuestMemory + ?Sized;

    /// Returns the guest's memory and the state of its run.
    fn parts(&mut self) -> Result<(&mut Self::Memory, &mut HostState), Self::Error>;

    /// Returns the value of an exported numeric global; `None` if there is no such export.
    fn global(&mut self, name: &str) -> Option<[u8; 16]>;

    /// Stores the reason why the run ends, and returns an error that ends it.
    fn interrupt(&mut self, interrupt: HostInterrupt) -> Self::Error;
}

/// Executes one host function for a guest whose meter state is `state`. Returns its result,
/// followed by the new state.
pub fn host_call<G: GuestAccess, R: HostReturn>(
    mut guest: G,
    state: i64,
    name: &str,
    arguments: &[u64],
    function: impl FnOnce(&mut HostCall<'_, G::Memory>) -> HostResult<R>,
) -> Result<R::WithState, G::Error> {
    let (memory, run) = guest.parts()?;
    match run.call(memory, state, name, arguments, function) {
        Ok((result, state)) => Ok(result.with_state(state)),
        Err(interrupt) => Err(guest.interrupt(interrupt)),
    }
}

/// Executes `refill`, the meter's own import.
pub fn refill<G: GuestAccess>(mut guest: G, state: i64) -> Result<i64, G::Error> {
    let (memory, run) = guest.parts()?;
    let is_at_checkpoint = run.is_at_checkpoint(memory.bytes());
    let globals = is_at_checkpoint.then(|| {
        global_names().map_while(|name| guest.global(&name)).flatten().collect::<Vec<u8>>()
    });
    let (memory, run) = guest.parts()?;
    run.refill(state, memory, globals.as_deref()).map_err(|interrupt| guest.interrupt(interrupt))
}

/// Adds `refill` and all functions that a guest can import to `$linker`. `$guest` is the type by
/// which the engine passes the calling guest, and `$access` makes a [`GuestAccess`] of it. The
/// meter's state is the last parameter and the last result of each function.
#[macro_export]
macro_rules! bind_host_functions {
    ($linker:ident, $guest:ty, $access:path) => {
        $linker.func_wrap(ABI_MODULE, REFILL, |guest: $guest, state: i64| {
            refill($access(guest), state)
        })?;
        bind_compute_functions! { $linker, $guest, $access, C_MODULE:
            emscripten_notify_memory_growth(memory: u32) -> ()
        }
        with_compute_functions! { bind_compute_functions $linker, $guest, $access, ABI_MODULE: }
        with_wasi_functions! { bind_wasi_functions $linker, $guest, $access: }
    };
}

/// Adds functions of the `compute` ABI to `$linker`, like [`bind_host_functions`].
#[macro_export]
macro_rules! bind_compute_functions {
    (
        $linker:ident, $guest:ty, $access:path, $module:ident:
        $($name:ident($($argument:ident: $type:ty),*) -> $result:ty)*
    ) => {
        $($linker.func_wrap(
            $module,
            stringify!($name),
            |guest: $guest, $($argument: $type,)* state: i64| {
                let arguments = [$(u64::from($argument)),*];
                host_call($access(guest), state, stringify!($name), &arguments, |call| {
                    call.$name($($argument),*)
                })
            },
        )?;)*
    };
}

/// Adds the functions of WASI to `$linker`, like [`bind_host_functions`].
#[macro_export]
macro_rules! bind_wasi_functions {
    (
        $linker:ident, $guest:ty, $access:path:
        $($name:ident($($argument:ident: $type:ty),*))*;
        $($terminator:ident($($last:ident: $last_type:ty),*))*
    ) => {
        $(bind_wasi_functions! {
            @ $linker, $guest, $access, errno_of, $name($($argument: $type),*)
        })*
        $(bind_wasi_functions! {
            @ $linker, $guest, $access, no_result, $terminator($($last: $last_type),*)
        })*
    };
    (
        @ $linker:ident, $guest:ty, $access:path, $result:ident,
        $name:ident($($argument:ident: $type:ty),*)
    ) => {
        $linker.func_wrap(
            WASI_MODULE,
            stringify!($name),
            |guest: $guest, $($argument: $type,)* state: i64| {
                let arguments = [$(u64::from($argument)),*];
                host_call($access(guest), state, stringify!($name), &arguments, |call| {
                    call.begin_world()?;
                    let result = call.$name($($argument),*);
                    let result = call.noting_limits(result);
                    $result(call.check_stop().and(result))
                })
            },
        )?;
    };
}
