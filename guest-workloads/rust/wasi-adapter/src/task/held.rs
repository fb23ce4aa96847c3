//! `HeldValue`: the value of a future, or an entry of a directory, in the adapter's memory.

use alloc::string::String;

use crate::abi::{Lower, Place};
use crate::linker;
use crate::log::trap;
use crate::table::{Kind, Type};
use crate::value::Location;

/// The size of the largest of these types: a `result` with the `error-code` of HTTP.
const WORDS: usize = 5;

/// The default is `ok`, or `ok(none)`, of any `result`.
#[derive(Default)]
pub struct HeldValue {
    /// The value, in the layout of the canonical ABI.
    words: [u64; WORDS],
    /// Its string, with the offset. No such type of WASI has two.
    text: Option<(u32, String)>,
}

impl HeldValue {
    /// Holds a value without lists and strings.
    pub fn of(value: impl Lower) -> Self {
        let mut held = Self::default();
        linker::as_0_3(|| Place::store_in(&mut held.words, value));
        held
    }

    pub fn with_text(self, offset: u32, text: String) -> Self {
        Self { text: Some((offset, text)), ..self }
    }

    pub fn load(ty: &Type, from: Location) -> Self {
        let mut held = Self::default();
        held.bytes(ty).copy_from_slice(from.bytes(ty.size));
        held.text = text_in(ty, from).map(|at| (at.address() - from.address(), at.string().into()));
        held
    }

    pub fn store(mut self, ty: &Type, to: Location) {
        to.bytes(ty.size).copy_from_slice(self.bytes(ty));
        if let Some((offset, text)) = &self.text {
            let len = text.len() as u32;
            to.at(*offset).new_items(1, 1, len).bytes(len).copy_from_slice(text.as_bytes());
        }
    }

    /// Returns the `ok` of a `result` that is aligned to 8 bytes, as those of HTTP are.
    pub fn ok_bits(&self) -> Option<u64> {
        (self.words[0] as u8 == 0).then_some(self.words[1])
    }

    pub fn text(&self) -> Option<&str> {
        self.text.as_ref().map(|(_, text)| &**text)
    }

    fn bytes(&mut self, ty: &Type) -> &mut [u8] {
        // SAFETY: any bytes are valid words.
        let bytes = unsafe { &mut *self.words.as_mut_ptr().cast::<[u8; 8 * WORDS]>() };
        bytes.get_mut(..ty.size as usize).unwrap_or_else(|| trap("the guest gave a value of WASI another type"))
    }
}

/// Returns the place of the first string in a value.
fn text_in(ty: &Type, at: Location) -> Option<Location> {
    match ty.kind {
        Kind::String => Some(at),
        Kind::Record | Kind::Tuple => ty.fields().find_map(|(field, offset)| text_in(field, at.at(offset))),
        Kind::Variant | Kind::Option | Kind::Result => {
            let case = at.case(ty);
            text_in(case.ty?, at.at(case.offset))
        }
        _ => None,
    }
}
