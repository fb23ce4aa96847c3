//! `wasi:http`. The slice is one request in the form of HTTP/1.1, and the output is the response.

// Header fields.
mod fields;
// Variants of the interface.
mod variants;
// The request, as bytes of the slice.
mod parse;
// The request, as resources.
mod request;
// Bodies that the guest writes.
mod body;
// The response.
mod response;
// Requests to other servers, which are denied.
mod outgoing;

use alloc::rc::Rc;

use self::request::IncomingRequest;
use self::response::ResponseOutparam;
use crate::handles::Handle;
use crate::linker;

/// The entry point of a handler.
#[unsafe(export_name = "handler")]
extern "C" fn handler() {
    let request = Handle::new(IncomingRequest::from_slice());
    let (method, sent) = (request.get().head.method.clone(), Rc::default());
    linker::handle(request.0, Handle::new(ResponseOutparam(Rc::clone(&sent))).0);
    response::check_complete(sent.take(), &method);
}
