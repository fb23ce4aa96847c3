//! The streams of WASI 0.3. A failure ends the stream, and goes to its future.

use alloc::rc::Rc;
use core::convert::identity;

use super::{Appender, Descriptor};
use crate::abi::{Lower as _, OpenCase, Out};
use crate::handles::Handle;
use crate::preview1::Errno;
use crate::streams::Sink;
use crate::task::{Ending, Future, HeldValue, Stream};

/// Returns the stream that `open` makes, or one that has failed with `refusal`.
fn opened(refusal: Option<Errno>, open: impl FnOnce(Ending) -> Stream) -> (Stream, Future) {
    let (ending, future) = Future::of_ending(identity);
    let Some(errno) = refusal else { return (open(ending), future) };
    ending(Err(errno));
    (Stream::empty(), future)
}

fn drain(stream: u32, is_directory: bool, sink: Rc<dyn Sink>) -> u32 {
    let (stream, (ending, future)) = (Stream::take(stream), Future::of_ending(identity));
    match is_directory {
        true => ending(Err(Errno::BAD_DESCRIPTOR)),
        false => stream.drain(sink, ending),
    }
    future.into_handle()
}

#[unsafe(export_name = "wasi:filesystem/types@0.3#[method]descriptor.read-via-stream")]
extern "C" fn read(file: Handle<Descriptor>, at: u64, out: Out<(Stream, Future)>) {
    let file = file.get();
    let refusal = file.is_directory().then_some(Errno::IS_DIRECTORY);
    out.set(opened(refusal, |ending| Stream::of_bytes(Rc::new(file.at(at)), ending)));
}

#[unsafe(export_name = "wasi:filesystem/types@0.3#[method]descriptor.write-via-stream")]
extern "C" fn write(file: Handle<Descriptor>, stream: u32, at: u64) -> u32 {
    let file = file.get();
    drain(stream, file.is_directory(), Rc::new(file.at(at)))
}

#[unsafe(export_name = "wasi:filesystem/types@0.3#[method]descriptor.append-via-stream")]
extern "C" fn append(file: Handle<Descriptor>, stream: u32) -> u32 {
    let file = file.get();
    drain(stream, file.is_directory(), Rc::new(Appender(file)))
}

#[unsafe(export_name = "wasi:filesystem/types@0.3#[method]descriptor.read-directory")]
extern "C" fn read_directory(directory: Handle<Descriptor>, out: Out<(Stream, Future)>) {
    let directory = directory.get();
    let refusal = (!directory.is_directory()).then_some(Errno::NOT_DIRECTORY);
    let (cursor, name_offset) = (directory.at(0), OpenCase::layout().size);
    let next = move || Ok(cursor.next_entry()?.map(|(kind, name)| HeldValue::of(kind).with_text(name_offset, name)));
    out.set(opened(refusal, |ending| Stream::of_items(next, ending)));
}
