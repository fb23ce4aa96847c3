//! Waitables, their sets, and the order of events: the oldest comes first.

use alloc::collections::VecDeque;
use alloc::rc::Rc;
use core::cell::{Cell, RefCell};

use super::ends::End;
use super::timers::{self, Timer};
use crate::abi::pointer_in;
use crate::handles::Handle;
use crate::heap::Global;
use crate::log::trap;

pub struct Event {
    pub kind: u32,
    pub handle: u32,
    pub payload: u32,
}

impl Event {
    pub const NONE: Self = Self { kind: 0, handle: 0, payload: 0 };
}

/// Each member holds a reference to its set.
pub struct WaitableSet;

pub struct Waitable {
    handle: Cell<u32>,
    set: RefCell<Option<Rc<WaitableSet>>>,
    has_event: Cell<bool>,
    pub role: Role,
}

pub enum Role {
    Timer(Timer),
    End(End),
}

/// The waitables that have an event.
static READY: Global<RefCell<VecDeque<Rc<Waitable>>>> = Global(RefCell::new(VecDeque::new()));

impl Waitable {
    pub fn handle_for(role: Role) -> Handle<Self> {
        let (handle, set, has_event) = Default::default();
        let handle = Handle::new(Self { handle, set, has_event, role });
        handle.get().handle.set(handle.0);
        handle
    }

    /// Gives the waitable an event, unless it has one. Its payload is computed on delivery.
    pub fn notify(self: &Rc<Self>) {
        if !self.has_event.replace(true) {
            READY.0.borrow_mut().push_back(self.clone());
        }
    }

    /// Removes the event, and returns whether there was one.
    pub fn take_event(self: &Rc<Self>) -> bool {
        let had_event = self.has_event.take();
        if had_event {
            READY.0.borrow_mut().retain(|other| !Rc::ptr_eq(other, self));
        }
        had_event
    }

    fn deliver(self: Rc<Self>) -> Event {
        self.has_event.set(false);
        let (kind, payload) = match &self.role {
            Role::Timer(timer) => timer.deliver(),
            Role::End(end) => end.deliver(),
        };
        Event { kind, handle: self.handle.get(), payload }
    }
}

/// Returns the oldest event of a set, without waiting.
fn poll(set: &Rc<WaitableSet>) -> Option<Event> {
    timers::fire_due();
    let is_member = |it: &Rc<Waitable>| it.set.borrow().as_ref().is_some_and(|own| Rc::ptr_eq(own, set));
    let index = READY.0.borrow().iter().position(is_member)?;
    let waitable = READY.0.borrow_mut().remove(index)?;
    Some(waitable.deliver())
}

pub fn wait(set: Handle<WaitableSet>) -> Event {
    let set = set.get();
    loop {
        if let Some(event) = poll(&set) {
            return event;
        }
        super::exit_if_complete();
        if !timers::sleep_until_next() {
            trap("deadlock: the guest waits, but no timer is running, and nothing else can wake it");
        }
    }
}

/// Stores the handle and the payload of an event, and returns its kind.
fn store(Event { kind, handle, payload }: Event, address: u32, memory: u32) -> u32 {
    // SAFETY: `pointer_in` has checked bounds and alignment.
    unsafe { pointer_in(memory, address, 8, 4).cast::<[u32; 2]>().write([handle, payload]) };
    kind
}

#[unsafe(export_name = "waitable-set.wait")]
extern "C" fn wait_for_event(set: Handle<WaitableSet>, address: u32, memory: u32) -> u32 {
    store(wait(set), address, memory)
}

#[unsafe(export_name = "waitable-set.poll")]
extern "C" fn poll_for_event(set: Handle<WaitableSet>, address: u32, memory: u32) -> u32 {
    store(poll(&set.get()).unwrap_or(Event::NONE), address, memory)
}

#[unsafe(export_name = "waitable-set.new")]
extern "C" fn new_set() -> Handle<WaitableSet> {
    Handle::new(WaitableSet)
}

#[unsafe(export_name = "waitable-set.drop")]
extern "C" fn drop_set(set: Handle<WaitableSet>) {
    if Rc::strong_count(&set.take()) > 1 {
        trap("the guest dropped a waitable set that has members");
    }
}

/// The handle 0 stands for no set.
#[unsafe(export_name = "waitable.join")]
extern "C" fn join(waitable: Handle<Waitable>, set: Handle<WaitableSet>) {
    waitable.get().set.replace((set.0 != 0).then(|| set.get()));
}
