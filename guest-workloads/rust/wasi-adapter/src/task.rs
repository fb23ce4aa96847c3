//! The one task of a run. Its only partner is the adapter, which waits for nothing but the guest and
//! the virtual clock, so one stack is enough. `docs/design/tasks.md` has the rules.

// Waitables, their sets, and the order of events.
mod events;
// Waits for the clock.
mod timers;
// Values of futures and entries of directories, in the adapter's memory.
mod held;
// The ends of streams and futures that the guest holds.
mod ends;
// The state that two ends share.
mod pipe;
// The ends that the adapter holds.
mod own_ends;

use alloc::boxed::Box;
use core::cell::Cell;

use self::events::{Event, WaitableSet};
pub use self::held::HeldValue;
pub use self::own_ends::{Future, Promise, Stream};
pub use self::pipe::Ending;
pub use self::timers::{RETURNED, start_timer};
use crate::call::{call, enter, passed};
use crate::handles::Handle;
use crate::heap::Global;
use crate::linker::{self, FLAT_MAX, call_with, flat_values};
use crate::log::{fail, trap};
use crate::preview1::proc_exit;
use crate::table::{Function, Guest, Type};
use crate::value::{Location, Scratch};

/// Exit code of a run without a complete result.
pub const NO_RESULT: u32 = 1;

/// The low bits of the result of a callback.
const EXIT: u32 = 0;
const YIELD: u32 = 1;
const WAIT: u32 = 2;

/// The result of a task. That of a handler is complete only some time after it has arrived.
pub trait TaskResult {
    fn is_complete(&self) -> bool;

    /// Ends the run, whether or not the result is complete.
    fn exit(&self) -> !;
}

pub struct ExitCode(pub u32);

impl TaskResult for ExitCode {
    fn is_complete(&self) -> bool {
        true
    }

    fn exit(&self) -> ! {
        proc_exit(self.0)
    }
}

/// Reads the value that the function has returned.
type ResultReader = fn(&'static Type, Location) -> Box<dyn TaskResult>;

struct Task {
    /// What `task.return` needs, while the guest may call it.
    awaited: Cell<Option<(&'static Type, ResultReader)>>,
    result: Cell<Option<&'static dyn TaskResult>>,
}

static TASK: Global<Task> = Global(Task { awaited: Cell::new(None), result: Cell::new(None) });

/// Runs `function` with the arguments that `store` writes, up to the end of the run.
pub fn run(function: &'static Function, store: impl FnOnce(Location), read: ResultReader) -> ! {
    // A start function may have used the slot.
    linker::replace_context(0);
    if function.callback == 0 {
        call(function, store, |from| set_result(read(function.result, from)));
    } else {
        TASK.0.awaited.set(Some((function.result, read)));
        call_back(function, enter(function, store) as u32);
    }
    exit()
}

pub fn set_result(result: Box<dyn TaskResult>) {
    TASK.0.result.set(Some(Box::leak(result)));
}

/// Ends the run of a guest that has ended.
pub fn exit() -> ! {
    TASK.0.result.get().unwrap_or_else(|| fail(NO_RESULT, "the guest has ended without a result")).exit()
}

fn call_back(function: &Function, mut code: u32) {
    loop {
        let Event { kind, handle, payload } = match code & 0xf {
            EXIT => return,
            YIELD => {
                yield_now();
                Event::NONE
            }
            WAIT => events::wait(Handle::<WaitableSet>::of(code >> 4)),
            _ => trap("the guest's callback has returned an unknown code"),
        };
        code = call_with(function.callback, &[kind, handle, payload].map(u64::from)) as u32;
    }
}

/// Runs guest code that is no part of the task: `realloc`, or a function of another component.
pub fn aside<T>(call: impl FnOnce() -> T) -> T {
    let (context, awaited) = (linker::replace_context(0), TASK.0.awaited.take());
    let returned = call();
    linker::replace_context(context);
    TASK.0.awaited.set(awaited);
    returned
}

/// Ends the run if its result is complete. The guest has nothing to do for now.
pub fn exit_if_complete() {
    if let Some(result) = TASK.0.result.get().filter(|result| result.is_complete()) {
        result.exit();
    }
}

/// The canonical options and the type of a `task.return`.
#[repr(C)]
struct Return {
    guest: Guest,
    /// A tuple of at most one field.
    result: &'static Type,
}

#[unsafe(export_name = "task.return")]
extern "C" fn return_result(Return { guest, result }: &'static Return) {
    let (flat, scratch) = (flat_values(), Scratch::new());
    let (ty, read) = TASK.0.awaited.take().unwrap_or_else(|| trap("the guest called `task.return` out of turn"));
    if (ty.size, ty.flat) != (result.size, result.flat) {
        trap("the guest called `task.return` with another type than its function returns");
    }
    set_result(read(ty, passed(ty, &flat, FLAT_MAX, scratch.of(guest))));
}

#[unsafe(export_name = "task.cancel")]
extern "C" fn cancel() {
    trap("the guest called `task.cancel`, although nobody has cancelled its task");
}

/// Returns whether the task was cancelled meanwhile.
#[unsafe(export_name = "thread.yield")]
extern "C" fn yield_now() -> bool {
    exit_if_complete();
    timers::fire_due();
    false
}

/// `backpressure.inc` and `backpressure.dec`. There is no second task to hold back.
#[unsafe(export_name = "backpressure")]
const extern "C" fn backpressure() {}
