//! The guest's memory, and the layout of values in it, as the canonical ABI defines it.

use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::{ptr, slice};

use crate::linker;
use crate::log::trap;

const PAGE_BYTES: u64 = 65_536;

/// Translates an address in a guest's memory. Traps unless it is aligned, and `bytes` fit behind it.
pub fn pointer_in(memory: u32, address: u32, bytes: u64, align: u32) -> *mut u8 {
    if address & (align - 1) != 0 {
        trap("the guest passed a pointer that is not aligned");
    }
    if u64::from(address) + bytes > u64::from(linker::memory_pages(memory)) * PAGE_BYTES {
        trap("the guest passed a pointer outside its memory");
    }
    ptr::with_exposed_provenance_mut((linker::memory_base(memory) + address) as usize)
}

/// Translates an address of the guest that has called the adapter.
fn pointer(address: u32, bytes: u64, align: u32) -> *mut u8 {
    pointer_in(linker::current_memory(), address, bytes, align)
}

/// Returns a list in the guest's memory. `T` must consist of integers. The guest's `realloc` can
/// change the list, so callers read it before they store a result.
pub fn list<'a, T: Copy>(address: u32, len: u32) -> &'a [T] {
    let bytes = u64::from(len) * size_of::<T>() as u64;
    // SAFETY: `pointer` has checked bounds and alignment.
    unsafe { slice::from_raw_parts(pointer(address, bytes, align_of::<T>() as u32).cast(), len as usize) }
}

pub fn string<'a>(address: u32, len: u32) -> &'a str {
    str::from_utf8(list(address, len)).unwrap_or_else(|_| trap("the guest passed a string that is not UTF-8"))
}

/// Returns the case of a variant that has `count` cases.
pub fn case(discriminant: u32, count: u32) -> u32 {
    if discriminant >= count {
        trap("the guest passed a variant with an unknown case");
    }
    discriminant
}

/// Returns whether an `option` has a value.
pub fn is_some(discriminant: u32) -> bool {
    case(discriminant, 2) == 1
}

/// The address for the result of a function.
#[repr(transparent)]
pub struct Out<T>(u32, PhantomData<T>);

impl<T: Lower> Out<T> {
    pub fn set(self, value: T) {
        value.store(Place(pointer(self.0, T::SIZE.into(), T::ALIGN)));
    }
}

/// Checked space for one value in the guest's memory.
#[derive(Clone, Copy)]
pub struct Place(*mut u8);

impl Place {
    /// Stores a field of the value.
    pub fn field(self, offset: u32, value: impl Lower) {
        value.store(Self(self.0.wrapping_add(offset as usize)));
    }

    /// Stores a new `list<u8>`, which the caller must fill.
    pub fn new_bytes(self, len: u64) -> *mut u8 {
        self.new_list(len, 1, 1).0
    }

    /// Stores a new list, and returns the space for its items.
    fn new_list(self, len: u64, item_bytes: u32, align: u32) -> Self {
        let bytes = u32::try_from(len.saturating_mul(item_bytes.into()));
        let bytes = bytes.unwrap_or_else(|_| trap("the guest asked for a list of 4 GiB or more"));
        let address = linker::allocate(align, bytes);
        let items = Self(pointer(address, bytes.into(), align));
        (address, len as u32).store(self);
        items
    }
}

/// A value that a function can return to the guest.
pub trait Lower {
    const ALIGN: u32;
    const SIZE: u32;

    fn store(self, place: Place);
}

macro_rules! lower_scalars {
    ($($type:ty),*) => {$(
        impl Lower for $type {
            const ALIGN: u32 = align_of::<Self>() as u32;
            const SIZE: u32 = size_of::<Self>() as u32;

            fn store(self, place: Place) {
                // SAFETY: a place has the size and the alignment of its value.
                unsafe { place.0.cast::<Self>().write(self) }
            }
        }
    )*};
}

lower_scalars!((), bool, u8, u32, u64);

/// Implements [`Lower`] for a type through a conversion to another type with the same layout.
macro_rules! lower_as {
    ($type:ty => $layout:ty, |$value:ident| $convert:expr $(, where $($generics:tt)*)?) => {
        impl$(<$($generics)*>)? $crate::abi::Lower for $type {
            const ALIGN: u32 = <$layout as $crate::abi::Lower>::ALIGN;
            const SIZE: u32 = <$layout as $crate::abi::Lower>::SIZE;

            fn store(self, place: $crate::abi::Place) {
                let $value = self;
                let converted: $layout = $convert;
                $crate::abi::Lower::store(converted, place);
            }
        }
    };
}
pub(crate) use lower_as;

const fn max(a: u32, b: u32) -> u32 {
    if a > b { a } else { b }
}

impl<A: Lower, B: Lower> Lower for (A, B) {
    const ALIGN: u32 = max(A::ALIGN, B::ALIGN);
    const SIZE: u32 = (A::SIZE.next_multiple_of(B::ALIGN) + B::SIZE).next_multiple_of(Self::ALIGN);

    fn store(self, place: Place) {
        place.field(0, self.0);
        place.field(A::SIZE.next_multiple_of(B::ALIGN), self.1);
    }
}

impl<T: Lower, E: Lower> Lower for Result<T, E> {
    const ALIGN: u32 = max(T::ALIGN, E::ALIGN);
    const SIZE: u32 = (Self::ALIGN + max(T::SIZE, E::SIZE)).next_multiple_of(Self::ALIGN);

    fn store(self, place: Place) {
        place.field(0, self.is_err());
        match self {
            Ok(value) => place.field(Self::ALIGN, value),
            Err(error) => place.field(Self::ALIGN, error),
        }
    }
}

// `none` is the first case.
lower_as!(Option<T> => Result<(), T>, |option| option.map_or(Ok(()), Err), where T: Lower);

impl<T: Lower> Lower for Vec<T> {
    const ALIGN: u32 = 4;
    const SIZE: u32 = 8;

    fn store(self, place: Place) {
        let items = place.new_list(self.len() as u64, T::SIZE, T::ALIGN);
        for (index, item) in (0..).zip(self) {
            items.field(index * T::SIZE, item);
        }
    }
}

impl Lower for &[u8] {
    const ALIGN: u32 = 4;
    const SIZE: u32 = 8;

    fn store(self, place: Place) {
        // SAFETY: the new list has this length, and the bytes are in the adapter's memory.
        unsafe { place.new_bytes(self.len() as u64).copy_from(self.as_ptr(), self.len()) };
    }
}

/// A `list<u8>` that is copied at once.
pub struct Bytes(pub Vec<u8>);

lower_as!(Bytes => &[u8], |bytes| &bytes.0);
lower_as!(&str => &[u8], |text| text.as_bytes());
lower_as!(String => &[u8], |text| text.as_bytes());
