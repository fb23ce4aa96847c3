//! Methods of a descriptor that take a path.

use alloc::string::String;

use super::convert::{FsOut, Times, hash, utf8};
use super::{Descriptor, READ, WRITE};
use crate::abi::string;
use crate::handles::Handle;
use crate::preview1::{self as p1, Errno, READ_RIGHT, Status, WRITE_RIGHT};

/// The defined bits of `path-flags` and `open-flags`. Others are ignored.
const PATH_FLAGS: u32 = 0b1;
const OPEN_FLAGS: u32 = 0b1111;

/// Some of the `open-flags`.
const ONLY_DIRECTORY: u32 = 0b10;
const CREATE_OR_TRUNCATE: u32 = 0b1001;
/// The `descriptor-flags` for synchronised writes.
const SYNC_FLAGS: u8 = 0b1_1100;

type Directory = Handle<Descriptor>;

/// Returns a checked path as preview 1 takes it, which makes the calls below safe.
fn raw(address: u32, len: u32) -> (*const u8, usize) {
    // The world would take the slash of `/` for the end of an empty name.
    let path = Some(string(address, len)).filter(|path| !path.starts_with('/')).unwrap_or("/.");
    (path.as_ptr(), path.len())
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.open-at")]
extern "C" fn open(
    directory: Directory,
    lookup: u32,
    path: u32,
    len: u32,
    how: u32,
    flags: u32,
    out: FsOut<Handle<Descriptor>>,
) {
    let (directory, path, asked) = (directory.get(), string(path, len), flags as u8);
    if asked & SYNC_FLAGS != 0 {
        return out.set(Err(Errno::NOT_SUPPORTED));
    }
    if how & ONLY_DIRECTORY != 0 && how & OPEN_FLAGS != ONLY_DIRECTORY {
        return out.set(Err(Errno::INVALID));
    }
    // As in wasmtime, some flags are implied.
    let read = if asked & WRITE == 0 { READ } else { asked & READ };
    let flags = read | if how & CREATE_OR_TRUNCATE == 0 { asked & WRITE } else { WRITE };
    let right = |flag, right| if flags & flag == 0 { 0 } else { right };
    let rights = right(READ, READ_RIGHT) | right(WRITE, WRITE_RIGHT);
    let opened = directory.fd.open(lookup & PATH_FLAGS, path, how & OPEN_FLAGS, rights);
    out.set(opened.map(|fd| Handle::new(Descriptor { fd, flags })));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.stat-at")]
extern "C" fn stat(directory: Directory, lookup: u32, path: u32, len: u32, out: FsOut<Status>) {
    out.set(directory.get().fd.status_at(lookup & PATH_FLAGS, string(path, len)));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.metadata-hash-at")]
extern "C" fn metadata_hash(directory: Directory, lookup: u32, path: u32, len: u32, out: FsOut<(u64, u64)>) {
    out.set(directory.get().fd.status_at(lookup & PATH_FLAGS, string(path, len)).map(hash));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.set-times-at")]
extern "C" fn set_times(
    directory: Directory,
    lookup: u32,
    path: u32,
    len: u32,
    access: u32,
    access_seconds: u64,
    access_ns: u32,
    change: u32,
    change_seconds: u64,
    change_ns: u32,
    out: FsOut<()>,
) {
    let (fd, lookup, (path, len)) = (directory.get().fd.0, lookup & PATH_FLAGS, raw(path, len));
    let times = Times::of((access, access_seconds, access_ns), (change, change_seconds, change_ns));
    out.set(times.and_then(|Times { accessed, modified, set }| {
        unsafe { p1::path_filestat_set_times(fd, lookup, path, len, accessed, modified, set) }.check()
    }));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.create-directory-at")]
extern "C" fn create_directory(directory: Directory, path: u32, len: u32, out: FsOut<()>) {
    let (path, len) = raw(path, len);
    out.set(unsafe { p1::path_create_directory(directory.get().fd.0, path, len) }.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.remove-directory-at")]
extern "C" fn remove_directory(directory: Directory, path: u32, len: u32, out: FsOut<()>) {
    let (path, len) = raw(path, len);
    out.set(unsafe { p1::path_remove_directory(directory.get().fd.0, path, len) }.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.unlink-file-at")]
extern "C" fn unlink_file(directory: Directory, path: u32, len: u32, out: FsOut<()>) {
    out.set(directory.get().fd.unlink(string(path, len)));
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.rename-at")]
extern "C" fn rename(
    directory: Directory,
    path: u32,
    len: u32,
    new_directory: Directory,
    new_path: u32,
    new_len: u32,
    out: FsOut<()>,
) {
    let (fd, new_fd) = (directory.get().fd.0, new_directory.get().fd.0);
    let ((path, len), (new_path, new_len)) = (raw(path, len), raw(new_path, new_len));
    out.set(unsafe { p1::path_rename(fd, path, len, new_fd, new_path, new_len) }.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.link-at")]
extern "C" fn link(
    directory: Directory,
    lookup: u32,
    path: u32,
    len: u32,
    new_directory: Directory,
    new_path: u32,
    new_len: u32,
    out: FsOut<()>,
) {
    let (fd, new_fd, lookup) = (directory.get().fd.0, new_directory.get().fd.0, lookup & PATH_FLAGS);
    let ((path, len), (new_path, new_len)) = (raw(path, len), raw(new_path, new_len));
    out.set(unsafe { p1::path_link(fd, lookup, path, len, new_fd, new_path, new_len) }.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.symlink-at")]
extern "C" fn symlink(directory: Directory, target: u32, target_len: u32, path: u32, len: u32, out: FsOut<()>) {
    let ((target, target_len), (path, len)) = (raw(target, target_len), raw(path, len));
    let fd = directory.get().fd.0;
    out.set(unsafe { p1::path_symlink(target, target_len, fd, path, len) }.check());
}

#[unsafe(export_name = "wasi:filesystem/types#[method]descriptor.readlink-at")]
extern "C" fn read_link(directory: Directory, path: u32, len: u32, out: FsOut<String>) {
    out.set(directory.get().fd.read_link(string(path, len)).and_then(utf8));
}
