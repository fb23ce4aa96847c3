//! Snapshots that outlast the process, so that a command need not start an interpreter again.
//!
//! A stored snapshot is the memory that it takes, and then each part of its
//! [file](super::snapshot_file) that is no hole: offset, length and bytes. Numbers are `u64`.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use rustix::fs::SeekFrom::{Data, Hole};
use rustix::io::Errno;

use super::shared::FILE_BYTES;
use crate::digest::Digest;

const DOMAIN: &str = "compute-host stored snapshot v2";

/// Longest snapshot that is stored. To read a longer one saves little.
const STORED_BYTES_MAX: u64 = 512 << 20;

/// Keeps snapshots. A snapshot decides results, so it needs the same protection as native code.
pub trait SnapshotStore: Send + Sync {
    /// Lets `read` read what was saved under `name`. Returns whether exactly that has been read.
    fn load(&self, name: &Digest, read: &mut dyn FnMut(&mut dyn Read) -> io::Result<()>) -> bool;

    /// Saves bytes under `name`, if it can.
    fn save(&self, name: &Digest, bytes: &[u8]);
}

/// The place of one snapshot in a store.
pub struct StoredSnapshot {
    store: Arc<dyn SnapshotStore>,
    name: Digest,
}

impl StoredSnapshot {
    /// `parts` are everything that decides the snapshot.
    pub fn new(store: Arc<dyn SnapshotStore>, parts: &[&[u8]]) -> Self {
        Self { store, name: Digest::in_domain(DOMAIN, &parts.concat()) }
    }

    /// Fills the file of a snapshot, and returns the memory that it takes.
    pub fn load(&self, file: &File) -> Option<u64> {
        let mut bytes = 0;
        let mut read = |stored: &mut dyn Read| unpack(stored, file).map(|taken| bytes = taken);
        self.store.load(&self.name, &mut read).then_some(bytes)
    }

    /// Saves the file of a snapshot that takes `bytes` of memory. A failure only costs time later.
    pub fn save(&self, file: &File, bytes: u64) {
        if let Ok(packed) = pack(file, bytes) {
            self.store.save(&self.name, &packed);
        }
    }
}

fn pack(file: &File, bytes: u64) -> io::Result<Vec<u8>> {
    let mut packed = bytes.to_le_bytes().to_vec();
    let mut end = 0;
    loop {
        let start = match rustix::fs::seek(file, Data(end)) {
            Err(Errno::NXIO) => break,
            start => start?,
        };
        end = rustix::fs::seek(file, Hole(start))?;
        if packed.len() as u64 + (end - start) > STORED_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        packed.extend([start, end - start].map(u64::to_le_bytes).as_flattened());
        let at = packed.len();
        packed.resize(at + (end - start) as usize, 0);
        file.read_exact_at(&mut packed[at..], start)?;
    }
    // A part without bytes is the last.
    packed.extend([0; 16]);
    Ok(packed)
}

/// The bytes are not authenticated yet.
fn unpack(stored: &mut dyn Read, mut file: &File) -> io::Result<u64> {
    let mut stored = io::BufReader::with_capacity(1 << 20, stored.take(STORED_BYTES_MAX + 32));
    let bytes = number(&mut stored)?;
    loop {
        let start = number(&mut stored)?;
        let length = number(&mut stored)?;
        if length == 0 {
            return Ok(bytes);
        }
        if start.saturating_add(length) > FILE_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.seek(SeekFrom::Start(start))?;
        io::copy(&mut stored.by_ref().take(length), &mut file)?;
    }
}

fn number(stored: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    stored.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
}
