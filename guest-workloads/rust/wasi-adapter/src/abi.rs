//! The guest's memory, and the layout of values in it, as the canonical ABI defines it.

use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::{ptr, slice};

use crate::log::trap;
use crate::{linker, task};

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
        let Layout { size, align } = T::layout();
        value.store(Place(pointer(self.0, size.into(), align)));
    }
}

/// Checked space for one value.
#[derive(Clone, Copy)]
pub struct Place(*mut u8);

impl Place {
    /// Stores a value without lists in the adapter's memory.
    pub fn store_in<T: Lower>(words: &mut [u64], value: T) {
        assert!(T::layout().size as usize <= size_of_val(words));
        value.store(Self(words.as_mut_ptr().cast()));
    }

    /// Stores a field of the value.
    pub fn field(self, offset: u32, value: impl Lower) {
        value.store(Self(self.0.wrapping_add(offset as usize)));
    }

    /// Stores a new `list<u8>`, which the caller must fill.
    pub fn new_bytes(self, len: u64) -> *mut u8 {
        self.new_list(len, u8::layout()).0
    }

    /// Stores a new list, and returns the space for its items.
    fn new_list(self, len: u64, Layout { size, align }: Layout) -> Self {
        let bytes = u32::try_from(len.saturating_mul(size.into()));
        let bytes = bytes.unwrap_or_else(|_| trap("the guest asked for a list of 4 GiB or more"));
        let address = task::aside(|| linker::allocate(align, bytes));
        let items = Self(pointer(address, bytes.into(), align));
        (address, len as u32).store(self);
        items
    }
}

#[derive(Clone, Copy)]
pub struct Layout {
    pub size: u32,
    pub align: u32,
}

impl Layout {
    /// The layout of a list or a string.
    pub const LIST: Self = Self { size: 8, align: 4 };

    /// Returns the first multiple of the alignment that is not below `offset`.
    const fn aligned(self, offset: u32) -> u32 {
        (offset + self.align - 1) & self.align.wrapping_neg()
    }

    /// Returns the layout of a value whose last field ends at `end`.
    const fn padded(end: u32, align: u32) -> Self {
        Self { size: Self { size: end, align }.aligned(end), align }
    }
}

/// A value that a function can return to the guest. Its layout may depend on the version of WASI.
pub trait Lower {
    fn layout() -> Layout;

    fn store(self, place: Place);
}

macro_rules! lower_scalars {
    ($($type:ty),*) => {$(
        impl Lower for $type {
            #[inline(always)]
            fn layout() -> Layout {
                Layout { size: size_of::<Self>() as u32, align: align_of::<Self>() as u32 }
            }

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
            #[inline(always)]
            fn layout() -> $crate::abi::Layout {
                <$layout as $crate::abi::Lower>::layout()
            }

            fn store(self, place: $crate::abi::Place) {
                let $value = self;
                let converted: $layout = $convert;
                $crate::abi::Lower::store(converted, place);
            }
        }
    };
}
pub(crate) use lower_as;

impl<A: Lower, B: Lower> Lower for (A, B) {
    #[inline(always)]
    fn layout() -> Layout {
        let (first, second) = (A::layout(), B::layout());
        Layout::padded(second.aligned(first.size) + second.size, first.align.max(second.align))
    }

    fn store(self, place: Place) {
        place.field(0, self.0);
        place.field(B::layout().aligned(A::layout().size), self.1);
    }
}

impl<T: Lower, E: Lower> Lower for Result<T, E> {
    #[inline(always)]
    fn layout() -> Layout {
        let (ok, error) = (T::layout(), E::layout());
        let align = ok.align.max(error.align);
        Layout::padded(align + ok.size.max(error.size), align)
    }

    fn store(self, place: Place) {
        place.field(0, self.is_err());
        match self {
            Ok(value) => place.field(Self::layout().align, value),
            Err(error) => place.field(Self::layout().align, error),
        }
    }
}

// `none` is the first case.
lower_as!(Option<T> => Result<(), T>, |option| option.map_or(Ok(()), Err), where T: Lower);

impl<T: Lower> Lower for Vec<T> {
    fn layout() -> Layout {
        Layout::LIST
    }

    fn store(self, place: Place) {
        let layout = T::layout();
        let items = place.new_list(self.len() as u64, layout);
        for (index, item) in (0..).zip(self) {
            items.field(index * layout.size, item);
        }
    }
}

impl Lower for &[u8] {
    fn layout() -> Layout {
        Layout::LIST
    }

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

/// A case without a payload. Its type is an enum in WASI 0.2. In 0.3, it is a variant that ends with
/// `other(option<string>)`.
pub struct OpenCase(pub u8);

impl Lower for OpenCase {
    #[inline(always)]
    fn layout() -> Layout {
        if linker::is_0_3() { <(u8, Option<String>)>::layout() } else { u8::layout() }
    }

    fn store(self, place: Place) {
        match linker::is_0_3() {
            true => (self.0, None::<u32>).store(place),
            false => self.0.store(place),
        }
    }
}
