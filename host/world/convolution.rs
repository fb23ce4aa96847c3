//! Convolution, as a host function. Vision models spend most of their time in it.

use compute_matmul::Kernel;
use compute_matmul::convolution::{Activation, ConvolutionShape};
use compute_meter::{conv_gas, host_call_gas};

use super::abi::{HostCall, HostResult};
use super::memory::GuestMemory;
use super::outcome::{Outcome, Trap};

/// Bytes of an element, of an offset, and of a field of the argument.
const WORD_BYTES: u64 = 4;
const FIELDS: usize = 14;

/// Limit on the elements of the input, which a browser copies as a whole.
const INPUT_MAX: u32 = 1 << 24;

/// An argument that breaks a rule ends the run as if the guest had checked it.
const INVALID: Outcome = Outcome::Trap(Trap::Unreachable);

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Computes the convolution that the fields at `ptr` describe, as `docs/design/abi.md` defines
    /// it. The limits keep a call short, so only its charge checks the deadline.
    pub fn conv_f32(&mut self, ptr: u32) -> HostResult<()> {
        let fields_bytes = FIELDS as u64 * WORD_BYTES;
        self.charge_gas(host_call_gas(fields_bytes))?;
        let fields = self.memory.part(ptr, fields_bytes)?;
        let (fields, _) = self.memory.read(fields).as_chunks();
        let fields: [u32; FIELDS] = std::array::from_fn(|at| u32::from_le_bytes(fields[at]));
        let [channels, taps, height, width, pitch, rest @ .., function, a, b] = fields;
        let [weights, offsets, input, input_len, output, output_stride] = rest;

        let shape = ConvolutionShape::new([channels, taps, height, width, pitch]);
        let shape = shape.filter(|_| input_len <= INPUT_MAX).ok_or(INVALID)?;
        let activation = Activation::new(function, [a, b].map(f32::from_bits)).ok_or(INVALID)?;
        self.charge_gas(conv_gas(channels, taps, shape.positions() as u32, input_len))?;

        let Self { memory, run, .. } = self;
        let bytes = |words: u32| u64::from(words) * WORD_BYTES;
        let operands = [
            memory.part(weights, bytes((taps + 1) * channels))?,
            memory.part(offsets, bytes(taps))?,
            memory.part(input, bytes(input_len))?,
        ];
        let (stride, length) = (bytes(output_stride), bytes(height * width));
        let output = memory.part(output, u64::from(channels - 1) * stride + length)?;
        let outputs = &mut run.convolution;
        outputs
            .compute(Kernel::fastest(), shape, activation, memory.read_all(operands))
            .ok_or(INVALID)?;
        for channel in 0..channels {
            let start = output.start + u64::from(channel) * stride;
            outputs.write(shape, channel as usize, memory.overwrite(start..start + length));
        }
        Ok(())
    }
}
