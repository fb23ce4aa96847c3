//! A snapshot that several workers use: a file in memory with the guest's memory, and behind it the
//! rest of the state. One worker writes it, and others of the same module and tenant map it.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use memmap2::{MmapOptions, MmapRaw};
use rustix::fs::{MemfdFlags, ftruncate, memfd_create};
use serde::{Deserialize, Serialize};
use wasmtime::Val;

use super::{SNAPSHOT_BYTES_MAX, Snapshot};
use crate::digest::Digest;
use compute_world::remarks::MetLimits;
use compute_world::run::MemoryLimiter;
use compute_world::world::World;

/// Largest state besides the memory. A snapshot with a longer one, such as one with much output,
/// stays with its worker.
const STATE_BYTES_MAX: usize = 16 << 20;

/// The state follows its length, a `u64`.
const LENGTH_BYTES: usize = 8;

/// Length of the file.
pub const FILE_BYTES: u64 = SNAPSHOT_BYTES_MAX + (LENGTH_BYTES + STATE_BYTES_MAX) as u64;

/// Creates the file of a snapshot. Its pages take memory once they are written.
///
/// # Errors
///
/// The system has too little memory, or no free file numbers.
pub fn snapshot_file() -> io::Result<OwnedFd> {
    let file = memfd_create("snapshot", MemfdFlags::CLOEXEC)?;
    ftruncate(&file, FILE_BYTES)?;
    Ok(file)
}

/// The state of a guest besides its memory. A change needs a new domain in `stored.rs`.
#[derive(Serialize, Deserialize)]
struct SharedState {
    bytes: u64,
    state: i64,
    memory_bytes: u64,
    globals: Vec<SharedValue>,
    limiter: MemoryLimiter,
    gas_granted: u64,
    output: Vec<u8>,
    log: Vec<u8>,
    committed: Option<[u8; 32]>,
    met: MetLimits,
    world: Option<Box<World>>,
}

#[derive(Serialize, Deserialize)]
enum SharedValue {
    I32(i32),
    I64(i64),
    F32(u32),
    F64(u64),
    V128(u128),
}

fn map(file: &File) -> io::Result<MmapRaw> {
    MmapOptions::new().offset(SNAPSHOT_BYTES_MAX).len(LENGTH_BYTES + STATE_BYTES_MAX).map_raw(file)
}

/// Copies bytes from the beginning of a map.
fn read(map: &MmapRaw, bytes: &mut [u8]) {
    assert!(bytes.len() <= map.len());
    // SAFETY: the map is at least as long as `bytes`, and no reference to it exists.
    unsafe { bytes.as_mut_ptr().copy_from_nonoverlapping(map.as_ptr(), bytes.len()) };
}

impl Snapshot {
    /// Writes the state besides the memory to the file of the memory. Returns whether other workers
    /// can use the snapshot.
    pub fn share(&self, file: &File) -> bool {
        if self.hasher.is_some() {
            return false;
        }
        let value = |value: &Val| match value {
            Val::I32(number) => Some(SharedValue::I32(*number)),
            Val::I64(number) => Some(SharedValue::I64(*number)),
            Val::F32(bits) => Some(SharedValue::F32(*bits)),
            Val::F64(bits) => Some(SharedValue::F64(*bits)),
            Val::V128(bits) => Some(SharedValue::V128(bits.as_u128())),
            _ => None,
        };
        let Some(globals) = self.globals.iter().map(value).collect() else { return false };
        let state = SharedState {
            bytes: self.bytes,
            state: self.state,
            memory_bytes: self.memory_bytes as u64,
            globals,
            limiter: self.limiter.clone(),
            gas_granted: self.gas_granted,
            output: self.output.clone(),
            log: self.log.clone(),
            committed: self.committed.map(|digest| *digest.as_bytes()),
            met: self.met.clone(),
            world: self.world.clone(),
        };
        let (Ok(state), Ok(map)) = (postcard::to_vec(&state), map(file)) else { return false };
        let fits = state.len() <= STATE_BYTES_MAX;
        if fits {
            let state = [&(state.len() as u64).to_le_bytes()[..], &state].concat();
            // SAFETY: the map is as long as that, and no reference to it exists.
            unsafe { map.as_mut_ptr().copy_from_nonoverlapping(state.as_ptr(), state.len()) };
        }
        fits
    }

    /// Reads the state that another worker has written.
    pub fn shared(file: &File) -> io::Result<Self> {
        let map = map(file)?;
        let mut length = [0; LENGTH_BYTES];
        read(&map, &mut length);
        let length = (u64::from_le_bytes(length) as usize).min(STATE_BYTES_MAX);
        let mut bytes = vec![0; LENGTH_BYTES + length];
        read(&map, &mut bytes);
        let state = postcard::from_bytes(&bytes[LENGTH_BYTES..]);
        let state: SharedState = state.map_err(io::Error::other)?;
        let value = |value: SharedValue| match value {
            SharedValue::I32(number) => Val::I32(number),
            SharedValue::I64(number) => Val::I64(number),
            SharedValue::F32(bits) => Val::F32(bits),
            SharedValue::F64(bits) => Val::F64(bits),
            SharedValue::V128(bits) => Val::V128(bits.into()),
        };
        Ok(Self {
            key: None,
            bytes: state.bytes,
            state: state.state,
            memory_bytes: state.memory_bytes.min(SNAPSHOT_BYTES_MAX) as usize,
            globals: state.globals.into_iter().map(value).collect(),
            limiter: state.limiter,
            gas_granted: state.gas_granted,
            output: state.output,
            log: state.log,
            committed: state.committed.map(Digest::from),
            met: state.met,
            hasher: None,
            world: state.world,
        })
    }
}
