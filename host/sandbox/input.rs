//! An input in memory.

use crate::digest::Digest;
use compute_world::input::Input;
use compute_world::interrupt::InputError;

/// The input of a run, in memory.
pub struct InputBytes(pub Vec<u8>);

impl Input for InputBytes {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }

    fn digest(&self) -> Digest {
        Digest::of(&self.0)
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        buffer.copy_from_slice(&self.0[offset as usize..][..buffer.len()]);
        Ok(())
    }
}
