//! Host functions that the guest imports, exported under the names of its imports. The meter's
//! state is the last argument of each. Its new value is the result of `meter_state`, or of
//! `refill`.

use std::cell::Cell;

use compute_world::abi::{HostCall, HostResult, HostReturn};
use compute_world::world::{errno_of, no_result};
use compute_world::{with_compute_functions, with_wasi_functions};

use super::SESSION;
use super::lent_memory::LentMemory;

#[link(wasm_import_module = "guest")]
unsafe extern "C" {
    /// Ends the run by an exception, which passes through the guest's functions.
    safe fn end_run() -> !;
    /// Tells how much gas the run was granted so far.
    safe fn progress(granted: f64);
}

thread_local! {
    static STATE: Cell<i64> = const { Cell::new(0) };
}

#[unsafe(no_mangle)]
extern "C" fn meter_state() -> i64 {
    STATE.get()
}

/// Executes `function` for a guest whose meter is at `state`. Does not return if it ends the run.
fn host_call<R: HostReturn>(
    state: i64,
    function: impl FnOnce(&mut HostCall<'_, LentMemory>) -> HostResult<R>,
) -> R {
    let result = SESSION.with_borrow_mut(|session| {
        let data = session.run.as_mut()?;
        let result = data.run.call(&mut session.memory, state, "", &[], function);
        session.memory.give_back();
        result.map_err(|interrupt| data.interrupt = Some(interrupt)).ok()
    });
    // The session is free again: JavaScript uses it next.
    let Some((value, state)) = result else { end_run() };
    STATE.set(state);
    value
}

#[unsafe(export_name = "compute.refill")]
extern "C" fn refill(state: i64) -> i64 {
    let refilled = SESSION.with_borrow_mut(|session| {
        let data = session.run.as_mut()?;
        let result = data.run.refill(state, &mut session.memory, None);
        let granted = data.run.gas_meter.granted();
        result.map_err(|interrupt| data.interrupt = Some(interrupt)).ok().zip(Some(granted))
    });
    let Some((state, granted)) = refilled else { end_run() };
    progress(granted as f64);
    state
}

#[unsafe(export_name = "env.emscripten_notify_memory_growth")]
extern "C" fn emscripten_notify_memory_growth(memory: u32, state: i64) {
    host_call(state, |call| call.emscripten_notify_memory_growth(memory));
}

macro_rules! export_compute_functions {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty)*) => {$(
        #[unsafe(export_name = concat!("compute.", stringify!($name)))]
        #[expect(clippy::allow_attributes, reason = "most functions have few parameters")]
        #[allow(clippy::too_many_arguments, reason = "these are the parameters of the ABI")]
        extern "C" fn $name($($argument: $type,)* state: i64) -> $result {
            host_call(state, |call| call.$name($($argument),*))
        }
    )*};
}
with_compute_functions!(export_compute_functions);

macro_rules! export_wasi_functions {
    (
        $($name:ident($($argument:ident: $type:ty),*))*;
        $($terminator:ident($($last:ident: $last_type:ty),*))*
    ) => {
        $(export_wasi_functions!(@ errno_of, u32, $name($($argument: $type),*));)*
        $(export_wasi_functions!(@ no_result, (), $terminator($($last: $last_type),*));)*
    };
    (@ $result:ident, $value:ty, $name:ident($($argument:ident: $type:ty),*)) => {
        #[unsafe(export_name = concat!("wasi_snapshot_preview1.", stringify!($name)))]
        #[expect(clippy::allow_attributes, reason = "most functions have few parameters")]
        #[allow(clippy::too_many_arguments, reason = "these are the parameters of WASI")]
        extern "C" fn $name($($argument: $type,)* state: i64) -> $value {
            host_call(state, |call| {
                call.begin_world()?;
                let result = call.$name($($argument),*);
                $result(call.noting_limits(result))
            })
        }
    };
}
with_wasi_functions!(export_wasi_functions);
