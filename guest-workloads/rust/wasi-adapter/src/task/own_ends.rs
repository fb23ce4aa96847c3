//! The ends of streams and futures that the adapter holds.

use alloc::boxed::Box;
use alloc::rc::Rc;

use super::ends::{End, EndKind};
use super::held::HeldValue;
use super::pipe::{Ending, Partner, Pipe};
use crate::abi::{Lower, lower_as};
use crate::handles::Handle;
use crate::preview1::Errno;
use crate::streams::{Sink, Source};

/// A readable end. To drop it closes the pipe.
struct Reader(Option<Rc<Pipe>>);

impl Reader {
    fn new(pipe: Rc<Pipe>) -> Self {
        Self(Some(pipe))
    }

    fn into_pipe(mut self) -> Rc<Pipe> {
        self.0.take().expect("only this takes it")
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.take().inspect(|pipe| pipe.close(Ok(())));
    }
}

/// The readable end of a stream.
pub struct Stream(Reader);

lower_as!(Stream => u32, |stream| End::handle_for(EndKind::StreamReader, stream.0.into_pipe()).0);

impl Stream {
    /// Takes the end from the guest.
    pub fn take(handle: u32) -> Self {
        Self(Reader::new(End::take(Handle::of(handle), EndKind::StreamReader)))
    }

    pub fn of_bytes(source: Rc<dyn Source>, ending: Ending) -> Self {
        Self::of(Partner::Source(source), ending)
    }

    pub fn of_items(next: impl Fn() -> Result<Option<HeldValue>, Errno> + 'static, ending: Ending) -> Self {
        Self::of(Partner::Items(Box::new(next)), ending)
    }

    /// Returns a stream that has ended without an item.
    pub fn empty() -> Self {
        let pipe = Rc::new(Pipe::default());
        pipe.close(Ok(()));
        Self(Reader::new(pipe))
    }

    fn of(partner: Partner, ending: Ending) -> Self {
        let pipe = Rc::new(Pipe::default());
        pipe.attach(partner, Some(ending));
        Self(Reader::new(pipe))
    }

    /// Sends all bytes to `sink`.
    pub fn drain(self, sink: Rc<dyn Sink>, ending: Ending) {
        self.0.into_pipe().attach(Partner::Sink(sink), Some(ending));
    }
}

/// The readable end of a future.
pub struct Future(Reader);

lower_as!(Future => u32, |future| future.into_handle());

impl Future {
    /// Takes the end from the guest.
    pub fn take(handle: u32) -> Self {
        Self(Reader::new(End::take(Handle::of(handle), EndKind::FutureReader)))
    }

    /// Returns an ending, and the future that gets its result.
    pub fn of_ending<E: Lower + 'static>(error: fn(Errno) -> E) -> (Ending, Self) {
        let (promise, future) = Promise::new();
        (Box::new(move |result| promise.resolve(HeldValue::of(result.map_err(error)))), future)
    }

    /// Gives the end to the guest.
    pub fn into_handle(self) -> u32 {
        End::handle_for(EndKind::FutureReader, self.0.into_pipe()).0
    }

    pub fn then(self, listener: impl FnOnce(HeldValue) + 'static) {
        self.0.into_pipe().attach(Partner::Listener(Box::new(listener)), None);
    }
}

/// The writable end of a future. To drop it writes `ok`.
pub struct Promise(Option<Rc<Pipe>>);

impl Promise {
    pub fn new() -> (Self, Future) {
        let pipe = Rc::new(Pipe::default());
        (Self(Some(pipe.clone())), Future(Reader::new(pipe)))
    }

    pub fn resolve(mut self, value: HeldValue) {
        self.write(value);
    }

    fn write(&mut self, value: HeldValue) {
        if let Some(pipe) = self.0.take() {
            pipe.attach(Partner::Value(value), None);
        }
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.write(HeldValue::default());
    }
}
