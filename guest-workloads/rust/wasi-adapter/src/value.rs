//! Values of any type, in the memory of any component. A call of `realloc` can move the memories,
//! so an address is translated at each access.

use core::cell::UnsafeCell;
use core::{ptr, slice};

use crate::abi::{self, pointer_in};
use crate::linker::{FLAT_MAX, call_with};
use crate::log::trap;
use crate::table::{Guest, Kind, Member, Type};
use crate::{resources, task};

/// The place of a value, whose lists and strings are in the memory of `guest`.
#[derive(Clone, Copy)]
pub struct Location {
    pub guest: &'static Guest,
    address: u32,
    /// Whether the value itself is in a [`Scratch`].
    is_local: bool,
}

/// Space for a value that is passed as flat values, with its padding.
pub struct Scratch(UnsafeCell<[u64; 2 * FLAT_MAX]>);

impl Scratch {
    pub const fn new() -> Self {
        Self(UnsafeCell::new([0; _]))
    }

    /// The location is valid while the scratch lives.
    pub fn of(&self, guest: &'static Guest) -> Location {
        Location { guest, address: self.0.get().expose_provenance() as u32, is_local: true }
    }
}

impl Location {
    /// Returns the location of `count` values. Traps unless they are in the guest's memory.
    pub fn of(guest: &'static Guest, address: u32, size: u32, align: u32, count: u32) -> Self {
        pointer_in(guest.memory, address, u64::from(size) * u64::from(count), align);
        Self { guest, address, is_local: false }
    }

    /// Lets the guest allocate `count` values.
    pub fn allocate(guest: &'static Guest, size: u32, align: u32, count: u32) -> Self {
        let bytes = size.checked_mul(count).unwrap_or_else(|| trap("a list has 4 GiB or more"));
        let address = task::aside(|| call_with(guest.realloc, &[0, 0, align.into(), bytes.into()]));
        Self::of(guest, address as u32, size, align, count)
    }

    pub const fn address(self) -> u32 {
        self.address
    }

    pub const fn at(self, offset: u32) -> Self {
        Self { address: self.address + offset, ..self }
    }

    /// Returns the bytes here. They are valid until guest code runs.
    pub fn bytes<'a>(self, len: u32) -> &'a mut [u8] {
        let start = match self.is_local {
            true => ptr::with_exposed_provenance_mut(self.address as usize),
            false => pointer_in(self.guest.memory, self.address, len.into(), 1),
        };
        // SAFETY: `pointer_in` has checked the bounds, and a scratch fits each flat type.
        unsafe { slice::from_raw_parts_mut(start, len as usize) }
    }

    pub fn load(self, size: u32) -> u64 {
        self.bytes(size).iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte))
    }

    pub fn store(self, size: u32, bits: u64) {
        self.bytes(size).iter_mut().zip(bits.to_le_bytes()).for_each(|(to, byte)| *to = byte);
    }

    /// Loads a signed integer.
    pub fn signed(self, size: u32) -> i64 {
        let unused = 64 - 8 * size;
        (self.load(size) << unused).cast_signed() >> unused
    }

    pub fn char(self) -> char {
        char::from_u32(self.load(4) as u32).unwrap_or_else(|| trap("the guest passed a char that is not Unicode"))
    }

    /// Returns the first item and the length of the list here.
    pub fn items(self, size: u32, align: u32) -> (Self, u32) {
        let count = self.at(4).load(4) as u32;
        (Self::of(self.guest, self.load(4) as u32, size, align, count), count)
    }

    /// Stores a new list here, and returns its first item.
    pub fn new_items(self, size: u32, align: u32, count: u32) -> Self {
        let items = Self::allocate(self.guest, size, align, count);
        self.store(8, u64::from(count) << 32 | u64::from(items.address));
        items
    }

    /// Returns the string here. It is valid until guest code runs.
    pub fn string<'a>(self) -> &'a str {
        let (start, len) = self.items(1, 1);
        str::from_utf8(start.bytes(len)).unwrap_or_else(|_| trap("the guest passed a string that is not UTF-8"))
    }

    /// Returns the case of the variant here.
    pub fn case(self, ty: &Type) -> &Member {
        case_of(ty, self.load(ty.case_bytes()))
    }
}

fn case_of(ty: &Type, discriminant: u64) -> &Member {
    &ty.members[abi::case(discriminant as u32, ty.members.len() as u32) as usize]
}

/// Stores the value whose flat values begin `flat`.
pub fn from_flat(ty: &Type, flat: &[u64], to: Location) {
    match ty.kind {
        Kind::Bool => to.store(1, (flat[0] as u32 != 0).into()),
        Kind::String | Kind::List | Kind::Map => to.store(8, flat[1] << 32 | u64::from(flat[0] as u32)),
        Kind::Record | Kind::Tuple => {
            ty.fields().fold(flat, |flat, (field, offset)| {
                from_flat(field, flat, to.at(offset));
                &flat[field.flat as usize..]
            });
        }
        Kind::Variant | Kind::Option | Kind::Result => {
            let case = case_of(ty, flat[0]);
            to.store(ty.case_bytes(), flat[0]);
            case.ty.inspect(|payload| from_flat(payload, &flat[1..], to.at(case.offset)));
        }
        _ => to.store(ty.size, flat[0]),
    }
}

/// Writes the flat values of a value to the start of `flat`, which must be zeros.
pub fn to_flat(ty: &Type, from: Location, flat: &mut [u64]) {
    match ty.kind {
        Kind::Signed if ty.size < 8 => flat[0] = (from.signed(ty.size) as u32).into(),
        Kind::String | Kind::List | Kind::Map => (flat[0], flat[1]) = (from.load(4), from.at(4).load(4)),
        Kind::Record | Kind::Tuple => {
            ty.fields().fold(flat, |flat, (field, offset)| {
                to_flat(field, from.at(offset), flat);
                &mut flat[field.flat as usize..]
            });
        }
        Kind::Variant | Kind::Option | Kind::Result => {
            let case = from.case(ty);
            flat[0] = from.load(ty.case_bytes());
            case.ty.inspect(|payload| to_flat(payload, from.at(case.offset), &mut flat[1..]));
        }
        _ => flat[0] = from.load(ty.size),
    }
}

/// Copies a value from one component to another.
pub fn copy(ty: &Type, from: Location, to: Location) {
    match ty.kind {
        Kind::Signed | Kind::Unsigned | Kind::Float | Kind::Own => to.store(ty.size, from.load(ty.size)),
        Kind::Bool => to.store(1, (from.load(1) != 0).into()),
        Kind::Char => to.store(4, from.char().into()),
        Kind::Flags => to.store(ty.size, from.load(ty.size) & ((1 << ty.members.len()) - 1)),
        Kind::Borrow => to.store(4, resources::lend(from.load(4) as u32, to.guest).into()),
        Kind::String => {
            let len = from.string().len() as u32;
            copy_bytes(from.items(1, 1).0, to.new_items(1, 1, len), len);
        }
        Kind::List | Kind::Map => {
            let item = ty.item();
            let (from, count) = from.items(item.size, item.align);
            copy_items(item, from, to.new_items(item.size, item.align, count), count);
        }
        Kind::Record | Kind::Tuple => ty.fields().for_each(|(field, at)| copy(field, from.at(at), to.at(at))),
        Kind::Variant | Kind::Option | Kind::Result => {
            let case = from.case(ty);
            to.store(ty.case_bytes(), from.load(ty.case_bytes()));
            case.ty.inspect(|payload| copy(payload, from.at(case.offset), to.at(case.offset)));
        }
    }
}

pub fn copy_items(item: &Type, from: Location, to: Location, count: u32) {
    match item.kind {
        Kind::Signed | Kind::Unsigned | Kind::Float => copy_bytes(from, to, count * item.size),
        _ => (0..count).map(|index| index * item.size).for_each(|at| copy(item, from.at(at), to.at(at))),
    }
}

fn copy_bytes(from: Location, to: Location, len: u32) {
    let from = from.bytes(len).as_ptr();
    // SAFETY: both have `len` bytes. They may overlap, if the two sides share a memory.
    unsafe { ptr::copy(from, to.bytes(len).as_mut_ptr(), len as usize) };
}
