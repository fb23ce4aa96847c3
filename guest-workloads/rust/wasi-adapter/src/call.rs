//! Calls of a component's functions, as the canonical ABI defines them.

use crate::linker::{FLAT_MAX, FLAT_VALUES, call_with, flat_values};
use crate::table::{Function, Guest, Type};
use crate::task;
use crate::value::{Location, Scratch, copy, from_flat, to_flat};

/// Most flat results of a function.
const RESULTS_MAX: usize = 1;
/// Most flat parameters of an async call.
const ASYNC_FLAT_MAX: usize = 4;

/// Calls the core function of `function`, whose arguments `store` writes. Returns its flat result.
pub fn enter(function: &'static Function, store: impl FnOnce(Location)) -> u64 {
    let Function { guest, parameters, .. } = function;
    let (scratch, mut flat) = (Scratch::new(), [0; FLAT_MAX]);
    if parameters.flat as usize <= FLAT_MAX {
        store(scratch.of(guest));
        to_flat(parameters, scratch.of(guest), &mut flat);
    } else {
        let arguments = Location::allocate(guest, parameters.size, parameters.align, 1);
        store(arguments);
        flat[0] = arguments.address().into();
    }
    call_with(function.core, &flat[..FLAT_MAX.min(parameters.flat as usize)])
}

/// Calls a function without a callback, and lets `load` read its result.
pub fn call(function: &'static Function, store: impl FnOnce(Location), load: impl FnOnce(Location)) {
    let (returned, scratch) = ([enter(function, store)], Scratch::new());
    load(passed(function.result, &returned, RESULTS_MAX, scratch.of(&function.guest)));
    if function.post_return != 0 {
        call_with(function.post_return, &returned);
    }
}

/// Returns a value that was passed as at most `flat_max` flat values, or else as a pointer.
pub fn passed(ty: &Type, flat: &[u64], flat_max: usize, scratch: Location) -> Location {
    if ty.flat as usize > flat_max {
        return Location::of(scratch.guest, flat[0] as u32, ty.size, ty.align, 1);
    }
    from_flat(ty, flat, scratch);
    scratch
}

/// Returns the address for a result, which follows the parameters.
fn result_address(parameters: &Type, flat: &[u64], flat_max: usize) -> u32 {
    flat[if parameters.flat as usize <= flat_max { parameters.flat as usize } else { 1 }] as u32
}

/// A function that a component imports.
#[repr(C)]
struct Import {
    caller: Guest,
    function: &'static Function,
}

/// Calls a function of another component with the flat values, and leaves its result in their place.
#[unsafe(export_name = "call_import")]
extern "C" fn call_import(Import { caller, function }: &'static Import) {
    let Function { parameters, result, .. } = function;
    let (flat, scratch) = (flat_values(), Scratch::new());
    let arguments = passed(parameters, &flat, FLAT_MAX, scratch.of(caller));
    let mut returned = [0];
    let load = |from| {
        if result.flat as usize <= RESULTS_MAX {
            copy(result, from, scratch.of(caller));
            return to_flat(result, scratch.of(caller), &mut returned);
        }
        let address = result_address(parameters, &flat, FLAT_MAX);
        copy(result, from, Location::of(caller, address, result.size, result.align, 1));
    };
    task::aside(|| call(function, |to| copy(parameters, arguments, to), load));
    FLAT_VALUES.0[0].set(returned[0]);
}

/// Calls a function of the adapter with the flat values of an async call. It completes at once.
#[unsafe(export_name = "call_async")]
extern "C" fn call_async(Import { caller, function }: &'static Import) {
    let Function { parameters, result, core, .. } = function;
    let (flat, scratch, mut arguments) = (flat_values(), Scratch::new(), [0; FLAT_MAX + 1]);
    to_flat(parameters, passed(parameters, &flat, ASYNC_FLAT_MAX, scratch.of(caller)), &mut arguments);
    let address = result_address(parameters, &flat, ASYNC_FLAT_MAX);
    arguments[parameters.flat as usize] = address.into();
    let returned = [call_with(*core, &arguments)];
    if result.flat as usize == RESULTS_MAX {
        from_flat(result, &returned, Location::of(caller, address, result.size, result.align, 1));
    }
    FLAT_VALUES.0[0].set(task::RETURNED.into());
}
