//! Variants of `wasi:http/types`.

use alloc::string::String;

use crate::abi::{self, Layout, Lower, Place};

pub const METHODS: &[&str] = &["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];
pub const SCHEMES: &[&str] = &["http", "https"];

/// A `method` or a `scheme`: one case for each known name, and then `other(string)`.
pub struct Named(pub &'static [&'static str], pub String);

/// Returns the name in a flat [`Named`].
pub fn name_of(known: &[&str], case: u32, address: u32, len: u32) -> String {
    let name = known.get(abi::case(case, known.len() as u32 + 1) as usize);
    name.copied().unwrap_or_else(|| abi::string(address, len)).into()
}

impl Lower for Named {
    fn layout() -> Layout {
        <(u8, String)>::layout()
    }

    fn store(self, place: Place) {
        match self.0.iter().position(|known| *known == self.1) {
            Some(case) => (case as u8).store(place),
            None => (self.0.len() as u8, self.1).store(place),
        }
    }
}

/// The cases of `error-code` that the adapter returns.
pub enum HttpError {
    RequestDenied,
    RequestBodySize(u64),
    ResponseBodySize(u64),
}

impl Lower for HttpError {
    fn layout() -> Layout {
        Layout { size: 32, align: 8 }
    }

    fn store(self, place: Place) {
        match self {
            Self::RequestDenied => 15_u8.store(place),
            Self::RequestBodySize(bytes) => (17_u8, Some(bytes)).store(place),
            Self::ResponseBodySize(bytes) => (28_u8, Some(bytes)).store(place),
        }
    }
}
