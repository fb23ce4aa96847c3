//! An input in memory. With `Slice`, the libFuzzer targets would build most of the node.

use compute_sandbox::digest::Digest;
use compute_sandbox::{Input, InputError};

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
