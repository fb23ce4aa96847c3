//! The response: a status line, header fields, and a body that ends with the output.

use alloc::rc::Rc;
use core::cell::Cell;

use super::body::{Body, Destination, OutgoingBody};
use super::fields::{FieldList, Fields};
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::log::fail;
use crate::preview1::{Errno, STDOUT};

/// Exit code of a run without a complete response.
const NO_RESPONSE: u32 = 1;

const STATUSES_WITHOUT_BODY: [u32; 2] = [204, 304];

pub struct OutgoingResponse {
    status: Cell<u32>,
    fields: FieldList,
    body: Rc<Body>,
}

/// Receives the response that the guest sends.
pub struct ResponseOutparam(pub Rc<Cell<Option<Rc<OutgoingResponse>>>>);

impl OutgoingResponse {
    fn send(&self) -> Result<(), Errno> {
        let mut head = b"HTTP/1.1 ".to_vec();
        head.extend([100, 10, 1].map(|unit| b'0' + (self.status.get() / unit % 10) as u8));
        head.extend(b" \r\n");
        for (name, value) in &self.fields.0 {
            head.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        }
        head.extend(b"\r\n");
        STDOUT.write(None, &head)?;
        self.body.send()
    }
}

/// Fails the run unless the guest has sent a whole response to a request with this method.
pub fn check_complete(sent: Option<Rc<OutgoingResponse>>, method: &str) {
    let Some(response) = sent else { fail(NO_RESPONSE, "the handler returned without a response") };
    let (body, written) = (&response.body, response.body.written_bytes.get());
    match body.declared_bytes {
        _ if method == "HEAD" || STATUSES_WITHOUT_BODY.contains(&response.status.get()) => {}
        Some(declared) if declared != written => {
            fail(NO_RESPONSE, "the response's body is shorter than its `content-length`")
        }
        None if body.is_aborted.get() => fail(NO_RESPONSE, "the handler dropped the response's body without `finish`"),
        _ => {}
    }
}

#[unsafe(export_name = "wasi:http/types#[constructor]outgoing-response")]
extern "C" fn new(fields: Handle<Fields>) -> Handle<OutgoingResponse> {
    let fields = fields.take().read(FieldList::clone);
    let body = Body::new(Destination::File, &fields);
    Handle::new(OutgoingResponse { status: Cell::new(200), fields, body })
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.status-code")]
extern "C" fn status(response: Handle<OutgoingResponse>) -> u32 {
    response.get().status.get()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.set-status-code")]
extern "C" fn set_status(response: Handle<OutgoingResponse>, status: u32) -> bool {
    let (response, status) = (response.get(), status & 0xffff);
    (100..1_000).contains(&status).then(|| response.status.set(status)).is_none()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.headers")]
extern "C" fn headers(response: Handle<OutgoingResponse>) -> Handle<Fields> {
    response.get().fields.view()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.body")]
extern "C" fn body(response: Handle<OutgoingResponse>, out: Out<Result<Handle<OutgoingBody>, ()>>) {
    out.set(response.get().body.take());
}

/// The unnamed parameters are the rest of a flat `error-code`.
#[unsafe(export_name = "wasi:http/types#[static]response-outparam.set")]
extern "C" fn set(
    outparam: Handle<ResponseOutparam>,
    case: u32,
    response: Handle<OutgoingResponse>,
    _: u32,
    _: u64,
    _: u32,
    _: u32,
    _: u32,
    _: u32,
) {
    let outparam = outparam.take();
    if abi::case(case, 2) == 1 {
        fail(NO_RESPONSE, "the handler answered with an error code instead of a response");
    }
    let response = response.take();
    response.send().unwrap_or_else(|_| fail(NO_RESPONSE, "cannot write the response"));
    outparam.0.set(Some(response));
}
