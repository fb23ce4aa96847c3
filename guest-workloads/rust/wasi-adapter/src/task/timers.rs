//! Waits for the clock: the only calls that do not complete at once, and so the only subtasks.

use alloc::collections::VecDeque;
use alloc::rc::Rc;
use core::cell::{Cell, RefCell};

use super::events::{Role, Waitable};
use crate::clocks::{monotonic_now, sleep_until};
use crate::handles::Handle;
use crate::heap::Global;
use crate::log::trap;

/// The kind of a subtask's event.
const SUBTASK: u32 = 1;

/// States of a subtask.
const STARTED: u32 = 1;
pub const RETURNED: u32 = 2;
const CANCELLED_BEFORE_RETURNED: u32 = 4;

#[derive(Default)]
pub struct Timer {
    /// Whether the guest has learned of its end.
    is_resolved: Cell<bool>,
}

/// Timers by their time, and then in the order of their start.
type TimerQueue = VecDeque<(u64, Rc<Waitable>)>;

static TIMERS: Global<RefCell<TimerQueue>> = Global(RefCell::new(VecDeque::new()));

impl Timer {
    pub fn deliver(&self) -> (u32, u32) {
        self.is_resolved.set(true);
        (SUBTASK, RETURNED)
    }
}

fn timer_of(waitable: &Waitable) -> &Timer {
    let Role::Timer(timer) = &waitable.role else { trap("the guest passed a stream or a future as a subtask") };
    timer
}

/// Returns the status of an async call that returns at `time`.
pub fn start_timer(time: u64, now: u64) -> u32 {
    if time <= now {
        return RETURNED;
    }
    let (handle, mut timers) = (Waitable::handle_for(Role::Timer(Timer::default())), TIMERS.0.borrow_mut());
    let index = timers.partition_point(|(other, _)| *other <= time);
    timers.insert(index, (time, handle.get()));
    STARTED | handle.0 << 4
}

/// Gives an event to each timer that is due. To read the clock advances it, so a guest that only
/// polls or yields reaches each time too.
pub fn fire_due() {
    let mut timers = TIMERS.0.borrow_mut();
    if !timers.is_empty() {
        let now = monotonic_now();
        while let Some((_, waitable)) = timers.pop_front_if(|(time, _)| *time <= now) {
            waitable.notify();
        }
    }
}

/// Returns false if no timer is running.
pub fn sleep_until_next() -> bool {
    TIMERS.0.borrow().front().inspect(|(time, _)| sleep_until(*time)).is_some()
}

#[unsafe(export_name = "subtask.cancel")]
extern "C" fn cancel(subtask: Handle<Waitable>) -> u32 {
    let waitable = subtask.get();
    if timer_of(&waitable).is_resolved.replace(true) {
        trap("the guest cancelled a subtask that has ended");
    }
    if waitable.take_event() {
        return RETURNED;
    }
    TIMERS.0.borrow_mut().retain(|(_, other)| !Rc::ptr_eq(other, &waitable));
    CANCELLED_BEFORE_RETURNED
}

#[unsafe(export_name = "subtask.drop")]
extern "C" fn drop_subtask(subtask: Handle<Waitable>) {
    if !timer_of(&subtask.take()).is_resolved.get() {
        trap("the guest dropped a subtask that has not ended");
    }
}
