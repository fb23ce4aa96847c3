//! Resources that a component defines.

use core::ptr;

use crate::handles::{self, Handle};
use crate::linker;
use crate::log::trap;
use crate::table::{Guest, ResourceType};

struct GuestResource {
    ty: &'static ResourceType,
    representation: u32,
}

impl Drop for GuestResource {
    fn drop(&mut self) {
        if self.ty.destructor != 0 {
            linker::call_with(self.ty.destructor, &[self.representation.into()]);
        }
    }
}

#[unsafe(export_name = "new_resource")]
extern "C" fn new(representation: u32, ty: &'static ResourceType) -> Handle<GuestResource> {
    Handle::new(GuestResource { ty, representation })
}

#[unsafe(export_name = "resource_representation")]
extern "C" fn representation(handle: Handle<GuestResource>, ty: &'static ResourceType) -> u32 {
    let resource = handle.get();
    if !ptr::eq(resource.ty, ty) {
        trap("the guest passed a handle of another resource type");
    }
    resource.representation
}

/// Returns what `borrower` gets for a borrowed handle: the representation if it defines the type.
pub fn lend(handle: u32, borrower: &Guest) -> u32 {
    let resource = handles::find(handle);
    match resource.downcast_ref::<GuestResource>() {
        Some(own) if own.ty.instance == borrower.instance => own.representation,
        _ => handles::insert(resource),
    }
}
