//! Messages of WASI 0.3, whose bodies are streams. A handler returns the head of its response, and
//! may write the body afterwards.

use alloc::boxed::Box;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use core::cell::{Cell, RefCell};

use super::body::drop_trailers;
use super::fields::{FieldList, Fields};
use super::options::Options;
use super::outgoing::{OutgoingRequest, Request};
use super::parse;
use super::response::OutgoingResponse;
use super::variants::HttpError;
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::log::{fail, note, trap};
use crate::sockets::note_denial;
use crate::table::{Function, Type};
use crate::task::{self, Future, HeldValue, NO_RESULT, Promise, Stream, TaskResult};
use crate::value::Location;

pub struct BodyStreams {
    contents: Stream,
    trailers: Future,
    /// Tells the message's author what has become of it.
    transmitted: Promise,
}

impl BodyStreams {
    /// Takes the ends from the guest. Also returns the future of the transmission.
    fn of_guest(has_contents: u32, contents: u32, trailers: u32) -> (Self, Future) {
        let contents = if abi::is_some(has_contents) { Stream::take(contents) } else { Stream::empty() };
        let (transmitted, future) = Promise::new();
        (Self { contents, trailers: Future::take(trailers), transmitted }, future)
    }

    fn take(streams: &Cell<Option<Self>>) -> Self {
        streams.take().unwrap_or_else(|| trap("the guest passed a message of WASI 0.2 to a function of 0.3"))
    }

    /// The guest's `outcome` becomes that of the transmission.
    fn consume(self, outcome: u32) -> (Stream, Future) {
        Future::take(outcome).then(|value| self.transmitted.resolve(value));
        (self.contents, self.trailers)
    }
}

/// A response whose head is in the output.
struct Transmission {
    response: Rc<OutgoingResponse>,
    /// `None` once the body has ended, or has broken off.
    transmitted: RefCell<Option<Promise>>,
}

impl Transmission {
    fn begin(response: Rc<OutgoingResponse>) -> Rc<Self> {
        let BodyStreams { contents, trailers, transmitted } = BodyStreams::take(&response.streams);
        response.send();
        response.body.is_aborted.set(true);
        let (sink, transmitted) = (response.body.clone(), RefCell::new(Some(transmitted)));
        let transmission = Rc::new(Self { response, transmitted });
        // The trailers may come first, so they wait in a future of their own.
        let (arrived, waiting) = Promise::new();
        trailers.then(|value| {
            if value.ok_bits().is_none() {
                note(&with_text("the handler ended the response's body with an error", &value));
            }
            arrived.resolve(value);
        });
        let shared = transmission.clone();
        let ending = |written| match (written, shared.response.body.check_size()) {
            (Ok(()), Ok(())) => waiting.then(move |trailers| shared.finish(&trailers)),
            (_, size) => shared.close(size),
        };
        contents.drain(sink, Box::new(ending));
        transmission
    }

    fn finish(&self, trailers: &HeldValue) {
        if let Some(option) = trailers.ok_bits() {
            abi::is_some((option as u8).into()).then(|| drop_trailers(Handle::of((option >> 32) as u32)));
            self.response.body.is_aborted.set(false);
        }
        self.close(Ok(()));
    }

    fn close(&self, result: Result<(), HttpError>) {
        if let Some(promise) = self.transmitted.take() {
            promise.resolve(HeldValue::of(result));
        }
    }
}

impl TaskResult for Rc<Transmission> {
    fn is_complete(&self) -> bool {
        self.transmitted.borrow().is_none() || self.response.defect().is_none()
    }

    fn exit(&self) -> ! {
        self.response.exit()
    }
}

fn with_text(message: &str, error: &HeldValue) -> String {
    error.text().map_or_else(|| message.into(), |text| format!("{message}: {text}"))
}

/// The entry point of a handler.
#[unsafe(export_name = "handler@0.3")]
extern "C" fn handler(handle: &'static Function) {
    let ((head, body), (no_trailers, trailers)) = (parse::request(), Promise::new());
    let contents = Stream::of_bytes(Rc::new(body), Box::new(|_| drop(no_trailers)));
    let streams = BodyStreams { contents, trailers, transmitted: Promise::new().0 };
    let request = Handle::new(OutgoingRequest::received(head, streams));
    task::run(handle, |to| to.store(4, request.0.into()), respond);
}

/// Reads a `result<response, error-code>`.
fn respond(returned: &'static Type, from: Location) -> Box<dyn TaskResult> {
    let case = from.case(returned.item());
    let payload = from.at(case.offset);
    match case.ty.filter(|_| from.load(1) != 0) {
        None => Box::new(Transmission::begin(Handle::of(payload.load(4) as u32).take())),
        Some(ty) => {
            let message = format!("the handler answered with the error `{}`", payload.case(ty).name.as_str());
            fail(NO_RESULT, &with_text(&message, &HeldValue::load(ty, payload)))
        }
    }
}

#[unsafe(export_name = "wasi:http/types@0.3#[static]request.new")]
extern "C" fn new_request(
    fields: Handle<Fields>,
    has_contents: u32,
    contents: u32,
    trailers: u32,
    has_options: u32,
    options: Options,
    out: Out<(Request, Future)>,
) {
    let (streams, transmitted) = BodyStreams::of_guest(has_contents, contents, trailers);
    let (fields, options) = (fields.take().read(FieldList::clone), abi::is_some(has_options).then(|| options.take()));
    out.set((Handle::new(OutgoingRequest::new(fields, Some(streams), options)), transmitted));
}

#[unsafe(export_name = "wasi:http/types@0.3#[static]response.new")]
extern "C" fn new_response(
    fields: Handle<Fields>,
    has_contents: u32,
    contents: u32,
    trailers: u32,
    out: Out<(Handle<OutgoingResponse>, Future)>,
) {
    let (streams, transmitted) = BodyStreams::of_guest(has_contents, contents, trailers);
    out.set((OutgoingResponse::new(fields, Some(streams)), transmitted));
}

#[unsafe(export_name = "wasi:http/types@0.3#[static]request.consume-body")]
extern "C" fn consume_request(request: Request, outcome: u32, out: Out<(Stream, Future)>) {
    out.set(BodyStreams::take(&request.take().streams).consume(outcome));
}

#[unsafe(export_name = "wasi:http/types@0.3#[static]response.consume-body")]
extern "C" fn consume_response(response: Handle<OutgoingResponse>, outcome: u32, out: Out<(Stream, Future)>) {
    out.set(BodyStreams::take(&response.take().streams).consume(outcome));
}

#[unsafe(export_name = "wasi:http/client@0.3#send")]
extern "C" fn send(request: Request, out: Out<Result<u32, HttpError>>) {
    let BodyStreams { transmitted, .. } = BodyStreams::take(&request.take().streams);
    transmitted.resolve(HeldValue::of(Err::<(), _>(HttpError::RequestDenied)));
    note_denial();
    out.set(Err(HttpError::RequestDenied));
}
