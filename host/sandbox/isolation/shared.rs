//! Memory that a worker shares with its host: some numbers, and a window for long bytes.
//!
//! Neither side holds a reference to bytes in the window, because the other may change them at any
//! time. Bytes are copied first, and then used.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use memmap2::MmapRaw;
use rustix::fs::{FallocateFlags, MemfdFlags, SealFlags, fallocate, fcntl_add_seals, memfd_create};

/// Bytes that pass through the window at once.
pub const WINDOW_BYTES: usize = 1 << 20;

const WINDOW_OFFSET: usize = 4096;

/// Size of the file.
const FILE_BYTES: u64 = (WINDOW_OFFSET + WINDOW_BYTES) as u64;

/// Time that a process waits for the other one without sleeping. To wake a process takes longer
/// than most responses (`benches/isolation.rs`).
const BUSY_WAIT_TIME: Duration = Duration::from_micros(50);

/// The numbers at the beginning of the memory.
#[repr(C)]
pub struct SharedNumbers {
    /// 1 if the run is cancelled.
    pub cancelled: AtomicU8,
    /// 1 if the last run began from a snapshot.
    pub is_restored: AtomicU8,
    /// Gas that the worker has granted to all its runs.
    pub gas_granted: AtomicU64,
    /// Bytes of the snapshot that the worker keeps.
    pub snapshot_bytes: AtomicU64,
    /// 1 once the start functions of the run have returned, or the run has ended.
    pub has_started: AtomicU8,
    /// 1 if other workers can use the snapshot.
    pub is_shared: AtomicU8,
    /// Bytes of the worker's prefix cache.
    pub prefix_bytes: AtomicU64,
    /// Tokens that the last run has taken from that cache. The host resets it.
    pub cached_tokens: AtomicU64,
    /// Threads that the worker may use now. It starts as many as this first says.
    pub threads: AtomicU64,
    /// Bytes that each side has written to the connection.
    sent_by_host: AtomicU64,
    sent_by_worker: AtomicU64,
}

pub struct SharedMemory(MmapRaw);

impl SharedMemory {
    /// Creates the memory, and returns the file by which the worker finds it. The size is fixed,
    /// and all pages exist, so no access can fail.
    pub fn new() -> io::Result<(Self, OwnedFd)> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let file = memfd_create("worker", flags)?;
        fallocate(&file, FallocateFlags::empty(), 0, FILE_BYTES)?;
        fcntl_add_seals(&file, SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL)?;
        Ok((Self::open(&File::from(file.try_clone()?))?, file))
    }

    /// Maps the memory that the host has created.
    pub fn open(file: &File) -> io::Result<Self> {
        if file.metadata()?.len() == FILE_BYTES {
            Ok(Self(MmapRaw::map_raw(file)?))
        } else {
            Err(io::Error::other("the shared memory has another size"))
        }
    }

    pub fn numbers(&self) -> &SharedNumbers {
        // SAFETY: the memory lives as long as `self` and begins on a page. Any bytes are valid
        // atomic integers.
        unsafe { &*self.0.as_ptr().cast() }
    }

    /// Writes `bytes` to the window, from `offset` on.
    pub fn write_window(&self, offset: usize, bytes: &[u8]) {
        assert!(offset <= WINDOW_BYTES && bytes.len() <= WINDOW_BYTES - offset);
        // SAFETY: the target is within the memory, and no reference to it exists.
        unsafe {
            let window = self.0.as_mut_ptr().add(WINDOW_OFFSET + offset);
            window.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
        }
    }

    /// Reads from the window, from `offset` on. The bytes are arbitrary if the other process
    /// writes at the same time.
    pub fn read_window(&self, offset: usize, buffer: &mut [u8]) {
        assert!(offset <= WINDOW_BYTES && buffer.len() <= WINDOW_BYTES - offset);
        // SAFETY: the source is within the memory, and any byte is valid.
        unsafe {
            let window = self.0.as_ptr().add(WINDOW_OFFSET + offset);
            window.copy_to_nonoverlapping(buffer.as_mut_ptr(), buffer.len());
        }
    }
}

/// A side of the connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Host,
    Worker,
}

/// A connection whose two sides also count in shared memory what they send. So each can wait for
/// the other one without sleeping.
pub struct BusyWaitStream<S> {
    pub stream: S,
    shared: Arc<SharedMemory>,
    side: Side,
    /// Bytes that this side has received.
    received: u64,
}

impl<S> BusyWaitStream<S> {
    pub const fn new(stream: S, shared: Arc<SharedMemory>, side: Side) -> Self {
        Self { stream, shared, side, received: 0 }
    }

    /// Waits for a short time for bytes of the other side. Other threads can use the core
    /// meanwhile.
    fn busy_wait(&self) {
        let numbers = self.shared.numbers();
        let sent = match self.side {
            Side::Host => &numbers.sent_by_worker,
            Side::Worker => &numbers.sent_by_host,
        };
        let start = Instant::now();
        // Bytes can arrive before the sender has counted them.
        while sent.load(Ordering::Relaxed) <= self.received && start.elapsed() < BUSY_WAIT_TIME {
            std::thread::yield_now();
        }
    }
}

impl<S: Read> Read for BusyWaitStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.busy_wait();
        let count = self.stream.read(buffer)?;
        self.received += count as u64;
        Ok(count)
    }
}

impl<S: Write> Write for BusyWaitStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.stream.write(bytes)?;
        let numbers = self.shared.numbers();
        let sent = match self.side {
            Side::Host => &numbers.sent_by_host,
            Side::Worker => &numbers.sent_by_worker,
        };
        sent.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
