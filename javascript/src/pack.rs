//! Reads a pack that stays in JavaScript's memory. An instance that does so runs no guest: its
//! import `read` copies from the pack, and `write` to the content of an entry.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io::{self, Read, Seek, SeekFrom, Write};

use compute_layout::pack::{PackError, PackReader, bytes_allowed, check_total};
use compute_layout::paths::is_system_entry;
use serde::Serialize;
use serde_json::json;

use super::lent_memory::{read, write};
use super::respond;

thread_local! {
    static PACK: RefCell<Option<PackReader<LentFile>>> = const { RefCell::new(None) };
}

/// Responds with the manifest, the entries, and the names outside the manifest's directory.
#[unsafe(no_mangle)]
extern "C" fn open_pack(len: u32, entries_max: usize) {
    let pack = match PackReader::open(LentFile { at: 0, len: len.into() }, entries_max) {
        Ok(pack) => pack,
        Err(error) => return refuse(&error),
    };
    let entries = pack.entries.iter().map(|entry| ListedEntry {
        name: format!("{}{}", entry.name, if entry.is_directory { "/" } else { "" }),
        size: entry.bytes(),
        is_system: is_system_entry(&entry.name),
    });
    respond(&(&pack.manifest, entries.collect::<Vec<_>>(), &pack.outside));
    PACK.set(Some(pack));
}

/// Refuses inputs and outputs with far more bytes than the proofs name.
#[unsafe(no_mangle)]
extern "C" fn check_pack_size(proven_bytes: f64) {
    with_pack(|PackReader { manifest, entries, .. }| {
        let inputs: HashSet<&String> = manifest.inputs.iter().collect();
        let is_output = |name: &str| {
            name.starts_with("result/") && name != manifest.proof && !is_system_entry(name)
        };
        let proven = entries.iter().filter(|it| inputs.contains(&it.name) || is_output(&it.name));
        check_total(proven, bytes_allowed([proven_bytes as u64]))
    });
}

#[unsafe(no_mangle)]
extern "C" fn copy_entry(index: usize) {
    with_pack(|pack| {
        let entry = pack.entries[index].clone();
        pack.copy(&entry, &mut LentFile { at: 0, len: entry.bytes() })
    });
}

fn with_pack(step: impl FnOnce(&mut PackReader<LentFile>) -> Result<(), PackError>) {
    match PACK.with_borrow_mut(|pack| step(pack.as_mut().expect("`open_pack` comes first"))) {
        Ok(()) => respond(&()),
        Err(error) => refuse(&error),
    }
}

fn refuse(error: &PackError) {
    let is_too_large = matches!(error, PackError::TooLarge(_));
    respond(&json!({ "refusal": error.to_string(), "is_too_large": is_too_large }));
}

#[derive(Serialize)]
struct ListedEntry {
    name: String,
    size: u64,
    is_system: bool,
}

/// Less than 4 GiB of JavaScript's memory.
struct LentFile {
    at: u64,
    len: u64,
}

impl LentFile {
    /// Calls `copy` with the position and the length of the next bytes, if there are any.
    fn advance(&mut self, bytes_max: usize, copy: impl FnOnce(u32, usize)) -> usize {
        let bytes = self.len.saturating_sub(self.at).min(bytes_max as u64);
        if bytes > 0 {
            copy(self.at as u32, bytes as usize);
        }
        self.at += bytes;
        bytes as usize
    }
}

impl Read for LentFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // SAFETY: JavaScript writes `len` bytes, which fit the buffer.
        Ok(self.advance(buffer.len(), |at, len| unsafe { read(at, buffer.as_mut_ptr(), len) }))
    }
}

impl Write for LentFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // SAFETY: JavaScript reads `len` bytes, which are within `bytes`.
        Ok(self.advance(bytes.len(), |at, len| unsafe { write(at, bytes.as_ptr(), len) }))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for LentFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(offset) => self.len.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.at.checked_add_signed(offset),
        };
        self.at = at.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(self.at)
    }
}
