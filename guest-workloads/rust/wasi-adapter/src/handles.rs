//! The table of resources. Handles are numbered as in the canonical ABI: from 1, and the last one
//! that was freed is used first.
//!
//! Resources are reference-counted, so a stream can outlive its descriptor. All components share
//! the table, and one that borrows a resource from another gets a second handle for it.

use alloc::rc::Rc;
use alloc::vec::Vec;
use core::any::Any;
use core::cell::RefCell;
use core::marker::PhantomData;
use core::mem;

use crate::abi::lower_as;
use crate::heap::Global;
use crate::log::trap;
use crate::task;

/// Most resources that a guest holds at once; eight for each of the world's descriptors.
const HANDLES_MAX: usize = 8_192;

enum Slot {
    Used(Rc<dyn Any>),
    /// Holds the next free handle, or 0.
    Free(u32),
}

struct Table {
    slots: Vec<Slot>,
    first_free: u32,
}

static TABLE: Global<RefCell<Table>> = Global(RefCell::new(Table { slots: Vec::new(), first_free: 0 }));

/// The guest's number for a resource of type `T`.
#[repr(transparent)]
pub struct Handle<T>(pub u32, PhantomData<T>);

impl<T> Clone for Handle<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Handle<T> {}

lower_as!(Handle<T> => u32, |handle| handle.0, where T: Any);

impl<T: Any> Handle<T> {
    pub fn new(resource: T) -> Self {
        Self::of(insert(Rc::new(resource)))
    }

    pub const fn of(number: u32) -> Self {
        Self(number, PhantomData)
    }

    /// Borrows the resource. Traps if the guest does not hold it, or if it has another type.
    pub fn get(self) -> Rc<T> {
        let resource = find(self.0).downcast();
        resource.unwrap_or_else(|_| trap("the guest passed a handle of another resource type"))
    }

    /// Takes the resource from the guest.
    pub fn take(self) -> Rc<T> {
        let resource = self.get();
        remove(self.0);
        resource
    }
}

pub fn insert(resource: Rc<dyn Any>) -> u32 {
    let Table { slots, first_free } = &mut *TABLE.0.borrow_mut();
    let handle = *first_free;
    if handle == 0 {
        if slots.len() == HANDLES_MAX {
            trap("the guest holds more than 8192 resources, streams and timers; use fewer at a time");
        }
        slots.push(Slot::Used(resource));
        return slots.len() as u32;
    }
    if let Slot::Free(next) = mem::replace(&mut slots[handle as usize - 1], Slot::Used(resource)) {
        *first_free = next;
    }
    handle
}

pub fn find(handle: u32) -> Rc<dyn Any> {
    match TABLE.0.borrow().slots.get((handle as usize).wrapping_sub(1)) {
        Some(Slot::Used(resource)) => resource.clone(),
        _ => trap("the guest passed a handle that it does not hold"),
    }
}

fn remove(handle: u32) {
    let Table { slots, first_free } = &mut *TABLE.0.borrow_mut();
    slots[handle as usize - 1] = Slot::Free(mem::replace(first_free, handle));
}

/// `resource.drop` for a type that the calling component defines.
#[unsafe(export_name = "drop_own_resource")]
extern "C" fn drop_own_resource(handle: u32) {
    // A destructor may use the table, so it must run after the removal.
    let _resource = find(handle);
    remove(handle);
}

/// `resource.drop` for any other type.
#[unsafe(export_name = "drop_resource")]
extern "C" fn drop_resource(handle: u32) {
    task::aside(|| drop_own_resource(handle));
}
