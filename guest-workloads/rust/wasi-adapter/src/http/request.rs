//! The request, as resources.

use alloc::rc::Rc;
use alloc::string::String;
use core::cell::Cell;

use super::fields::Fields;
use super::parse::{self, Head, RequestBody};
use super::variants::{HttpError, METHODS, Named, SCHEMES};
use crate::abi::Out;
use crate::clocks::{Pollable, subscribe};
use crate::handles::Handle;
use crate::streams::InputStream;

pub struct IncomingRequest {
    head: Head,
    body: Cell<Option<RequestBody>>,
}

struct IncomingBody(Cell<Option<RequestBody>>);

#[derive(Default)]
struct FutureTrailers {
    is_taken: Cell<bool>,
}

impl IncomingRequest {
    pub fn from_slice() -> Self {
        let (head, body) = parse::request();
        Self { head, body: Cell::new(Some(body)) }
    }
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.method")]
extern "C" fn method(request: Handle<IncomingRequest>, out: Out<Named>) {
    out.set(Named(METHODS, request.get().head.method.clone()));
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.path-with-query")]
extern "C" fn path_with_query(request: Handle<IncomingRequest>, out: Out<Option<String>>) {
    out.set(Some(request.get().head.path_with_query.clone()));
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.scheme")]
extern "C" fn scheme(request: Handle<IncomingRequest>, out: Out<Option<Named>>) {
    out.set(Some(Named(SCHEMES, request.get().head.scheme.clone())));
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.authority")]
extern "C" fn authority(request: Handle<IncomingRequest>, out: Out<Option<String>>) {
    out.set(Some(request.get().head.authority.clone()));
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.headers")]
extern "C" fn headers(request: Handle<IncomingRequest>) -> Handle<Fields> {
    request.get().head.fields.view()
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-request.consume")]
extern "C" fn consume(request: Handle<IncomingRequest>, out: Out<Result<Handle<IncomingBody>, ()>>) {
    let body = request.get().body.take().ok_or(());
    out.set(body.map(|body| Handle::new(IncomingBody(Cell::new(Some(body))))));
}

#[unsafe(export_name = "wasi:http/types#[method]incoming-body.stream")]
extern "C" fn stream(body: Handle<IncomingBody>, out: Out<Result<Handle<InputStream>, ()>>) {
    out.set(body.get().0.take().ok_or(()).map(|body| Handle::new(InputStream(Rc::new(body)))));
}

#[unsafe(export_name = "wasi:http/types#[static]incoming-body.finish")]
extern "C" fn finish(body: Handle<IncomingBody>) -> Handle<FutureTrailers> {
    body.take();
    Handle::new(FutureTrailers::default())
}

#[unsafe(export_name = "wasi:http/types#[method]future-trailers.subscribe")]
extern "C" fn subscribe_trailers(future: Handle<FutureTrailers>) -> Handle<Pollable> {
    subscribe(future)
}

type Trailers = Result<Option<Handle<Fields>>, HttpError>;

#[unsafe(export_name = "wasi:http/types#[method]future-trailers.get")]
extern "C" fn trailers(future: Handle<FutureTrailers>, out: Out<Option<Result<Trailers, ()>>>) {
    out.set(Some(if future.get().is_taken.replace(true) { Err(()) } else { Ok(Ok(None)) }));
}
