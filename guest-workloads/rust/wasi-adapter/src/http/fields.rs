//! Header fields. Names are stored in lower case.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;

use crate::abi::{self, Bytes, OpenCase, Out, lower_as};
use crate::handles::Handle;

/// Fields that describe a connection. A guest neither sees nor sets them, as in wasmtime.
const FORBIDDEN: [&str; 9] = [
    "connection",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "transfer-encoding",
    "upgrade",
];

#[derive(Clone, Default)]
pub struct FieldList(pub Vec<(String, Vec<u8>)>);

pub enum Fields {
    Mutable(RefCell<FieldList>),
    Immutable(FieldList),
}

#[derive(Clone, Copy)]
enum HeaderError {
    InvalidSyntax,
    Forbidden,
    Immutable,
}

lower_as!(HeaderError => OpenCase, |error| OpenCase(error as u8));

type FieldsOut<T> = Out<Result<T, HeaderError>>;

/// Returns whether `text` is a token of RFC 9110, as a method and a field name must be.
pub fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

pub fn is_value(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == b'\t' || !byte.is_ascii_control())
}

pub fn is_forbidden(name: &str) -> bool {
    FORBIDDEN.iter().any(|forbidden| forbidden.eq_ignore_ascii_case(name))
}

fn check(name: &str, value: &[u8]) -> Result<(), HeaderError> {
    if !is_token(name) || !is_value(value) {
        return Err(HeaderError::InvalidSyntax);
    }
    if is_forbidden(name) { Err(HeaderError::Forbidden) } else { Ok(()) }
}

impl FieldList {
    pub fn values(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let named = self.0.iter().filter(move |(known, _)| known.eq_ignore_ascii_case(name));
        named.map(|(_, value)| &value[..])
    }

    pub fn push(&mut self, name: &str, value: &[u8]) {
        self.0.push((name.to_ascii_lowercase(), value.to_vec()));
    }

    /// Returns the `content-length`; an error if it is no number, or has different values.
    pub fn content_length(&self) -> Result<Option<u64>, ()> {
        let mut values = self.values("content-length");
        let Some(first) = values.next() else { return Ok(None) };
        let length = str::from_utf8(first).ok().and_then(|text| text.parse().ok());
        length.filter(|_| values.all(|other| other == first)).map(Some).ok_or(())
    }

    /// Returns a copy that the guest cannot change.
    pub fn view(&self) -> Handle<Fields> {
        Handle::new(Fields::Immutable(self.clone()))
    }

    fn into_handle(self) -> Handle<Fields> {
        Handle::new(Fields::Mutable(RefCell::new(self)))
    }
}

impl Fields {
    pub fn read<T>(&self, read: impl FnOnce(&FieldList) -> T) -> T {
        match self {
            Self::Mutable(list) => read(&list.borrow()),
            Self::Immutable(list) => read(list),
        }
    }

    fn copies(&self, name: &str) -> Vec<Bytes> {
        self.read(|list| list.values(name).map(|value| Bytes(value.to_vec())).collect())
    }

    /// Replaces all values of a name.
    fn set(&self, name: &str, values: &[[u32; 2]]) -> Result<(), HeaderError> {
        let values = values.iter().map(|[address, len]| abi::list(*address, *len));
        values.clone().chain([&[][..]]).try_for_each(|value| check(name, value))?;
        let mut list = self.mutable()?.borrow_mut();
        list.0.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
        values.for_each(|value| list.push(name, value));
        Ok(())
    }

    const fn mutable(&self) -> Result<&RefCell<FieldList>, HeaderError> {
        match self {
            Self::Mutable(list) => Ok(list),
            Self::Immutable(_) => Err(HeaderError::Immutable),
        }
    }
}

#[unsafe(export_name = "wasi:http/types#[constructor]fields")]
extern "C" fn new() -> Handle<Fields> {
    FieldList::default().into_handle()
}

#[unsafe(export_name = "wasi:http/types#[static]fields.from-list")]
extern "C" fn from_list(address: u32, len: u32, out: FieldsOut<Handle<Fields>>) {
    let mut list = FieldList::default();
    let push = |[name, name_len, value, value_len]: &[u32; 4]| {
        let (name, value) = (abi::string(*name, *name_len), abi::list(*value, *value_len));
        check(name, value).map(|()| list.push(name, value))
    };
    let pushed = abi::list(address, len).iter().try_for_each(push);
    out.set(pushed.map(|()| list.into_handle()));
}

#[unsafe(export_name = "wasi:http/types#[method]fields.get")]
extern "C" fn get(fields: Handle<Fields>, name: u32, len: u32, out: Out<Vec<Bytes>>) {
    out.set(fields.get().copies(abi::string(name, len)));
}

#[unsafe(export_name = "wasi:http/types@0.3#[method]fields.get-and-delete")]
extern "C" fn get_and_delete(fields: Handle<Fields>, name: u32, len: u32, out: FieldsOut<Vec<Bytes>>) {
    let (fields, name) = (fields.get(), abi::string(name, len));
    let values = fields.copies(name);
    out.set(fields.set(name, &[]).map(|()| values));
}

#[unsafe(export_name = "wasi:http/types#[method]fields.has")]
extern "C" fn has(fields: Handle<Fields>, name: u32, len: u32) -> bool {
    fields.get().read(|list| list.values(abi::string(name, len)).next().is_some())
}

#[unsafe(export_name = "wasi:http/types#[method]fields.set")]
extern "C" fn set(fields: Handle<Fields>, name: u32, len: u32, values: u32, count: u32, out: FieldsOut<()>) {
    out.set(fields.get().set(abi::string(name, len), abi::list(values, count)));
}

#[unsafe(export_name = "wasi:http/types#[method]fields.delete")]
extern "C" fn delete(fields: Handle<Fields>, name: u32, len: u32, out: FieldsOut<()>) {
    out.set(fields.get().set(abi::string(name, len), &[]));
}

#[unsafe(export_name = "wasi:http/types#[method]fields.append")]
extern "C" fn append(fields: Handle<Fields>, name: u32, len: u32, value: u32, value_len: u32, out: FieldsOut<()>) {
    let (fields, name, value) = (fields.get(), abi::string(name, len), abi::list(value, value_len));
    let list = check(name, value).and_then(|()| fields.mutable());
    out.set(list.map(|list| list.borrow_mut().push(name, value)));
}

#[unsafe(export_name = "wasi:http/types#[method]fields.entries")]
extern "C" fn entries(fields: Handle<Fields>, out: Out<Vec<(String, Bytes)>>) {
    let entries = fields.get().read(FieldList::clone).0;
    out.set(entries.into_iter().map(|(name, value)| (name, Bytes(value))).collect());
}

#[unsafe(export_name = "wasi:http/types#[method]fields.clone")]
extern "C" fn clone(fields: Handle<Fields>) -> Handle<Fields> {
    fields.get().read(FieldList::clone).into_handle()
}
