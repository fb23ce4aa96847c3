//! Calls of a component's functions, as the canonical ABI defines them.

use core::cell::Cell;

use crate::linker::{FLAT_MAX, FLAT_VALUES, call_with};
use crate::table::{Function, Guest, Type};
use crate::value::{Location, Scratch, copy, from_flat, to_flat};

/// Most flat results of a function.
const RESULTS_MAX: usize = 1;

/// Calls a function whose arguments `store` writes, and lets `load` read its result.
pub fn call(function: &'static Function, store: impl FnOnce(Location), load: impl FnOnce(Location)) {
    let Function { guest, parameters, result, .. } = function;
    let (scratch, mut flat) = (Scratch::new(), [0; FLAT_MAX]);
    if parameters.flat as usize <= FLAT_MAX {
        store(scratch.of(guest));
        to_flat(parameters, scratch.of(guest), &mut flat);
    } else {
        let arguments = Location::allocate(guest, parameters.size, parameters.align, 1);
        store(arguments);
        flat[0] = arguments.address().into();
    }
    let returned = [call_with(function.core, &flat)];
    load(passed(result, &returned, RESULTS_MAX, scratch.of(guest)));
    if function.post_return != 0 {
        call_with(function.post_return, &returned);
    }
}

/// Returns a value that was passed as at most `flat_max` flat values, or else as a pointer.
fn passed(ty: &Type, flat: &[u64], flat_max: usize, scratch: Location) -> Location {
    if ty.flat as usize > flat_max {
        return Location::of(scratch.guest, flat[0] as u32, ty.size, ty.align, 1);
    }
    from_flat(ty, flat, scratch);
    scratch
}

/// A function of one component that another one imports.
#[repr(C)]
struct Import {
    caller: Guest,
    function: &'static Function,
}

/// Calls an import with the flat values, and leaves its result in their place.
#[unsafe(export_name = "call_import")]
extern "C" fn call_import(Import { caller, function }: &'static Import) {
    let Function { parameters, result, .. } = function;
    let (flat, scratch) = (FLAT_VALUES.0.each_ref().map(Cell::get), Scratch::new());
    let arguments = passed(parameters, &flat, FLAT_MAX, scratch.of(caller));
    let mut returned = [0];
    let load = |from| {
        if result.flat as usize <= RESULTS_MAX {
            copy(result, from, scratch.of(caller));
            return to_flat(result, scratch.of(caller), &mut returned);
        }
        let last = if parameters.flat as usize <= FLAT_MAX { parameters.flat as usize } else { 1 };
        copy(result, from, Location::of(caller, flat[last] as u32, result.size, result.align, 1));
    };
    call(function, |to| copy(parameters, arguments, to), load);
    FLAT_VALUES.0[0].set(returned[0]);
}
