//! The response: a status line, header fields, and a body that ends with the output.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::cell::Cell;

use super::body::{Body, Destination, OutgoingBody};
use super::fields::{FieldList, Fields};
use super::parse::IS_HEAD;
use super::streamed::BodyStreams;
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::linker::is_0_3;
use crate::log::fail;
use crate::preview1::{STDOUT, proc_exit};
use crate::task::{self, NO_RESULT, TaskResult};

const STATUSES_WITHOUT_BODY: [u32; 2] = [204, 304];

pub struct OutgoingResponse {
    status: Cell<u32>,
    fields: FieldList,
    pub body: Rc<Body>,
    pub streams: Cell<Option<BodyStreams>>,
}

/// Receives the response that the guest sends.
pub struct ResponseOutparam;

impl OutgoingResponse {
    pub fn new(fields: Handle<Fields>, streams: Option<BodyStreams>) -> Handle<Self> {
        let fields = fields.take().read(FieldList::clone);
        let body = Body::new(Destination::File, &fields);
        Handle::new(Self { status: Cell::new(200), fields, body, streams: Cell::new(streams) })
    }

    /// Writes the head, and the body so far.
    pub fn send(&self) {
        let mut head = b"HTTP/1.1 ".to_vec();
        head.extend([100, 10, 1].map(|unit| b'0' + (self.status.get() / unit % 10) as u8));
        head.extend(b" \r\n");
        for (name, value) in &self.fields.0 {
            head.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        }
        head.extend(b"\r\n");
        let sent = STDOUT.write(None, &head).and_then(|()| self.body.send());
        sent.unwrap_or_else(|_| fail(NO_RESULT, "cannot write the response"));
    }

    /// Returns why the output is no whole response.
    pub fn defect(&self) -> Option<&'static str> {
        match self.body.declared_bytes {
            _ if IS_HEAD.0.get() || STATUSES_WITHOUT_BODY.contains(&self.status.get()) => None,
            Some(_) => self.body.check_size().err().map(|_| "the response's body does not have its `content-length`"),
            None => self.body.is_aborted.get().then_some("the response's body broke off before its end"),
        }
    }
}

impl TaskResult for Rc<OutgoingResponse> {
    /// A handler for WASI 0.2 runs until it returns.
    fn is_complete(&self) -> bool {
        false
    }

    fn exit(&self) -> ! {
        self.defect().inspect(|defect| fail(NO_RESULT, defect));
        proc_exit(0)
    }
}

#[unsafe(export_name = "wasi:http/types#[constructor]outgoing-response")]
extern "C" fn new(fields: Handle<Fields>) -> Handle<OutgoingResponse> {
    OutgoingResponse::new(fields, None)
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.status-code")]
extern "C" fn status(response: Handle<OutgoingResponse>) -> u32 {
    response.get().status.get()
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-response.set-status-code")]
extern "C" fn set_status(response: Handle<OutgoingResponse>, status: u32) -> bool {
    let (response, status) = (response.get(), status & 0xffff);
    let end = if is_0_3() { 600 } else { 1_000 };
    (100..end).contains(&status).then(|| response.status.set(status)).is_none()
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
    outparam.take();
    if abi::case(case, 2) == 1 {
        fail(NO_RESULT, "the handler answered with an error code instead of a response");
    }
    let response = response.take();
    response.send();
    task::set_result(Box::new(response));
}
