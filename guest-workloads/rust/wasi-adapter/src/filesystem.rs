//! `wasi:filesystem`. Its path flags and open flags have the same bits as those of preview 1.

// Types of the interface, converted from those of preview 1.
mod convert;
// Methods of a descriptor that take a path.
mod paths;
// The streams of WASI 0.3.
mod transfers;

use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::cell::Cell;

use self::convert::{DIRECTORY, FileType, FsOut, Times, hash, utf8};
use crate::abi::{self, Bytes, Out};
use crate::handles::Handle;
use crate::preview1::{self as p1, Errno, Fd, ROOT, Status};
use crate::streams::{InputStream, IoError, OutputStream, Sink, Source};

/// Flags of a descriptor.
const READ: u8 = 1;
const WRITE: u8 = 1 << 1;
const MUTATE_DIRECTORY: u8 = 1 << 5;

struct Descriptor {
    fd: Fd,
    flags: u8,
}

/// A position in a file or directory.
struct Cursor {
    descriptor: Rc<Descriptor>,
    position: Cell<u64>,
}

struct Appender(Rc<Descriptor>);

impl Descriptor {
    /// Returns a descriptor that was opened with `flag`.
    fn with(self: Rc<Self>, flag: u8) -> Result<Rc<Self>, Errno> {
        if self.flags & flag == 0 { Err(Errno::BAD_DESCRIPTOR) } else { Ok(self) }
    }

    fn is_directory(&self) -> bool {
        self.fd.kind() == DIRECTORY
    }

    fn at(self: Rc<Self>, position: u64) -> Cursor {
        Cursor { descriptor: self, position: Cell::new(position) }
    }
}

impl Source for Cursor {
    fn read(&self, len: u64) -> Result<Vec<u8>, Errno> {
        let bytes = self.descriptor.fd.read(Some(self.position.get()), len)?;
        self.position.update(|position| position + bytes.len() as u64);
        Ok(bytes)
    }
}

impl Sink for Cursor {
    fn write(&self, bytes: &[u8]) -> Result<(), Errno> {
        self.descriptor.fd.write(Some(self.position.get()), bytes)?;
        self.position.update(|position| position + bytes.len() as u64);
        Ok(())
    }
}

impl Sink for Appender {
    fn write(&self, bytes: &[u8]) -> Result<(), Errno> {
        self.0.fd.write(Some(self.0.fd.status()?.bytes), bytes)
    }
}

impl Cursor {
    /// Returns the next entry of the directory, without `.` and `..`.
    fn next_entry(&self) -> Result<Option<(FileType, String)>, Errno> {
        // A `dirent` has the next position at 0, the name's length at 16, and the type at 20.
        const HEAD_BYTES: usize = 24;
        const NAME_BYTES_MAX: usize = 255;
        loop {
            // SAFETY: `filled` passes a buffer and its length.
            let bytes = p1::filled(HEAD_BYTES + NAME_BYTES_MAX, |to, capacity, len| unsafe {
                p1::fd_readdir(self.descriptor.fd.0, to, capacity, self.position.get(), len)
            })?;
            let Some((head, rest)) = bytes.split_first_chunk::<HEAD_BYTES>() else {
                return Ok(None);
            };
            self.position.set(u64::from_le_bytes(head.as_chunks().0[0]));
            let name = &rest[..head[16].into()];
            if name != b"." && name != b".." {
                return Ok(Some((FileType(head[20]), utf8(name.to_vec())?)));
            }
        }
    }
}

#[unsafe(export_name = "wasi:filesystem/preopens#get-directories")]
extern "C" fn directories(out: Out<Vec<(Handle<Descriptor>, &'static str)>>) {
    out.set(vec![(Handle::new(Descriptor { fd: ROOT, flags: READ | MUTATE_DIRECTORY }), "/")]);
}

#[unsafe(export_name = "wasi:filesystem/types#filesystem-error-code")]
extern "C" fn error_code(error: Handle<IoError>, out: Out<Option<Errno>>) {
    out.set(Some(error.get().0));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.read-via-stream")]
extern "C" fn read_via_stream(file: Handle<Descriptor>, at: u64, out: FsOut<Handle<InputStream>>) {
    out.set(file.get().with(READ).map(|file| Handle::new(InputStream(Rc::new(file.at(at))))));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.write-via-stream")]
extern "C" fn write_via_stream(file: Handle<Descriptor>, at: u64, out: FsOut<Handle<OutputStream>>) {
    out.set(file.get().with(WRITE).map(|file| Handle::new(OutputStream(Rc::new(file.at(at))))));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.append-via-stream")]
extern "C" fn append_via_stream(file: Handle<Descriptor>, out: FsOut<Handle<OutputStream>>) {
    out.set(file.get().with(WRITE).map(|file| Handle::new(OutputStream(Rc::new(Appender(file))))));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.read")]
extern "C" fn read(file: Handle<Descriptor>, len: u64, at: u64, out: FsOut<(Bytes, bool)>) {
    let bytes = file.get().with(READ).and_then(|file| file.fd.read(Some(at), len));
    let is_end = len > 0 && bytes.as_ref().is_ok_and(Vec::is_empty);
    out.set(bytes.map(|bytes| (Bytes(bytes), is_end)));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.write")]
extern "C" fn write(file: Handle<Descriptor>, address: u32, len: u32, at: u64, out: FsOut<u64>) {
    out.set(file.get().fd.write(Some(at), abi::list(address, len)).map(|()| len.into()));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.advise")]
extern "C" fn advise(file: Handle<Descriptor>, at: u64, len: u64, advice: u32, out: FsOut<()>) {
    out.set(p1::fd_advise(file.get().fd.0, at, len, abi::case(advice, 6)).check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.sync")]
extern "C" fn sync(file: Handle<Descriptor>, out: FsOut<()>) {
    file.get();
    out.set(Ok(()));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.sync-data")]
extern "C" fn sync_data(file: Handle<Descriptor>, out: FsOut<()>) {
    sync(file, out);
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.get-flags")]
extern "C" fn flags(file: Handle<Descriptor>, out: FsOut<u8>) {
    out.set(Ok(file.get().flags));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.get-type")]
extern "C" fn file_type(file: Handle<Descriptor>, out: FsOut<FileType>) {
    out.set(Ok(FileType(file.get().fd.kind())));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.set-size")]
extern "C" fn set_size(file: Handle<Descriptor>, bytes: u64, out: FsOut<()>) {
    let file = file.get();
    let errno = if file.is_directory() { Errno::BAD_DESCRIPTOR } else { p1::fd_filestat_set_size(file.fd.0, bytes) };
    out.set(errno.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.set-times")]
extern "C" fn set_times(
    file: Handle<Descriptor>,
    access: u32,
    access_seconds: u64,
    access_ns: u32,
    change: u32,
    change_seconds: u64,
    change_ns: u32,
    out: FsOut<()>,
) {
    let file = file.get();
    let times = Times::of((access, access_seconds, access_ns), (change, change_seconds, change_ns));
    out.set(times.and_then(|Times { accessed, modified, set }| {
        p1::fd_filestat_set_times(file.fd.0, accessed, modified, set).check()
    }));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.stat")]
extern "C" fn stat(file: Handle<Descriptor>, out: FsOut<Status>) {
    out.set(file.get().fd.status());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.metadata-hash")]
extern "C" fn metadata_hash(file: Handle<Descriptor>, out: FsOut<(u64, u64)>) {
    out.set(file.get().fd.status().map(hash));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.is-same-object")]
extern "C" fn is_same_object(one: Handle<Descriptor>, other: Handle<Descriptor>) -> bool {
    one.get().fd.status().map(hash) == other.get().fd.status().map(hash)
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.read-directory")]
extern "C" fn read_directory(directory: Handle<Descriptor>, out: FsOut<Handle<Cursor>>) {
    let directory = directory.get();
    out.set(directory.is_directory().then(|| Handle::new(directory.at(0))).ok_or(Errno::NOT_DIRECTORY));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]directory-entry-stream.read-directory-entry")]
extern "C" fn read_directory_entry(cursor: Handle<Cursor>, out: FsOut<Option<(FileType, String)>>) {
    out.set(cursor.get().next_entry());
}
