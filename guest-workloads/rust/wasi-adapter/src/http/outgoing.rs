//! Requests to other servers. A guest can build one, and is denied when it sends it. A setter
//! returns whether it has failed.

use alloc::rc::Rc;
use alloc::string::String;
use core::cell::{Cell, RefCell};

use super::body::{Body, Destination, OutgoingBody};
use super::fields::{FieldList, Fields, is_token};
use super::variants::{HttpError, METHODS, Named, SCHEMES, name_of};
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::sockets::note_denial;

struct OutgoingRequest {
    method: RefCell<String>,
    scheme: RefCell<Option<String>>,
    authority: RefCell<Option<String>>,
    path_with_query: RefCell<Option<String>>,
    fields: FieldList,
    body: Rc<Body>,
}

/// The timeouts to connect, for the first byte, and between bytes.
#[derive(Default)]
struct RequestOptions([Cell<Option<u64>>; 3]);

type Request = Handle<OutgoingRequest>;
type Options = Handle<RequestOptions>;

/// Sets a part of the URI, unless it has a space or a control character.
fn set_part(part: &RefCell<Option<String>>, value: Option<String>) -> bool {
    let is_invalid = value.iter().flat_map(|text| text.bytes()).any(|byte| byte <= b' ');
    if !is_invalid {
        part.replace(value);
    }
    is_invalid
}

#[unsafe(export_name = "wasi:http/outgoing-handler#handle")]
extern "C" fn handle(request: Request, has_options: u32, options: Options, out: Out<Result<u32, HttpError>>) {
    request.take();
    abi::is_some(has_options).then(|| options.take());
    note_denial();
    out.set(Err(HttpError::RequestDenied));
}

#[unsafe(export_name = "wasi:http/types#[constructor]outgoing-request")]
extern "C" fn new(fields: Handle<Fields>) -> Request {
    let fields = fields.take().read(FieldList::clone);
    let (method, body) = (RefCell::new("GET".into()), Body::new(Destination::Nowhere, &fields));
    let (scheme, authority, path_with_query) = Default::default();
    Handle::new(OutgoingRequest { method, scheme, authority, path_with_query, fields, body })
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.body")]
extern "C" fn body(request: Request, out: Out<Result<Handle<OutgoingBody>, ()>>) {
    out.set(request.get().body.take());
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.headers")]
extern "C" fn headers(request: Request) -> Handle<Fields> {
    request.get().fields.view()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.method")]
extern "C" fn method(request: Request, out: Out<Named>) {
    out.set(Named(METHODS, request.get().method.clone().into_inner()));
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.set-method")]
extern "C" fn set_method(request: Request, case: u32, name: u32, len: u32) -> bool {
    let (request, method) = (request.get(), name_of(METHODS, case, name, len));
    is_token(&method).then(|| request.method.replace(method)).is_none()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.scheme")]
extern "C" fn scheme(request: Request, out: Out<Option<Named>>) {
    out.set(request.get().scheme.clone().into_inner().map(|name| Named(SCHEMES, name)));
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.set-scheme")]
extern "C" fn set_scheme(request: Request, some: u32, case: u32, name: u32, len: u32) -> bool {
    set_part(&request.get().scheme, abi::is_some(some).then(|| name_of(SCHEMES, case, name, len)))
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.authority")]
extern "C" fn authority(request: Request, out: Out<Option<String>>) {
    out.set(request.get().authority.clone().into_inner());
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.set-authority")]
extern "C" fn set_authority(request: Request, some: u32, text: u32, len: u32) -> bool {
    set_part(&request.get().authority, abi::is_some(some).then(|| abi::string(text, len).into()))
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.path-with-query")]
extern "C" fn path_with_query(request: Request, out: Out<Option<String>>) {
    out.set(request.get().path_with_query.clone().into_inner());
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-request.set-path-with-query")]
extern "C" fn set_path_with_query(request: Request, some: u32, text: u32, len: u32) -> bool {
    let path = abi::is_some(some).then(|| abi::string(text, len).into());
    set_part(&request.get().path_with_query, path)
}

#[unsafe(export_name = "wasi:http/types#[constructor]request-options")]
extern "C" fn new_options() -> Options {
    Handle::new(RequestOptions::default())
}

macro_rules! timeouts {
    ($($index:literal = $name:literal),*) => {$(
        const _: () = {
            #[unsafe(export_name = concat!("wasi:http/types#[method]request-options.", $name))]
            extern "C" fn get(options: Options, out: Out<Option<u64>>) {
                out.set(options.get().0[$index].get());
            }

            #[unsafe(export_name = concat!("wasi:http/types#[method]request-options.set-", $name))]
            extern "C" fn set(options: Options, some: u32, ns: u64) -> bool {
                options.get().0[$index].set(abi::is_some(some).then_some(ns));
                false
            }
        };
    )*};
}

timeouts!(0 = "connect-timeout", 1 = "first-byte-timeout", 2 = "between-bytes-timeout");
