//! Bodies that the guest writes. A guest may write before it has sent the head of the response, and
//! may then send another response. So early bytes wait in a file without a name.

use alloc::rc::Rc;
use core::cell::{Cell, OnceCell};

use super::fields::{FieldList, Fields};
use super::variants::HttpError;
use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::log::note;
use crate::preview1::{Errno, Fd, READ_BYTES_MAX, READ_RIGHT, ROOT, STDOUT, WRITE_RIGHT};
use crate::streams::{IoError, OutputStream, Sink};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// The body of a request, which is never sent.
    Nowhere,
    /// The body of a response whose head is not yet sent.
    File,
    Output,
}

pub struct Body {
    destination: Cell<Destination>,
    file: OnceCell<Fd>,
    pub declared_bytes: Option<u64>,
    pub written_bytes: Cell<u64>,
    /// Whether the body lacks a regular end.
    pub is_aborted: Cell<bool>,
    is_taken: Cell<bool>,
}

pub struct OutgoingBody {
    body: Rc<Body>,
    has_stream: Cell<bool>,
    is_finished: Cell<bool>,
}

impl Drop for OutgoingBody {
    fn drop(&mut self) {
        self.body.is_aborted.set(!self.is_finished.get());
    }
}

impl Body {
    pub fn new(destination: Destination, fields: &FieldList) -> Rc<Self> {
        Rc::new(Self {
            destination: Cell::new(destination),
            file: OnceCell::new(),
            declared_bytes: fields.content_length().unwrap_or_default(),
            written_bytes: Cell::new(0),
            is_aborted: Cell::new(false),
            is_taken: Cell::new(false),
        })
    }

    /// Gives the body to the guest, at most once.
    pub fn take(self: &Rc<Self>) -> Result<Handle<OutgoingBody>, ()> {
        if self.is_taken.replace(true) {
            return Err(());
        }
        let (has_stream, is_finished) = Default::default();
        Ok(Handle::new(OutgoingBody { body: self.clone(), has_stream, is_finished }))
    }

    /// Copies the early bytes to the output, where all later ones go too.
    pub fn send(&self) -> Result<(), Errno> {
        self.destination.set(Destination::Output);
        let Some(file) = self.file.get() else { return Ok(()) };
        let mut offsets = (0..self.written_bytes.get()).step_by(READ_BYTES_MAX as usize);
        offsets.try_for_each(|at| STDOUT.write(None, &file.read(Some(at), READ_BYTES_MAX)?))
    }

    fn file(&self) -> Result<&Fd, Errno> {
        const NAME: &str = ".response-body";
        const CREATE_EXCLUSIVE: u32 = 0b101;
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = ROOT.open(0, NAME, CREATE_EXCLUSIVE, READ_RIGHT | WRITE_RIGHT)?;
        ROOT.unlink(NAME).map(|()| self.file.get_or_init(|| file))
    }

    /// Compares a body that has ended with its `content-length`.
    pub fn check_size(&self) -> Result<(), HttpError> {
        let written = self.written_bytes.get();
        match self.destination.get() {
            _ if self.declared_bytes.is_none_or(|declared| declared == written) => Ok(()),
            Destination::Nowhere => Err(HttpError::RequestBodySize(written)),
            _ => Err(HttpError::ResponseBodySize(written)),
        }
    }
}

pub fn drop_trailers(trailers: Handle<Fields>) {
    if trailers.take().read(|list| !list.0.is_empty()) {
        note("the output has no place for trailers; send them as header fields");
    }
}

impl Sink for Body {
    fn write(&self, bytes: &[u8]) -> Result<(), Errno> {
        let written = self.written_bytes.get() + bytes.len() as u64;
        if self.declared_bytes.is_some_and(|declared| written > declared) {
            return Err(Errno::FILE_TOO_LARGE);
        }
        match self.destination.get() {
            Destination::Nowhere => {}
            Destination::File => self.file()?.write(None, bytes)?,
            Destination::Output => STDOUT.write(None, bytes)?,
        }
        self.written_bytes.set(written);
        Ok(())
    }
}

#[unsafe(export_name = "wasi:http/types#[method]outgoing-body.write")]
extern "C" fn write(body: Handle<OutgoingBody>, out: Out<Result<Handle<OutputStream>, ()>>) {
    let body = body.get();
    let is_first = !body.has_stream.replace(true);
    out.set(is_first.then(|| Handle::new(OutputStream(body.body.clone()))).ok_or(()));
}

#[unsafe(export_name = "wasi:http/types#[static]outgoing-body.finish")]
extern "C" fn finish(
    body: Handle<OutgoingBody>,
    has_trailers: u32,
    trailers: Handle<Fields>,
    out: Out<Result<(), HttpError>>,
) {
    let outgoing = body.take();
    outgoing.is_finished.set(true);
    abi::is_some(has_trailers).then(|| drop_trailers(trailers));
    out.set(outgoing.body.check_size());
}

#[unsafe(export_name = "wasi:http/types#http-error-code")]
extern "C" fn error_code(error: Handle<IoError>, out: Out<Option<HttpError>>) {
    error.get();
    out.set(None);
}
