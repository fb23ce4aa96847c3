//! `wasi:io/streams` and `wasi:io/error`. No operation blocks, so each blocking function equals its
//! counterpart.

use alloc::rc::Rc;
use alloc::vec::Vec;

use crate::abi::{self, Bytes, Out, lower_as};
use crate::clocks::{Pollable, subscribe};
use crate::handles::Handle;
use crate::preview1::{Errno, Fd};

/// Bytes that `check-write` permits. Longer writes succeed too.
const WRITE_PERMIT_BYTES: u64 = 1 << 20;

pub trait Source {
    /// Reads between 1 and `len` bytes, or none at the end.
    fn read(&self, len: u64) -> Result<Vec<u8>, Errno>;
}

pub trait Sink {
    fn write(&self, bytes: &[u8]) -> Result<(), Errno>;
}

impl Source for Fd {
    fn read(&self, len: u64) -> Result<Vec<u8>, Errno> {
        self.read(None, len)
    }
}

impl Sink for Fd {
    fn write(&self, bytes: &[u8]) -> Result<(), Errno> {
        self.write(None, bytes)
    }
}

pub struct InputStream(pub Rc<dyn Source>);
pub struct OutputStream(pub Rc<dyn Sink>);
pub struct IoError(pub Errno);

enum StreamError {
    Failed(Errno),
    Closed,
}

impl From<Errno> for StreamError {
    fn from(errno: Errno) -> Self {
        Self::Failed(errno)
    }
}

lower_as!(StreamError => Result<Handle<IoError>, ()>, |error| match error {
    StreamError::Failed(errno) => Ok(Handle::new(IoError(errno))),
    StreamError::Closed => Err(()),
});

type StreamOut<T> = Out<Result<T, StreamError>>;

impl InputStream {
    fn read(&self, len: u64) -> Result<Vec<u8>, StreamError> {
        if len == 0 {
            return Ok(Vec::new());
        }
        Some(self.0.read(len)?).filter(|bytes| !bytes.is_empty()).ok_or(StreamError::Closed)
    }
}

#[unsafe(export_name = "wasi:io/error#[method]error.to-debug-string")]
extern "C" fn to_debug_string(error: Handle<IoError>, out: Out<&'static str>) {
    error.get();
    out.set("I/O error");
}

#[unsafe(export_name = "wasi:io/streams#[method]input-stream.read")]
extern "C" fn read(stream: Handle<InputStream>, len: u64, out: StreamOut<Bytes>) {
    out.set(stream.get().read(len).map(Bytes));
}

#[unsafe(export_name = "wasi:io/streams#[method]input-stream.blocking-read")]
extern "C" fn blocking_read(stream: Handle<InputStream>, len: u64, out: StreamOut<Bytes>) {
    read(stream, len, out);
}

#[unsafe(export_name = "wasi:io/streams#[method]input-stream.skip")]
extern "C" fn skip(stream: Handle<InputStream>, len: u64, out: StreamOut<u64>) {
    out.set(stream.get().read(len).map(|bytes| bytes.len() as u64));
}

#[unsafe(export_name = "wasi:io/streams#[method]input-stream.blocking-skip")]
extern "C" fn blocking_skip(stream: Handle<InputStream>, len: u64, out: StreamOut<u64>) {
    skip(stream, len, out);
}

#[unsafe(export_name = "wasi:io/streams#[method]input-stream.subscribe")]
extern "C" fn subscribe_input(stream: Handle<InputStream>) -> Handle<Pollable> {
    subscribe(stream)
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.subscribe")]
extern "C" fn subscribe_output(stream: Handle<OutputStream>) -> Handle<Pollable> {
    subscribe(stream)
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.check-write")]
extern "C" fn check_write(stream: Handle<OutputStream>, out: StreamOut<u64>) {
    stream.get();
    out.set(Ok(WRITE_PERMIT_BYTES));
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.write")]
extern "C" fn write(stream: Handle<OutputStream>, address: u32, len: u32, out: StreamOut<()>) {
    out.set(stream.get().0.write(abi::list(address, len)).map_err(Into::into));
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.blocking-write-and-flush")]
extern "C" fn blocking_write(stream: Handle<OutputStream>, at: u32, len: u32, out: StreamOut<()>) {
    write(stream, at, len, out);
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.flush")]
extern "C" fn flush(stream: Handle<OutputStream>, out: StreamOut<()>) {
    stream.get();
    out.set(Ok(()));
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.blocking-flush")]
extern "C" fn blocking_flush(stream: Handle<OutputStream>, out: StreamOut<()>) {
    flush(stream, out);
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.write-zeroes")]
extern "C" fn write_zeroes(stream: Handle<OutputStream>, len: u64, out: StreamOut<()>) {
    let (stream, zeros) = (stream.get(), [0; 4_096]);
    let (mut left, mut result) = (len, Ok(()));
    while left > 0 && result.is_ok() {
        let part = left.min(zeros.len() as u64);
        result = stream.0.write(&zeros[..part as usize]);
        left -= part;
    }
    out.set(result.map_err(Into::into));
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.blocking-write-zeroes-and-flush")]
extern "C" fn blocking_write_zeroes(stream: Handle<OutputStream>, len: u64, out: StreamOut<()>) {
    write_zeroes(stream, len, out);
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.splice")]
extern "C" fn splice(to: Handle<OutputStream>, from: Handle<InputStream>, len: u64, out: StreamOut<u64>) {
    let to = to.get();
    let write = |bytes: Vec<u8>| Ok(to.0.write(&bytes).map(|()| bytes.len() as u64)?);
    out.set(from.get().read(len).and_then(write));
}

#[unsafe(export_name = "wasi:io/streams#[method]output-stream.blocking-splice")]
extern "C" fn blocking_splice(to: Handle<OutputStream>, from: Handle<InputStream>, len: u64, out: StreamOut<u64>) {
    splice(to, from, len, out);
}
