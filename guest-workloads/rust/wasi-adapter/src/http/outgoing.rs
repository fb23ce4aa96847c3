//! Requests to other servers. A guest can build one, and is denied when it sends it. In WASI 0.3, a
//! handler's own request has this type too. A setter returns whether it has failed.

use alloc::rc::Rc;
use alloc::string::String;
use core::cell::{Cell, RefCell};

use super::body::{Body, Destination, OutgoingBody};
use super::fields::{FieldList, Fields, is_token};
use super::options::{Options, RequestOptions};
use super::parse::Head;
use super::streamed::BodyStreams;
use super::variants::{HttpError, METHODS, Named, SCHEMES, name_of};
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::sockets::note_denial;

pub struct OutgoingRequest {
    method: RefCell<String>,
    scheme: RefCell<Option<String>>,
    authority: RefCell<Option<String>>,
    path_with_query: RefCell<Option<String>>,
    fields: FieldList,
    body: Rc<Body>,
    pub streams: Cell<Option<BodyStreams>>,
    pub options: Option<Rc<RequestOptions>>,
}

pub type Request = Handle<OutgoingRequest>;

impl OutgoingRequest {
    pub fn new(fields: FieldList, streams: Option<BodyStreams>, options: Option<Rc<RequestOptions>>) -> Self {
        let (method, body) = (RefCell::new("GET".into()), Body::new(Destination::Nowhere, &fields));
        let (scheme, authority, path_with_query) = Default::default();
        Self { method, scheme, authority, path_with_query, fields, body, streams: Cell::new(streams), options }
    }

    pub fn received(head: Head, streams: BodyStreams) -> Self {
        let parts = [head.scheme, head.authority, head.path_with_query];
        let [scheme, authority, path_with_query] = parts.map(|part| RefCell::new(Some(part)));
        let method = RefCell::new(head.method);
        Self { method, scheme, authority, path_with_query, ..Self::new(head.fields, Some(streams), None) }
    }
}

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
    Handle::new(OutgoingRequest::new(fields.take().read(FieldList::clone), None, None))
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
