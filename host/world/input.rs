//! Input of a run, and the number of bytes that the guest pays for a read.

use std::cell::Cell;

use super::interrupt::InputError;
use crate::digest::Digest;
use crate::limits::{GROUP_BYTES, HELD_BYTES_MAX};

/// The input bytes of a guest. Long inputs are not held in memory, so each read can fail.
pub trait Input: Send {
    /// Returns the number of bytes, which stays the same during a run.
    fn len(&self) -> u64;

    /// Returns the BLAKE3 digest of all bytes, which is known before the run begins.
    fn digest(&self) -> Digest;

    /// Fills `buffer` with the bytes from `offset` on. The caller never reads beyond
    /// [`Input::len`].
    ///
    /// # Errors
    ///
    /// An error ends the run without a result. Return [`InputError::Changed`] for bytes that do not
    /// match the digest.
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError>;

    /// Fetches an input that comes on demand, and has no bytes until then. May be repeated.
    ///
    /// # Errors
    ///
    /// An error ends the run without a result.
    fn fetch(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    /// Returns whether the input has no bytes.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// An input without bytes.
pub struct NoInput;

impl Input for NoInput {
    fn len(&self) -> u64 {
        0
    }

    fn digest(&self) -> Digest {
        Digest::of(b"")
    }

    fn read(&mut self, _offset: u64, _buffer: &mut [u8]) -> Result<(), InputError> {
        Ok(())
    }
}

/// The input of one run, and the position that decides the price of the next read. Everything that
/// a guest can learn about its input passes through here.
pub struct ChargedInput {
    input: Box<dyn Input>,
    /// Whether the guest has learned anything about the input. A price tells its length, too.
    is_known: Cell<bool>,
    /// Index of the group that contained the last byte read.
    current_group: Option<u64>,
}

impl ChargedInput {
    pub const fn new(input: Box<dyn Input>) -> Self {
        Self { input, is_known: Cell::new(false), current_group: None }
    }

    /// Returns whether the guest's state can depend on the input.
    pub const fn is_known(&self) -> bool {
        self.is_known.get()
    }

    /// Must precede each use of an input that comes on demand.
    pub fn fetch(&mut self) -> Result<(), InputError> {
        self.input.fetch()
    }

    pub fn bytes(&self) -> u64 {
        self.is_known.set(true);
        self.input.len()
    }

    pub fn digest(&self) -> Digest {
        self.is_known.set(true);
        self.input.digest()
    }

    /// Returns the number of bytes that the guest pays for a read. For a long input, each touched
    /// group counts as a whole, except the current one. The reason: in a file, the whole group is
    /// read and hashed, however small the read is. An input in memory costs the same, so that the
    /// charge does not reveal how it arrived.
    pub fn cost(&self, offset: u64, len: u64) -> u64 {
        if self.bytes() <= HELD_BYTES_MAX {
            return len;
        }
        let group = GROUP_BYTES as u64;
        let end = offset.saturating_add(len).min(self.bytes());
        let touched = if offset < end { offset / group..(end - 1) / group + 1 } else { 0..0 };
        let is_current = self.current_group.is_some_and(|index| touched.contains(&index));
        let groups = touched.end - touched.start - u64::from(is_current);
        len.saturating_add(groups.saturating_mul(group))
    }

    pub fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        self.is_known.set(true);
        if let Some(last) =
            (offset + buffer.len() as u64).checked_sub(1).filter(|_| !buffer.is_empty())
        {
            self.current_group = Some(last / GROUP_BYTES as u64);
        }
        self.input.read(offset, buffer)
    }
}
