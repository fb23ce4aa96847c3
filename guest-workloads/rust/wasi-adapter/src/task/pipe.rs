//! The state that the two ends of a stream or a future share. Items move as soon as both sides
//! are there. The adapter's sources and sinks are always ready.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::cell::{Cell, RefCell};
use core::ptr;

use super::ends::{Buffer, End, EndKind};
use super::events::Waitable;
use super::held::HeldValue;
use crate::log::trap;
use crate::preview1::{Errno, READ_BYTES_MAX};
use crate::streams::{Sink, Source};
use crate::table::Type;
use crate::value::{Location, copy_items};

const OTHER_TYPE: &str = "the guest gave a stream or a future another type";

/// Learns that a stream has ended, and whether the adapter's side has failed.
pub type Ending = Box<dyn FnOnce(Result<(), Errno>)>;

/// The adapter's side of a pipe.
pub enum Partner {
    Source(Rc<dyn Source>),
    /// Returns the next item, or `None` at the end.
    Items(Box<dyn Fn() -> Result<Option<HeldValue>, Errno>>),
    Sink(Rc<dyn Sink>),
    Value(HeldValue),
    Listener(Box<dyn FnOnce(HeldValue)>),
}

#[derive(Default)]
pub struct Pipe {
    partner: Cell<Option<Partner>>,
    ending: Cell<Option<Ending>>,
    /// The guest's end whose buffer waits for the other side.
    waiting: RefCell<Option<Rc<Waitable>>>,
    is_closed: Cell<bool>,
}

impl Pipe {
    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Begins the copy of one of the guest's ends. Returns false if it has to wait.
    pub fn begin(&self, own: &Rc<Waitable>) -> bool {
        if self.is_closed() {
            return true;
        }
        if let Some(partner) = self.partner.take() {
            self.serve(End::of(own), partner);
            return true;
        }
        let is_complete = self.waiting.take().is_some_and(|other| self.meet(End::of(own), other));
        if !is_complete {
            self.waiting.replace(Some(own.clone()));
        }
        is_complete
    }

    /// Takes back the buffer of `end`, if it still waits.
    pub fn withdraw(&self, end: &End) {
        self.waiting.borrow_mut().take_if(|waiting| ptr::eq(End::of(waiting), end));
    }

    pub fn close(&self, result: Result<(), Errno>) {
        self.is_closed.set(true);
        self.partner.take();
        self.waiting.take().inspect(Waitable::notify);
        if let Some(ending) = self.ending.take() {
            ending(result);
        }
    }

    /// Copies between two ends of the guest. Returns whether the copy of `own` is complete.
    fn meet(&self, own: &End, other: Rc<Waitable>) -> bool {
        let is_reader = matches!(own.kind, EndKind::StreamReader | EndKind::FutureReader);
        let (reader, writer) = if is_reader { (own, End::of(&other)) } else { (End::of(&other), own) };
        let (to, from) = (reader.buffer(), writer.buffer());
        let count = to.left().min(from.left());
        if let Some(((item, from), (to_item, to))) = from.rest().zip(to.rest()) {
            if item.size != to_item.size {
                trap(OTHER_TYPE);
            }
            copy_items(item, from, to, count);
        }
        [reader, writer].iter().for_each(|end| end.advance(count));
        // An empty copy asks whether the other side is ready. If both ask, the writer gets the answer.
        let (is_read, is_written) = (from.left() > 0, from.left() == 0 || to.left() > 0);
        let (is_own_complete, is_other_complete) =
            if is_reader { (is_read, is_written) } else { (is_written, is_read) };
        if is_other_complete {
            other.notify();
        }
        if !is_other_complete || End::of(&other).buffer().left() > 0 {
            self.waiting.replace(Some(other));
        }
        is_own_complete
    }

    /// Copies between an end of the guest and the adapter.
    fn serve(&self, end: &End, partner: Partner) {
        let buffer = end.buffer();
        if buffer.left() == 0 {
            return self.partner.set(Some(partner));
        }
        let copied = match partner {
            Partner::Source(ref source) => source.read(buffer.left().into()).map(|bytes| {
                bytes_of(buffer)[..bytes.len()].copy_from_slice(&bytes);
                bytes.len() as u32
            }),
            Partner::Sink(ref sink) => sink.write(bytes_of(buffer)).map(|()| buffer.left()),
            Partner::Items(ref next) => next().map(|item| {
                let (ty, to) = items_of(buffer);
                item.map(|item| item.store(ty, to)).is_some().into()
            }),
            Partner::Value(value) => {
                let (ty, to) = items_of(buffer);
                value.store(ty, to);
                return end.advance(1);
            }
            Partner::Listener(listener) => {
                let (ty, from) = items_of(buffer);
                listener(HeldValue::load(ty, from));
                return end.advance(1);
            }
        };
        match copied {
            Ok(0) | Err(_) => self.close(copied.map(drop)),
            Ok(count) => {
                end.advance(count);
                self.partner.set(Some(partner));
            }
        }
    }

    /// Takes one side for the adapter, which may have the other one too.
    pub fn attach(&self, partner: Partner, ending: Option<Ending>) {
        match (self.partner.take(), partner) {
            (None, partner) => {
                self.ending.set(ending);
                match self.waiting.take() {
                    Some(waiting) => {
                        self.serve(End::of(&waiting), partner);
                        waiting.notify();
                    }
                    None if self.is_closed() => self.close(Ok(())),
                    None => self.partner.set(Some(partner)),
                }
            }
            (Some(Partner::Source(source)), Partner::Sink(sink)) => {
                let (read, written) = splice(&*source, &*sink);
                self.close(read);
                if let Some(ending) = ending {
                    ending(written);
                }
            }
            (Some(Partner::Value(value)), Partner::Listener(listener))
            | (Some(Partner::Listener(listener)), Partner::Value(value)) => listener(value),
            _ => trap(OTHER_TYPE),
        }
    }
}

fn items_of(buffer: Buffer) -> (&'static Type, Location) {
    buffer.rest().unwrap_or_else(|| trap(OTHER_TYPE))
}

fn bytes_of<'a>(buffer: Buffer) -> &'a mut [u8] {
    let (item, at) = items_of(buffer);
    if item.size != 1 {
        trap(OTHER_TYPE);
    }
    at.bytes(buffer.left())
}

/// Returns the results of reading and of writing.
fn splice(source: &dyn Source, sink: &dyn Sink) -> (Result<(), Errno>, Result<(), Errno>) {
    loop {
        match source.read(READ_BYTES_MAX) {
            Ok(bytes) if !bytes.is_empty() => {
                if let Err(errno) = sink.write(&bytes) {
                    return (Ok(()), Err(errno));
                }
            }
            read => return (read.map(drop), Ok(())),
        }
    }
}
