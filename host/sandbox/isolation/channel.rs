//! Messages between a worker and its host.
//!
//! A message is a `u32` length, little-endian, and as many bytes in the format of postcard. Some
//! messages announce further bytes. Up to [`INLINE_BYTES_MAX`] follow the message. More pass
//! through the shared window, piece by piece: the sender writes one byte when a piece is ready, and
//! the receiver writes one when it has read it.

use std::io::{self, BufReader, Read, Write};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::shared::{BusyWaitStream, SharedMemory, Side, WINDOW_BYTES};
use crate::digest::GROUP_BYTES;
use crate::error::SandboxError;
use crate::snapshot::SnapshotWanted;
use compute_world::limits::HELD_BYTES_MAX;
use compute_world::limits::Limits;
use compute_world::observed::Question;
use compute_world::outcome::Outcome;
use compute_world::world::{SeedAndTime, WorldSettings};

/// Largest message: the digests and names of a job's assets, and its environment.
const MESSAGE_BYTES_MAX: usize = 128 << 10;

/// Maximum bytes that follow a message directly. They fit a socket's buffer together with the
/// message.
pub const INLINE_BYTES_MAX: u64 = 16 << 10;

/// Maximum bytes of output in a block, while the guest still runs.
pub const STREAMED_CHUNK_BYTES: usize = 256 << 10;

/// Bytes of the first message, which comes with the files of the code and of the snapshot: the
/// digest of the host's engine settings, and the bits below.
pub const LOAD_BYTES: usize = 32 + 1;

/// The code comes from the baseline compiler.
pub const IS_BASELINE: u8 = 1;
/// Another worker has written a snapshot to the file.
pub const HAS_SNAPSHOT: u8 = 2;
/// The files of mapped assets follow the message.
pub const HAS_MAPPED: u8 = 4;

/// The host's message that starts a run. The arguments, the bytes of new assets, and the bytes of a
/// short input follow.
#[derive(Serialize, Deserialize)]
pub struct StartRun {
    pub limits: Limits,
    /// Time until the deadline.
    pub timeout: Option<Duration>,
    pub input_bytes: u64,
    pub input_digest: [u8; 32],
    /// Whether the first part of a longer input is in the shared window.
    pub has_first_part: bool,
    pub args_bytes: u64,
    pub assets: Vec<AssetHeader>,
    /// Whether the output is streamed to the host while the guest writes it.
    pub is_streamed: bool,
    /// Whether the host answers questions, and has the input only on demand.
    pub has_answers: bool,
    /// Absent for the default settings.
    pub world: Option<WorldSettings>,
    pub random_key: Option<[u8; 32]>,
    pub unpinned: SeedAndTime,
    /// `None` if the run must neither begin from a snapshot nor leave one.
    pub snapshot: Option<SnapshotWanted>,
}

impl StartRun {
    /// Returns whether bytes that follow the message pass through the window.
    pub fn uses_window(&self) -> bool {
        let is_long_asset = |asset: &AssetHeader| asset.is_sent && asset.bytes > INLINE_BYTES_MAX;
        self.args_bytes > INLINE_BYTES_MAX || self.assets.iter().any(is_long_asset)
    }
}

#[derive(Serialize, Deserialize)]
pub struct AssetHeader {
    pub name: Option<String>,
    pub digest: [u8; 32],
    pub bytes: u64,
    /// Whether the bytes follow. Otherwise the worker maps them, or has them from its last run.
    pub is_sent: bool,
}

/// The halves of the shared window take turns: while the guest uses one part of its input, the host
/// prepares the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WindowHalf {
    First,
    Second,
}

impl WindowHalf {
    pub const BYTES: usize = WINDOW_BYTES / 2;

    /// Returns where the half begins in the window.
    pub const fn start(self) -> usize {
        match self {
            Self::First => 0,
            Self::Second => Self::BYTES,
        }
    }

    pub const fn other(self) -> Self {
        match self {
            Self::First => Self::Second,
            Self::Second => Self::First,
        }
    }
}

/// Returns the part of an input that a worker requests for a read at `offset`. The part is half a
/// window if the host holds the input in memory, or if the guest reads in sequence. Otherwise the
/// part is the group that the guest pays for.
pub fn input_part(len: u64, offset: u64, is_sequential: bool) -> Range<u64> {
    let is_long_part = len <= HELD_BYTES_MAX || is_sequential;
    let bytes = if is_long_part { WindowHalf::BYTES } else { GROUP_BYTES } as u64;
    let start = offset / GROUP_BYTES as u64 * GROUP_BYTES as u64;
    start..(start + bytes).min(len)
}

/// A worker's message during a run.
#[derive(Serialize, Deserialize)]
pub enum WorkerMessage {
    /// The host shall write a part of the input to one half of the window, and then one byte.
    ReadInput { offset: u64, bytes: u32, half: WindowHalf },
    /// The guest caused the end. The output and the log follow.
    Ended(RunEnd),
    /// The run has no result.
    Failed(RunFault),
    /// A block follows, with output that the guest has just written.
    Wrote,
    /// The common snapshot is complete. The host shall store it, and then write one byte. Only then
    /// does the guest get its input, so that no input can change what is stored.
    Prepared,
    /// The host shall send the answer as a block.
    Ask(Question),
    /// The host shall fetch the input, and send its length and its digest.
    FetchInput,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RunEnd {
    pub outcome: Outcome,
    /// The digest that the guest committed.
    pub committed: Option<[u8; 32]>,
    pub gas: u64,
    pub memory_bytes: u64,
    pub output_bytes: u64,
    pub log_bytes: u64,
    pub has_read: SeedAndTime,
}

impl RunEnd {
    /// Returns whether the output or the log passes through the window. Then the worker first waits
    /// for a signal of the host, which may still write a part of the input there.
    pub const fn uses_window(&self) -> bool {
        self.output_bytes > INLINE_BYTES_MAX || self.log_bytes > INLINE_BYTES_MAX
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RunFault {
    Deadline { log: Vec<u8> },
    Cancelled { log: Vec<u8> },
    HostMemory,
    Engine(String),
}

impl From<RunFault> for SandboxError {
    fn from(fault: RunFault) -> Self {
        match fault {
            RunFault::Deadline { log } => Self::Deadline { log },
            RunFault::Cancelled { log } => Self::Cancelled { log },
            RunFault::HostMemory => Self::HostMemory,
            RunFault::Engine(message) => Self::Engine(message),
        }
    }
}

pub struct Channel<S> {
    stream: BufReader<BusyWaitStream<S>>,
    outgoing: Vec<u8>,
    pub shared: Arc<SharedMemory>,
}

impl<S: Read + Write> Channel<S> {
    pub fn new(stream: S, shared: Arc<SharedMemory>, side: Side) -> Self {
        let stream = BufReader::new(BusyWaitStream::new(stream, shared.clone(), side));
        Self { stream, outgoing: Vec::new(), shared }
    }

    pub fn stream(&mut self) -> &mut S {
        &mut self.stream.get_mut().stream
    }

    /// Adds a message to the outgoing bytes.
    pub fn queue(&mut self, message: &impl Serialize) -> io::Result<()> {
        let start = self.outgoing.len();
        self.outgoing.extend([0; 4]);
        postcard::to_extend(message, &mut self.outgoing).map_err(io::Error::other)?;
        let len = (self.outgoing.len() - start - 4) as u32;
        self.outgoing[start..start + 4].copy_from_slice(&len.to_le_bytes());
        Ok(())
    }

    /// Sends `bytes`, whose length an earlier message has announced.
    pub fn queue_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() as u64 <= INLINE_BYTES_MAX {
            self.outgoing.extend_from_slice(bytes);
            return Ok(());
        }
        for piece in bytes.chunks(WINDOW_BYTES) {
            self.shared.write_window(0, piece);
            self.signal()?;
            self.wait_for_signal()?;
        }
        Ok(())
    }

    /// Sends the outgoing bytes.
    pub fn flush(&mut self) -> io::Result<()> {
        let sent = self.stream.get_mut().write_all(&self.outgoing);
        self.outgoing.clear();
        sent
    }

    /// Sends the outgoing bytes, and one byte that says that the window can be used.
    pub fn signal(&mut self) -> io::Result<()> {
        self.outgoing.push(0);
        self.flush()
    }

    pub fn wait_for_signal(&mut self) -> io::Result<()> {
        self.stream.read_exact(&mut [0])
    }

    /// Sends bytes with their length. They do not pass through the window, which may have a part of
    /// the input.
    pub fn send_block(&mut self, block: &[u8]) -> io::Result<()> {
        self.queue(&block.len())?;
        if block.len() as u64 <= INLINE_BYTES_MAX {
            self.outgoing.extend_from_slice(block);
            return self.flush();
        }
        self.flush()?;
        self.stream.get_mut().write_all(block)
    }

    pub fn receive_block(&mut self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let len = self.receive()?;
        if len > bytes_max {
            return Err(invalid("a block is too long"));
        }
        let mut block = Vec::new();
        block.try_reserve_exact(len)?;
        block.resize(len, 0);
        self.stream.read_exact(&mut block).map(|()| block)
    }

    /// Receives a message.
    pub fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let len = u32::from_le_bytes(len) as usize;
        if len > MESSAGE_BYTES_MAX {
            return Err(invalid("a message is too long"));
        }
        let mut message = vec![0; len];
        self.stream.read_exact(&mut message)?;
        postcard::from_bytes(&message).map_err(io::Error::other)
    }

    /// Receives `len` bytes, which a message has announced. The caller has checked the length.
    pub fn receive_bytes(&mut self, len: u64) -> io::Result<Vec<u8>> {
        let len = usize::try_from(len).map_err(|_| invalid("more bytes than fit in memory"))?;
        let mut bytes = Vec::new();
        bytes.try_reserve_exact(len).map_err(|_| io::ErrorKind::OutOfMemory)?;
        if len as u64 <= INLINE_BYTES_MAX {
            bytes.resize(len, 0);
            self.stream.read_exact(&mut bytes)?;
            return Ok(bytes);
        }
        while bytes.len() < len {
            let start = bytes.len();
            self.wait_for_signal()?;
            bytes.resize(len.min(start + WINDOW_BYTES), 0);
            self.shared.read_window(0, &mut bytes[start..]);
            self.signal()?;
        }
        Ok(bytes)
    }
}

pub fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
