//! Types and functions, as the linker describes them. `host/link/table.rs` writes these structures
//! into `TABLE`, so each field is one word.

use alloc::format;
use core::cell::UnsafeCell;
use core::ops::Deref;
use core::slice;

use crate::heap::Global;
use crate::log::trap;

#[unsafe(export_name = "table")]
static TABLE: Global<UnsafeCell<[u32; 64 << 10]>> = Global(UnsafeCell::new([0; _]));

/// Items in the table.
#[repr(C)]
pub struct List<T>(*const T, usize);

impl<T> Deref for List<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        // SAFETY: the linker has written so many items there.
        unsafe { slice::from_raw_parts(self.0, self.1) }
    }
}

#[repr(transparent)]
pub struct Name(List<u8>);

impl Name {
    pub fn as_str(&self) -> &str {
        // SAFETY: the linker has copied a string.
        unsafe { str::from_utf8_unchecked(&self.0) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
#[expect(dead_code, reason = "the linker writes the values")]
pub enum Kind {
    Bool,
    Signed,
    Unsigned,
    Float,
    Char,
    String,
    List,
    Record,
    Tuple,
    /// Also an enum.
    Variant,
    Option,
    Result,
    Flags,
    /// Also a stream or a future.
    Own,
    Borrow,
    /// A list whose item is a tuple of a key and a value.
    Map,
}

/// A type of WIT.
#[repr(C)]
pub struct Type {
    pub kind: Kind,
    pub size: u32,
    pub align: u32,
    /// Number of its flat values.
    pub flat: u32,
    /// The fields, the cases or the flags; or the item of a list.
    pub members: List<Member>,
}

#[repr(C)]
pub struct Member {
    pub name: Name,
    pub ty: Option<&'static Type>,
    pub offset: u32,
}

impl Type {
    /// Returns the type and the offset of each field.
    pub fn fields(&self) -> impl Iterator<Item = (&'static Type, u32)> {
        self.members.iter().filter_map(|member| Some((member.ty?, member.offset)))
    }

    /// Returns the type of a list's items, or of an option's value.
    pub fn item(&self) -> &'static Type {
        self.field(0).0
    }

    pub fn field(&self, index: usize) -> (&'static Type, u32) {
        self.fields().nth(index).expect("the kind has so many")
    }

    pub const fn is_text(&self) -> bool {
        matches!(self.kind, Kind::String | Kind::Char)
    }

    /// Returns the size of a variant's discriminant.
    pub fn case_bytes(&self) -> u32 {
        if self.members.len() <= 256 { 1 } else { 2 }
    }
}

/// One side of a call: a component instance, and the canonical options of its function.
#[repr(C)]
pub struct Guest {
    pub instance: u32,
    pub memory: u32,
    pub realloc: u32,
}

/// A function that a component has lifted. Core functions are indices; 0 is none.
#[repr(C)]
pub struct Function {
    pub guest: Guest,
    pub core: u32,
    pub post_return: u32,
    /// A record.
    pub parameters: &'static Type,
    /// A tuple of at most one field.
    pub result: &'static Type,
    /// Continues an async function.
    pub callback: u32,
}

/// A resource type that a component defines.
#[repr(C)]
pub struct ResourceType {
    pub instance: u32,
    pub destructor: u32,
}

#[repr(C)]
pub struct Export {
    pub name: Name,
    /// `None` if it takes or returns handles.
    pub function: Option<&'static Function>,
}

/// Takes the place of each import that the node lacks.
#[unsafe(export_name = "missing_import")]
extern "C" fn missing_import(name: &Name) {
    trap(&format!("the guest called `{}`, which the node does not provide", name.as_str()));
}
