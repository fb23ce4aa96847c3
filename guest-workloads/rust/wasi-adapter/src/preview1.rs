//! Functions of WASI preview 1.

use alloc::vec::Vec;

#[link(wasm_import_module = "wasi_snapshot_preview1")]
unsafe extern "C" {
    pub fn args_sizes_get(count: &mut usize, bytes: &mut usize) -> Errno;
    pub fn args_get(pointers: *mut usize, bytes: *mut u8) -> Errno;
    pub fn environ_sizes_get(count: &mut usize, bytes: &mut usize) -> Errno;
    pub fn environ_get(pointers: *mut usize, bytes: *mut u8) -> Errno;
    pub safe fn clock_res_get(clock: u32, resolution: &mut u64) -> Errno;
    pub safe fn clock_time_get(clock: u32, precision: u64, time: &mut u64) -> Errno;
    pub fn poll_oneoff(waits: &[u64; 6], events: &mut [u64; 4], count: u32, n: &mut u32) -> Errno;
    pub fn random_get(bytes: *mut u8, len: usize) -> Errno;
    pub safe fn proc_exit(code: u32) -> !;
    pub safe fn sock_shutdown(fd: u32, how: u32) -> Errno;
    pub safe fn fd_advise(fd: u32, offset: u64, len: u64, advice: u32) -> Errno;
    pub safe fn fd_filestat_set_size(fd: u32, bytes: u64) -> Errno;
    pub safe fn fd_filestat_set_times(fd: u32, accessed: u64, modified: u64, set: u32) -> Errno;
    pub fn fd_readdir(fd: u32, to: *mut u8, len: usize, cookie: u64, filled: &mut usize) -> Errno;
    pub fn path_create_directory(fd: u32, path: *const u8, len: usize) -> Errno;
    pub fn path_remove_directory(fd: u32, path: *const u8, len: usize) -> Errno;
    pub fn path_filestat_set_times(
        fd: u32,
        lookup: u32,
        path: *const u8,
        len: usize,
        accessed: u64,
        modified: u64,
        set: u32,
    ) -> Errno;
    pub fn path_link(
        fd: u32,
        lookup: u32,
        path: *const u8,
        len: usize,
        new_fd: u32,
        new_path: *const u8,
        new_len: usize,
    ) -> Errno;
    pub fn path_rename(fd: u32, path: *const u8, len: usize, new_fd: u32, new_path: *const u8, new_len: usize)
    -> Errno;
    pub fn path_symlink(to: *const u8, to_len: usize, fd: u32, at: *const u8, len: usize) -> Errno;

    safe fn fd_close(fd: u32) -> Errno;
    safe fn fd_fdstat_get(fd: u32, status: &mut [u64; 3]) -> Errno;
    safe fn fd_filestat_get(fd: u32, status: &mut Status) -> Errno;
    fn fd_read(fd: u32, buffers: &Buffer, count: u32, read: &mut usize) -> Errno;
    fn fd_pread(fd: u32, buffers: &Buffer, count: u32, offset: u64, read: &mut usize) -> Errno;
    fn fd_write(fd: u32, buffers: &Buffer, count: u32, written: &mut usize) -> Errno;
    fn fd_pwrite(fd: u32, buffers: &Buffer, count: u32, offset: u64, n: &mut usize) -> Errno;
    fn path_filestat_get(fd: u32, lookup: u32, at: *const u8, len: usize, to: &mut Status) -> Errno;
    fn path_unlink_file(fd: u32, path: *const u8, len: usize) -> Errno;
    fn path_open(
        fd: u32,
        lookup: u32,
        path: *const u8,
        len: usize,
        how: u32,
        rights: u64,
        inherited: u64,
        flags: u32,
        opened: &mut u32,
    ) -> Errno;
    fn path_readlink(
        fd: u32,
        path: *const u8,
        len: usize,
        target: *mut u8,
        capacity: usize,
        filled: &mut usize,
    ) -> Errno;
}

/// Most bytes of one read.
pub const READ_BYTES_MAX: u64 = 64 << 10;
/// Most bytes of a link's target in the world.
const PATH_BYTES_MAX: usize = 4_096;

pub const READ_RIGHT: u64 = 1 << 1;
pub const WRITE_RIGHT: u64 = 1 << 6;

/// Error number; 0 is success.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(transparent)]
pub struct Errno(pub u32);

impl Errno {
    pub const BAD_DESCRIPTOR: Self = Self(8);
    pub const FILE_TOO_LARGE: Self = Self(22);
    pub const ILLEGAL_SEQUENCE: Self = Self(25);
    pub const INVALID: Self = Self(28);
    pub const IS_DIRECTORY: Self = Self(31);
    pub const NOT_DIRECTORY: Self = Self(54);
    pub const NOT_SUPPORTED: Self = Self(58);
    pub const OVERFLOW: Self = Self(61);

    pub const fn check(self) -> Result<(), Self> {
        if self.0 == 0 { Ok(()) } else { Err(self) }
    }
}

#[repr(C)]
struct Buffer(*const u8, usize);

/// The `filestat` of preview 1. Times are nanoseconds.
#[derive(Default)]
#[repr(C)]
pub struct Status {
    pub device: u64,
    pub inode: u64,
    pub kind: u8,
    pub links: u64,
    pub bytes: u64,
    pub times: [u64; 3],
}

/// File descriptor. One that the adapter has opened is closed when it is dropped.
pub struct Fd(pub u32);

pub const STDIN: Fd = Fd(0);
pub const STDOUT: Fd = Fd(1);
pub const STDERR: Fd = Fd(2);
/// The world's only preopened directory, `/`.
pub const ROOT: Fd = Fd(3);

impl Drop for Fd {
    fn drop(&mut self) {
        if self.0 > 3 {
            fd_close(self.0);
        }
    }
}

// SAFETY, for all methods: each pointer comes with the length of its slice or allocation.
impl Fd {
    /// Reads at `offset`, or else at the descriptor's position. No bytes mean the end.
    pub fn read(&self, offset: Option<u64>, len: u64) -> Result<Vec<u8>, Errno> {
        filled(len.min(READ_BYTES_MAX) as usize, |to, capacity, read| match offset {
            Some(offset) if offset.cast_signed() < 0 => Errno::INVALID,
            Some(offset) => unsafe { fd_pread(self.0, &Buffer(to, capacity), 1, offset, read) },
            None => unsafe { fd_read(self.0, &Buffer(to, capacity), 1, read) },
        })
    }

    /// Writes at `offset`, or else at the descriptor's position. The world writes all or nothing.
    pub fn write(&self, offset: Option<u64>, bytes: &[u8]) -> Result<(), Errno> {
        let buffer = Buffer(bytes.as_ptr(), bytes.len());
        match offset {
            Some(offset) => unsafe { fd_pwrite(self.0, &buffer, 1, offset, &mut 0) }.check(),
            None => unsafe { fd_write(self.0, &buffer, 1, &mut 0) }.check(),
        }
    }

    /// Returns the `filetype`. Unlike [`Self::status`], this reads no time.
    pub fn kind(&self) -> u8 {
        let mut status = [0; 3];
        fd_fdstat_get(self.0, &mut status);
        status[0] as u8
    }

    pub fn status(&self) -> Result<Status, Errno> {
        let mut status = Status::default();
        fd_filestat_get(self.0, &mut status).check().map(|()| status)
    }

    pub fn status_at(&self, lookup: u32, path: &str) -> Result<Status, Errno> {
        let mut status = Status::default();
        let errno = unsafe { path_filestat_get(self.0, lookup, path.as_ptr(), path.len(), &mut status) };
        errno.check().map(|()| status)
    }

    pub fn open(&self, lookup: u32, path: &str, how: u32, rights: u64) -> Result<Self, Errno> {
        let (mut fd, at, len) = (0, path.as_ptr(), path.len());
        unsafe { path_open(self.0, lookup, at, len, how, rights, 0, 0, &mut fd) }.check()?;
        Ok(Self(fd))
    }

    pub fn unlink(&self, path: &str) -> Result<(), Errno> {
        unsafe { path_unlink_file(self.0, path.as_ptr(), path.len()) }.check()
    }

    pub fn read_link(&self, path: &str) -> Result<Vec<u8>, Errno> {
        filled(PATH_BYTES_MAX, |to, capacity, len| unsafe {
            path_readlink(self.0, path.as_ptr(), path.len(), to, capacity, len)
        })
    }
}

/// Returns the bytes that `call` writes to a new buffer, of which it reports the length.
pub fn filled(capacity: usize, call: impl FnOnce(*mut u8, usize, &mut usize) -> Errno) -> Result<Vec<u8>, Errno> {
    let (mut bytes, mut len) = (Vec::with_capacity(capacity), 0);
    call(bytes.as_mut_ptr(), capacity, &mut len).check()?;
    // SAFETY: the host has written this many bytes.
    unsafe { bytes.set_len(len.min(capacity)) };
    Ok(bytes)
}
