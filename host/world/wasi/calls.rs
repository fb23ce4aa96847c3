//! Calls for arguments, environment, clocks and random bytes, and those that end a run. Each call
//! is charged before it does anything.

use std::ffi::CStr;

use crate::abi::{HostCall, HostState};
use crate::interrupt::HostInterrupt;
use crate::memory::{GuestMemory, pieces};
use crate::outcome::Outcome;
use crate::world::{Errno, Need, WasiFailure, WasiResult, World, check_clock};
use compute_meter::host_call_gas;

/// Name of the program, as its first argument.
const PROGRAM_NAME: &[u8] = b"program\0";

/// Gas for each argument and each variable of the environment.
const TEXT_GAS: u64 = 8;

/// `SIGABRT`, by which a program ends itself when it has found a mistake of its own.
const ABORT_SIGNAL: u32 = 6;

impl HostState {
    /// Returns the world.
    pub fn world(&mut self) -> &mut World {
        self.world.as_deref_mut().expect("each call of WASI begins with `begin_world`")
    }

    /// Returns the text before the job's arguments. Those of a process have its name themselves.
    fn program_name(&self) -> &'static [u8] {
        if self.world_start.settings.is_process() { b"" } else { PROGRAM_NAME }
    }
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Charges a call that moves `bytes`, and `more` gas for other work.
    pub(super) fn pay(&mut self, bytes: u64, more: u64) -> WasiResult<()> {
        Ok(self.charge_gas(host_call_gas(bytes).saturating_add(more))?)
    }

    /// Remembers that a call failed at a limit, for a remark in the log.
    pub fn noting_limits(&mut self, result: WasiResult<()>) -> WasiResult<()> {
        if let Err(WasiFailure::Errno(errno)) = &result {
            self.run.met.files |= matches!(errno, Errno::NoSpace | Errno::FileTooBig);
            self.run.met.open_files |= *errno == Errno::TooManyFiles;
        }
        result
    }

    /// Traps if the last call has reached the stop of a variation.
    pub fn check_stop(&mut self) -> WasiResult<()> {
        let output_bytes = self.run.output.len() as u64;
        if self.run.world().is_at_stop(output_bytes) {
            return Err(Outcome::Trap(crate::outcome::Trap::Unreachable).into());
        }
        Ok(())
    }

    pub(super) fn write_bytes(&mut self, ptr: u32, bytes: &[u8]) -> WasiResult<()> {
        self.bytes_mut(ptr, bytes.len() as u32)?.copy_from_slice(bytes);
        Ok(())
    }

    pub fn args_sizes_get(&mut self, count: u32, bytes: u32) -> WasiResult<()> {
        let args = self.run.args.clone();
        self.write_sizes(self.run.program_name(), &args, count, bytes)
    }

    pub fn args_get(&mut self, pointers: u32, bytes: u32) -> WasiResult<()> {
        let args = self.run.args.clone();
        self.write_texts(self.run.program_name(), &args, pointers, bytes)
    }

    pub fn environ_sizes_get(&mut self, count: u32, bytes: u32) -> WasiResult<()> {
        let settings = self.run.world_start.settings.clone();
        self.write_sizes(b"", &settings.environment, count, bytes)
    }

    pub fn environ_get(&mut self, pointers: u32, bytes: u32) -> WasiResult<()> {
        let settings = self.run.world_start.settings.clone();
        self.write_texts(b"", &settings.environment, pointers, bytes)
    }

    /// Writes the number of texts, and their length with a zero byte after each. `texts` has a zero
    /// byte between two. `first` has one at its end.
    fn write_sizes(
        &mut self,
        first: &[u8],
        texts: &[u8],
        count: u32,
        bytes: u32,
    ) -> WasiResult<()> {
        self.pay(texts.len() as u64, 0)?;
        let sizes = [number(first, texts), length(first, texts)];
        self.write_bytes(count, &(sizes[0] as u32).to_le_bytes())?;
        self.write_bytes(bytes, &(sizes[1] as u32).to_le_bytes())
    }

    /// Writes the same texts with a zero byte after each, and a pointer to each.
    fn write_texts(
        &mut self,
        first: &[u8],
        texts: &[u8],
        pointers: u32,
        at: u32,
    ) -> WasiResult<()> {
        let count = number(first, texts);
        self.pay(length(first, texts) as u64, count as u64 * TEXT_GAS)?;
        if count == 0 {
            return Ok(());
        }
        let target = self.bytes_mut(at, length(first, texts) as u32)?;
        target[..first.len()].copy_from_slice(first);
        if !texts.is_empty() {
            target[first.len()..][..texts.len()].copy_from_slice(texts);
            target[first.len() + texts.len()] = 0;
        }
        let mut table = Vec::with_capacity(count * 4);
        let mut start = 0;
        while let Ok(text) = CStr::from_bytes_until_nul(&target[start..]) {
            table.extend((at + start as u32).to_le_bytes());
            start += text.count_bytes() + 1;
        }
        self.write_bytes(pointers, &table)
    }

    pub fn clock_res_get(&mut self, id: u32, resolution: u32) -> WasiResult<()> {
        self.pay(8, 0)?;
        check_clock(id)?;
        let ns = self.run.world().coarse_resolution_ns().unwrap_or(1_000);
        self.write_bytes(resolution, &ns.to_le_bytes())
    }

    pub fn clock_time_get(&mut self, id: u32, _precision: u64, time: u32) -> WasiResult<()> {
        self.pay(8, 0)?;
        let now = self.run.world().read_clock(id)?;
        self.write_bytes(time, &now.to_le_bytes())
    }

    pub fn random_get(&mut self, ptr: u32, len: u32) -> WasiResult<()> {
        self.pay(len.into(), random_gas(len.into()))?;
        self.observe(Need::Seed)?;
        let Self { memory, run, .. } = self;
        for piece in pieces(memory.part(ptr, len.into())?) {
            run.gas_meter.check_interrupt()?;
            run.world().fill_random(memory.overwrite(piece));
        }
        Ok(())
    }

    pub fn sched_yield(&mut self) -> WasiResult<()> {
        self.pay(0, 0)
    }

    /// Ends the run. Its gas is exact, because the guest's state arrives with the call.
    pub fn proc_exit(&mut self, code: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        Err(HostInterrupt::Exit(code.cast_signed(), self.state).into())
    }

    pub fn proc_raise(&mut self, signal: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        match signal {
            ABORT_SIGNAL => Err(Outcome::Trap(crate::outcome::Trap::Unreachable).into()),
            _ => Err(Errno::NoSystemCall.into()),
        }
    }

    pub fn sock_accept(&mut self, fd: u32, _flags: u32, _result: u32) -> WasiResult<()> {
        self.no_socket(fd)
    }

    pub fn sock_recv(
        &mut self,
        fd: u32,
        _buffers: u32,
        _count: u32,
        _flags: u32,
        _received: u32,
        _result_flags: u32,
    ) -> WasiResult<()> {
        self.no_socket(fd)
    }

    pub fn sock_send(
        &mut self,
        fd: u32,
        _buffers: u32,
        _count: u32,
        _flags: u32,
        _sent: u32,
    ) -> WasiResult<()> {
        self.no_socket(fd)
    }

    pub fn sock_shutdown(&mut self, fd: u32, _how: u32) -> WasiResult<()> {
        self.no_socket(fd)
    }

    /// There is no network, so no descriptor is a socket. The log says so once.
    fn no_socket(&mut self, fd: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        self.run.world().descriptor(fd)?;
        if !std::mem::replace(&mut self.run.world().is_network_missed, true) {
            self.run
                .append_log(b"the node: there is no network, so a call for a socket failed\n")?;
        }
        Err(WasiFailure::Errno(Errno::NotSocket))
    }
}

/// Returns the gas of so many random bytes, in addition to moving them. BLAKE3 computes them one
/// block at a time.
pub const fn random_gas(bytes: u64) -> u64 {
    bytes / 2
}

/// Returns the length of `first` and `texts`, with a zero byte after the last text.
const fn length(first: &[u8], texts: &[u8]) -> usize {
    first.len() + if texts.is_empty() { 0 } else { texts.len() + 1 }
}

/// Returns the number of texts.
fn number(first: &[u8], texts: &[u8]) -> usize {
    // The compiler auto-vectorizes a sum of bytes that cannot panic.
    let ends =
        |part: &[u8]| part.iter().fold(0_u8, |sum, byte| sum.wrapping_add(u8::from(*byte == 0)));
    let inner: usize = texts.chunks(u8::MAX.into()).map(|part| usize::from(ends(part))).sum();
    usize::from(!first.is_empty()) + inner + usize::from(!texts.is_empty())
}
