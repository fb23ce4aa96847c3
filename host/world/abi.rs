//! The `compute` ABI, version 1. Each host function is a plain function of the guest's memory and
//! the state of its run. Nothing here knows which engine runs the guest.
//!
//! Each pointer is checked over the whole range that the call names, even if fewer bytes are moved.
//! So whether a call is allowed does not depend on the data. Functions that handle many bytes do so
//! in pieces, and check for an interrupt (cancellation, deadline) between pieces.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use super::asset::{Asset, root_tree_of};
use super::decoder_run::DecoderRun;
use super::gas_meter::GasMeter;
pub use super::host_return::HostReturn;
use super::input::ChargedInput;
use super::interrupt::{ClaimedAmount, HostInterrupt};
use super::invocation::Invocation;
use super::memory::{GuestMemory, pieces};
use super::observed::AnswerSource;
use super::outcome::Outcome;
use super::remarks::MetLimits;
use super::streaming::{OutputStream, streamed_bytes_max};
use super::streams::{LongStreams, StandardStream};
use super::trace::Tracer;
use super::world::{OutputSource, World, WorldStart};
use crate::digest::{Digest, Hasher};
use crate::limits::Limits;
use compute_matmul::convolution::ConvolutionOutputs;
use compute_matmul::doubles::DoubleSums;
use compute_meter::{HASH_END_BYTES, MeterState, hash_gas, host_call_gas, output_gas};

/// The result of a host call, or the reason why it ends the run.
pub type HostResult<T> = Result<T, HostInterrupt>;

/// The data that host calls use in one run, and the results that they produce.
pub struct HostState {
    pub input: ChargedInput,
    pub args: Arc<[u8]>,
    pub assets: Arc<[Asset]>,
    pub limits: Limits,
    pub gas_meter: GasMeter,
    pub output: Vec<u8>,
    pub log: Vec<u8>,
    pub committed: Option<Digest>,
    pub tracer: Option<Tracer>,
    pub world_start: WorldStart,
    /// Present after the first call of WASI.
    pub world: Option<Box<World>>,
    pub met: MetLimits,
    pub hasher: Option<Box<Hasher>>,
    pub convolution: ConvolutionOutputs,
    pub double_sums: DoubleSums,
    pub decoder: Option<Box<DecoderRun>>,
    /// Whether the guest has read the script of a runtime, or its length.
    pub knows_script: bool,
    /// `None` if the output is not streamed.
    pub stream: Option<OutputStream>,
    /// Present once the transcript has been too long to keep.
    pub long_streams: Option<Box<LongStreams>>,
    pub answers: Option<Box<dyn AnswerSource>>,
    /// The root tree of a process. It is not among the assets, because its first run has none.
    pub observed_tree: Option<Asset>,
}

impl HostState {
    pub fn new(invocation: Invocation) -> Self {
        let Invocation { input, args, mut assets, limits, world, control, trace, .. } = invocation;
        let observed_tree =
            root_tree_of(&assets).filter(|_| world.settings.is_on_demand()).cloned();
        if observed_tree.is_some() {
            assets = assets.iter().filter(|asset| !asset.is_root_tree()).cloned().collect();
        }
        let streamed_max = streamed_bytes_max(&world.settings);
        Self {
            input: ChargedInput::new(input),
            args,
            assets,
            limits,
            gas_meter: GasMeter::new(limits.gas, control, trace),
            output: Vec::new(),
            log: Vec::new(),
            committed: None,
            tracer: trace.map(Tracer::new),
            world_start: world,
            world: None,
            met: MetLimits::default(),
            hasher: None,
            convolution: ConvolutionOutputs::default(),
            double_sums: DoubleSums::default(),
            decoder: None,
            knows_script: false,
            stream: invocation.listener.map(|listener| OutputStream::new(listener, streamed_max)),
            long_streams: None,
            answers: invocation.answers,
            observed_tree,
        }
    }

    pub(crate) fn is_on_demand(&self) -> bool {
        self.world_start.settings.is_on_demand()
    }

    /// Streams new output to the listener.
    #[inline]
    pub fn stream_output(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.flush(&self.output);
        }
    }

    /// Logs why the root tree is of no use, and returns the end of the run.
    pub(crate) fn refuse_root(&mut self, why: &dyn Display) -> HostInterrupt {
        let logged = self.append_log(format!("root tree: {why}\n").as_bytes());
        logged.err().unwrap_or(Outcome::BadRootTree.into())
    }

    /// Returns the length of an asset, which the guest then knows.
    pub(crate) fn asset_len(&mut self, index: usize) -> Option<u64> {
        let asset = self.assets.get(index)?;
        self.knows_script |= asset.is_script();
        Some(asset.bytes().len() as u64)
    }

    /// Returns the arguments without the name of the program, with which those of a process begin.
    fn args_after_name(&self) -> &[u8] {
        match self.world_start.settings.is_process() {
            true => self.args.splitn(2, |byte| *byte == 0).nth(1).unwrap_or_default(),
            false => &self.args,
        }
    }

    /// Charges the gas of the run's start, and returns the state that the guest begins with.
    pub fn start(&mut self, gas: u64) -> HostResult<i64> {
        self.gas_meter.check_interrupt()?;
        let state = self.gas_meter.charge(MeterState::BEGIN, gas)?;
        if let Some(tracer) = &mut self.tracer {
            tracer.start(gas);
        }
        Ok(state.to_i64())
    }

    /// Executes a host call for a guest whose meter state is `state`.
    pub fn call<M: GuestMemory + ?Sized, R: HostReturn>(
        &mut self,
        memory: &mut M,
        state: i64,
        name: &str,
        arguments: &[u64],
        function: impl FnOnce(&mut HostCall<'_, M>) -> HostResult<R>,
    ) -> HostResult<(R, i64)> {
        let state = MeterState::from_i64(state);
        let charged = self.gas_meter.charged(state);
        let mut call = HostCall { memory, run: self, state };
        let result = function(&mut call);
        let state = call.state;
        if self.input.is_known()
            && self.world_start.settings.input.is_withheld()
            && matches!(result, Ok(_) | Err(HostInterrupt::Guest(_)))
        {
            return Err(Outcome::InputRange.into());
        }
        let result = result?;
        if let Some(tracer) = &mut self.tracer {
            let gas = self.gas_meter.charged(state) - charged;
            tracer.call(self.gas_meter.granted(), gas, name, arguments, result.number());
        }
        Ok((result, state.to_i64()))
    }

    /// Returns whether a checkpoint is taken at this refill. Called once per refill, before the
    /// globals are read.
    pub(crate) fn is_at_checkpoint(&mut self, memory_bytes: u64) -> bool {
        let granted = self.gas_meter.granted();
        self.tracer.as_mut().is_some_and(|tracer| tracer.is_due(granted, memory_bytes))
    }

    /// Grants more gas to a guest that has overdrawn `state`, or ends its run. `globals` holds the
    /// bytes of the guest's mutable numeric globals if a checkpoint is taken.
    pub fn refill<M: GuestMemory + ?Sized>(
        &mut self,
        state: i64,
        memory: &mut M,
        globals: Option<&[u8]>,
    ) -> HostResult<i64> {
        let state = MeterState::from_i64(state);
        if let (Some(tracer), Some(globals)) = (&mut self.tracer, globals) {
            let memory = memory.read(0..memory.bytes());
            tracer.checkpoint(self.gas_meter.charged(state), memory, globals);
        }
        self.gas_meter.refill(state).map(MeterState::to_i64)
    }

    /// Checks that the output may have `len` bytes, and reserves memory for them.
    pub(crate) fn reserve_output(&mut self, len: u64) -> HostResult<()> {
        if len > self.limits.output_bytes {
            return Err(Outcome::OutputLimit.into());
        }
        if self.gas_meter.output_bytes_claimed().is_some_and(|claimed| len > claimed) {
            return Err(HostInterrupt::BeyondClaim(ClaimedAmount::Output));
        }
        let len = usize::try_from(len).map_err(|_| HostInterrupt::HostMemory)?;
        let more = len.saturating_sub(self.output.len());
        self.output.try_reserve(more).map_err(|_| HostInterrupt::HostMemory)
    }

    /// Returns the end of `part` that the log can have.
    fn end_for_log(&mut self, part: Range<u64>) -> Range<u64> {
        let start = part.end.saturating_sub(self.limits.log_bytes).max(part.start);
        self.met.log |= start > part.start;
        start..part.end
    }

    /// Appends bytes to the log. Beyond its limit the log loses its beginning, because a program
    /// says last why it fails. It may have twice as many bytes until the run ends.
    pub(crate) fn append_log(&mut self, bytes: &[u8]) -> HostResult<()> {
        let end = self.end_for_log(0..bytes.len() as u64);
        let bytes = &bytes[end.start as usize..];
        let bytes_max = self.limits.log_bytes as usize;
        let length = self.log.len() + bytes.len();
        self.met.log |= length > bytes_max;
        if length / 2 >= bytes_max {
            self.log.drain(..length - bytes_max);
        }
        self.log.try_reserve(bytes.len()).map_err(|_| HostInterrupt::HostMemory)?;
        self.log.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the gas of a guest that has returned `code` or exited with it, and takes its output.
    pub fn finish(&mut self, code: i32, state: MeterState) -> HostResult<u64> {
        if self.world_start.settings.output == OutputSource::Changes {
            return self.finish_with_changes(state);
        }
        let state = self.take_output(code, state)?;
        self.gas_meter.finish(state)
    }

    /// Records the final memory and the counters of the module in the trace.
    pub fn end(&mut self, memory: &[u8], counters: Vec<u64>) {
        if let Some(tracer) = &mut self.tracer {
            tracer.end(self.gas_meter.granted(), memory, counters);
        }
    }
}

/// One host call: the guest's memory, its run, and the meter's state.
pub struct HostCall<'a, M: GuestMemory + ?Sized = [u8]> {
    pub memory: &'a mut M,
    pub run: &'a mut HostState,
    pub state: MeterState,
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    pub fn blake3(&mut self, ptr: u32, len: u32, dst: u32) -> HostResult<()> {
        self.charge_hash(len.into())?;
        let Self { memory, run, .. } = self;
        let source = memory.part(ptr, len.into())?;
        let target = memory.part(dst, 32)?;
        let mut hasher = Hasher::default();
        hash(&mut hasher, *memory, source, &run.gas_meter)?;
        memory.overwrite(target).copy_from_slice(hasher.finish().as_bytes());
        Ok(())
    }

    pub fn blake3_update(&mut self, ptr: u32, len: u32) -> HostResult<()> {
        self.charge_hash(len.into())?;
        let Self { memory, run, .. } = self;
        let source = memory.part(ptr, len.into())?;
        hash(run.hasher.get_or_insert_default(), *memory, source, &run.gas_meter)
    }

    /// Writes the digest of all bytes given to [`HostCall::blake3_update`] since the last call, and
    /// resets the hasher.
    pub fn blake3_finish(&mut self, dst: u32) -> HostResult<()> {
        self.charge_hash(HASH_END_BYTES)?;
        let target = self.memory.part(dst, 32)?;
        let digest = self.run.hasher.take().unwrap_or_default().finish();
        self.memory.overwrite(target).copy_from_slice(digest.as_bytes());
        Ok(())
    }

    pub fn args_len(&mut self) -> HostResult<u64> {
        self.charge(0)?;
        Ok(self.run.args_after_name().len() as u64)
    }

    pub fn args_read(&mut self, dst: u32, offset: u64, len: u32) -> HostResult<u32> {
        self.charge(len.into())?;
        let target = self.memory.part(dst, len.into())?;
        copy(self.run.args_after_name(), offset, &mut *self.memory, target, &self.run.gas_meter)
    }

    /// Returns the length of an asset, or -1 if the job has no asset with this index. So a guest
    /// can find out how many assets there are.
    pub fn asset_len(&mut self, index: u32) -> HostResult<i64> {
        self.charge(0)?;
        Ok(self.run.asset_len(index as usize).map_or(-1, u64::cast_signed))
    }

    pub fn asset_read(&mut self, index: u32, dst: u32, offset: u64, len: u32) -> HostResult<u32> {
        self.charge(len.into())?;
        let target = self.memory.part(dst, len.into())?;
        self.run.asset_len(index as usize).ok_or(Outcome::NoSuchAsset)?;
        let asset = &self.run.assets[index as usize];
        copy(asset.bytes(), offset, &mut *self.memory, target, &self.run.gas_meter)
    }

    pub fn output_write(&mut self, ptr: u32, len: u32) -> HostResult<()> {
        self.charge_gas(output_gas(len.into()))?;
        let source = self.memory.part(ptr, len.into())?;
        if self.run.world_start.settings.output == OutputSource::Changes {
            return self.append_to_stream(StandardStream::Output, source);
        }
        if self.run.world_start.settings.output != OutputSource::Stdout {
            return self.append_log(source);
        }
        let Self { memory, run, .. } = self;
        run.reserve_output(run.output.len() as u64 + u64::from(len))?;
        for piece in pieces(source) {
            run.gas_meter.check_interrupt()?;
            run.output.extend_from_slice(memory.read(piece));
        }
        Ok(())
    }

    pub fn proof_commit(&mut self, ptr: u32) -> HostResult<()> {
        self.charge(32)?;
        let mut proof = [0; 32];
        proof.copy_from_slice(self.bytes(ptr, 32)?);
        match self.run.committed.replace(proof.into()) {
            None => Ok(()),
            Some(_) => Err(Outcome::SecondCommit.into()),
        }
    }

    /// Appends a line to the operator's log. The guest does not learn of its limit, because its
    /// result must not depend on the operator's settings.
    pub fn log(&mut self, ptr: u32, len: u32) -> HostResult<()> {
        self.charge(len.into())?;
        let line = self.memory.part(ptr, len.into())?;
        self.append_log(line)?;
        self.run.append_log(b"\n")
    }

    /// Does nothing: in a browser, this call tells the page that the memory has grown.
    pub fn emscripten_notify_memory_growth(&mut self, _memory: u32) -> HostResult<()> {
        self.charge(0)
    }

    /// Appends a part of the guest's memory to the log.
    pub(crate) fn append_log(&mut self, part: Range<u64>) -> HostResult<()> {
        let part = self.run.end_for_log(part);
        self.run.append_log(self.memory.read(part))
    }

    /// Returns a part of the guest's memory.
    pub fn bytes(&mut self, ptr: u32, len: u32) -> Result<&[u8], Outcome> {
        let part = self.memory.part(ptr, len.into())?;
        Ok(self.memory.read(part))
    }

    /// Returns a part of the guest's memory that the caller overwrites as a whole.
    pub fn bytes_mut(&mut self, ptr: u32, len: u32) -> Result<&mut [u8], Outcome> {
        let part = self.memory.part(ptr, len.into())?;
        Ok(self.memory.overwrite(part))
    }

    /// Charges a call that moves `bytes`, before the bytes move.
    pub(crate) fn charge(&mut self, bytes: u64) -> HostResult<()> {
        self.charge_gas(host_call_gas(bytes))
    }

    /// Charges a call that hashes `bytes`, before the hash.
    pub(crate) fn charge_hash(&mut self, bytes: u64) -> HostResult<()> {
        self.charge_gas(hash_gas(bytes))
    }

    pub(crate) fn charge_gas(&mut self, gas: u64) -> HostResult<()> {
        self.state = self.run.gas_meter.charge(self.state, gas)?;
        Ok(())
    }
}

fn hash<M: GuestMemory + ?Sized>(
    hasher: &mut Hasher,
    memory: &mut M,
    part: Range<u64>,
    gas_meter: &GasMeter,
) -> HostResult<()> {
    for piece in pieces(part) {
        gas_meter.check_interrupt()?;
        hasher.update(memory.read(piece));
    }
    Ok(())
}

/// Copies bytes of `source` from `offset` on into a part of the memory, and returns how many.
fn copy<M: GuestMemory + ?Sized>(
    source: &[u8],
    offset: u64,
    memory: &mut M,
    mut target: Range<u64>,
    gas_meter: &GasMeter,
) -> HostResult<u32> {
    let rest =
        usize::try_from(offset).ok().and_then(|offset| source.get(offset..)).unwrap_or_default();
    let count = (rest.len() as u64).min(target.end - target.start);
    target.end = target.start + count;
    let mut copied = 0;
    for piece in pieces(target) {
        gas_meter.check_interrupt()?;
        let piece = memory.overwrite(piece);
        piece.copy_from_slice(&rest[copied..][..piece.len()]);
        copied += piece.len();
    }
    Ok(count as u32)
}
