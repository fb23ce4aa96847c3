//! The ends of streams and futures that the guest holds. The items of a copy that waits stay in the
//! guest's buffer.

use alloc::rc::Rc;
use core::cell::Cell;

use super::events::{Role, Waitable};
use super::pipe::Pipe;
use crate::handles::Handle;
use crate::log::trap;
use crate::table::{Guest, Type};
use crate::value::Location;

/// Results of a copy. The upper bits of a stream's result count its items.
const COMPLETED: u32 = 0;
const DROPPED: u32 = 1;
const CANCELLED: u32 = 2;
const BLOCKED: u32 = u32::MAX;

const ITEMS_MAX: u32 = (1 << 28) - 1;

/// The kind of an end, which is also that of its events.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
pub enum EndKind {
    StreamReader = 2,
    StreamWriter,
    FutureReader,
    FutureWriter,
}

/// The canonical options and the type of a built-in that reads or writes.
#[repr(C)]
pub struct Port {
    guest: Guest,
    kind: EndKind,
    item: Option<&'static Type>,
}

/// The guest's buffer for one copy.
#[derive(Clone, Copy)]
pub struct Buffer {
    port: &'static Port,
    address: u32,
    count: u32,
    copied: u32,
}

#[derive(Clone, Copy)]
enum EndState {
    Idle,
    Copying(Buffer),
    /// The guest can only drop the end.
    Done,
}

pub struct End {
    pub kind: EndKind,
    pipe: Rc<Pipe>,
    state: Cell<EndState>,
}

impl Buffer {
    pub const fn left(self) -> u32 {
        self.count - self.copied
    }

    /// Returns the type and the place of the items that are left; `None` if they have no bytes.
    pub fn rest(self) -> Option<(&'static Type, Location)> {
        let item = self.port.item.filter(|_| self.left() > 0)?;
        let address = self.address + self.copied * item.size;
        Some((item, Location::of(&self.port.guest, address, item.size, item.align, self.left())))
    }
}

impl End {
    pub fn handle_for(kind: EndKind, pipe: Rc<Pipe>) -> Handle<Waitable> {
        Waitable::handle_for(Role::End(Self { kind, pipe, state: Cell::new(EndState::Idle) }))
    }

    pub fn of(waitable: &Waitable) -> &Self {
        let Role::End(end) = &waitable.role else { trap("the guest passed a subtask as a stream or a future") };
        end
    }

    fn of_kind(waitable: &Waitable, kind: EndKind) -> &Self {
        let end = Self::of(waitable);
        if end.kind != kind {
            trap("the guest passed the wrong end of a stream or a future");
        }
        end
    }

    /// Takes an end from the guest.
    pub fn take(handle: Handle<Waitable>, kind: EndKind) -> Rc<Pipe> {
        let waitable = handle.take();
        let end = Self::of_kind(&waitable, kind);
        end.check_idle();
        end.pipe.clone()
    }

    fn check_idle(&self) {
        match self.state.get() {
            EndState::Idle => {}
            EndState::Copying(_) => trap("the guest used a stream or a future during a read or a write"),
            EndState::Done => trap("the guest used a stream or a future after its end"),
        }
    }

    pub fn buffer(&self) -> Buffer {
        let EndState::Copying(buffer) = self.state.get() else {
            trap("the guest cancelled a read or a write that is not in progress")
        };
        buffer
    }

    /// Counts items of the buffer as copied.
    pub fn advance(&self, count: u32) {
        let buffer = self.buffer();
        self.state.set(EndState::Copying(Buffer { copied: buffer.copied + count, ..buffer }));
    }

    pub fn deliver(&self) -> (u32, u32) {
        (self.kind as u32, self.finish(COMPLETED))
    }

    /// Returns the buffer to the guest. The result is `code`, unless the end is done.
    fn finish(&self, code: u32) -> u32 {
        let Buffer { copied, .. } = self.buffer();
        let is_future = matches!(self.kind, EndKind::FutureReader | EndKind::FutureWriter);
        let (state, result) = match self.pipe.is_closed() {
            _ if is_future && copied > 0 => (EndState::Done, COMPLETED),
            true => (EndState::Done, DROPPED | copied << 4),
            false => (EndState::Idle, code | copied << 4),
        };
        self.state.set(state);
        self.pipe.withdraw(self);
        result
    }
}

fn new_pair(reader: EndKind, writer: EndKind) -> u64 {
    let pipe = Rc::new(Pipe::default());
    u64::from(End::handle_for(reader, pipe.clone()).0) | u64::from(End::handle_for(writer, pipe).0) << 32
}

#[unsafe(export_name = "stream.new")]
extern "C" fn new_stream() -> u64 {
    new_pair(EndKind::StreamReader, EndKind::StreamWriter)
}

#[unsafe(export_name = "future.new")]
extern "C" fn new_future() -> u64 {
    new_pair(EndKind::FutureReader, EndKind::FutureWriter)
}

/// `stream.read` and `stream.write`.
#[unsafe(export_name = "copy_items")]
extern "C" fn copy_items(handle: Handle<Waitable>, address: u32, count: u32, port: &'static Port) -> u32 {
    let waitable = handle.get();
    let (end, buffer) = (End::of_kind(&waitable, port.kind), Buffer { port, address, count, copied: 0 });
    end.check_idle();
    if count > ITEMS_MAX {
        trap("the guest passed a buffer with 2^28 items or more");
    }
    // This checks its bounds.
    buffer.rest();
    end.state.set(EndState::Copying(buffer));
    if end.pipe.begin(&waitable) { end.finish(COMPLETED) } else { BLOCKED }
}

/// `future.read` and `future.write`.
#[unsafe(export_name = "copy_value")]
extern "C" fn copy_value(handle: Handle<Waitable>, address: u32, port: &'static Port) -> u32 {
    copy_items(handle, address, 1, port)
}

#[unsafe(export_name = "cancel_copy")]
extern "C" fn cancel_copy(handle: Handle<Waitable>, kind: EndKind) -> u32 {
    let waitable = handle.get();
    waitable.take_event();
    End::of_kind(&waitable, kind).finish(CANCELLED)
}

#[unsafe(export_name = "drop_end")]
extern "C" fn drop_end(handle: Handle<Waitable>, kind: EndKind) {
    let waitable = handle.take();
    let end = End::of_kind(&waitable, kind);
    match (end.state.get(), kind) {
        (EndState::Copying(_), _) => trap("the guest dropped a stream or a future during a read or a write"),
        (EndState::Idle, EndKind::FutureWriter) => trap("the guest dropped a future without writing its value"),
        // The adapter or a reader has the value.
        (EndState::Done, EndKind::FutureWriter) => {}
        _ => end.pipe.close(Ok(())),
    }
}
