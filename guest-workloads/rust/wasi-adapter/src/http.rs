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
// The options of such a request.
mod options;
// Messages of WASI 0.3, whose bodies are streams.
mod streamed;

use self::request::IncomingRequest;
use self::response::ResponseOutparam;
use crate::handles::Handle;
use crate::{linker, task};

/// The entry point of a handler for WASI 0.2.
#[unsafe(export_name = "handler")]
extern "C" fn handler() {
    linker::handle(Handle::new(IncomingRequest::from_slice()).0, Handle::new(ResponseOutparam).0);
    task::exit();
}
