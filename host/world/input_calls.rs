//! The functions of the `compute` ABI that read the input.

use std::ops::Range;

use super::abi::{HostCall, HostResult, HostState};
use super::memory::{GuestMemory, pieces};
use super::outcome::Outcome;
use crate::digest::{Digest, Hasher};

/// Bytes that a hash over the input reads at a time. They and its state fit in a level-1 cache.
const HASH_PIECE_BYTES: usize = 16 * 1024;

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    pub fn input_len(&mut self) -> HostResult<u64> {
        self.charge(0)?;
        self.run.input.fetch()?;
        Ok(self.run.input.bytes())
    }

    pub fn input_read(&mut self, dst: u32, offset: u64, len: u32) -> HostResult<u32> {
        self.run.input.fetch()?;
        self.charge(self.run.input.cost(offset, len.into()))?;
        let Self { memory, run, .. } = self;
        let mut target = memory.part(dst, len.into())?;
        let Some(rest) = run.input.bytes().checked_sub(offset) else { return Ok(0) };
        let count = rest.min(len.into());
        target.end = target.start + count;
        let mut offset = offset;
        for piece in pieces(target) {
            run.gas_meter.check_interrupt()?;
            let piece = memory.overwrite(piece);
            run.input.read(offset, piece)?;
            offset += piece.len() as u64;
        }
        Ok(count as u32)
    }

    /// Writes the digest of a range of the input. The host hashed the whole input before the run,
    /// so the whole range needs no second pass.
    pub fn input_blake3(&mut self, offset: u64, len: u64, dst: u32) -> HostResult<()> {
        self.run.input.fetch()?;
        self.charge_hash(self.run.input.cost(offset, len))?;
        let Self { memory, run, .. } = self;
        let target = memory.part(dst, 32)?;
        let input_len = run.input.bytes();
        let end =
            offset.checked_add(len).filter(|end| *end <= input_len).ok_or(Outcome::InputRange)?;
        let digest = if end - offset == input_len {
            run.input.digest()
        } else {
            hash_input(run, offset..end)?
        };
        memory.overwrite(target).copy_from_slice(digest.as_bytes());
        Ok(())
    }
}

fn hash_input(run: &mut HostState, mut part: Range<u64>) -> HostResult<Digest> {
    let mut hasher = Hasher::default();
    let mut piece = [0; HASH_PIECE_BYTES];
    while !part.is_empty() {
        let count = (part.end - part.start).min(piece.len() as u64) as usize;
        run.gas_meter.check_interrupt()?;
        run.input.read(part.start, &mut piece[..count])?;
        hasher.update(&piece[..count]);
        part.start += count as u64;
    }
    Ok(hasher.finish())
}
