//! Error numbers of WASI preview 1, and the two ways in which a call can fail.

use crate::interrupt::HostInterrupt;
use crate::outcome::Outcome;

/// An error number, as `wasi_snapshot_preview1` defines it. Only those that the world returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Errno {
    BadFile = 8,
    Busy = 10,
    Exists = 20,
    FileTooBig = 22,
    IllegalSequence = 25,
    Invalid = 28,
    IsDirectory = 31,
    TooManyLinks = 32,
    TooManyFiles = 33,
    NameTooLong = 37,
    NoEntry = 44,
    NoSpace = 51,
    NoSystemCall = 52,
    NotDirectory = 54,
    NotEmpty = 55,
    NotSocket = 57,
    NotSupported = 58,
    NotPermitted = 63,
    ReadOnly = 69,
    SeekOnPipe = 70,
}

/// The reason why a call has no result.
#[derive(Debug)]
pub enum WasiFailure {
    /// The guest gets this number and continues.
    Errno(Errno),
    /// The run ends.
    Interrupt(HostInterrupt),
}

pub type WasiResult<T> = Result<T, WasiFailure>;

impl From<Errno> for WasiFailure {
    fn from(errno: Errno) -> Self {
        Self::Errno(errno)
    }
}

impl From<HostInterrupt> for WasiFailure {
    fn from(interrupt: HostInterrupt) -> Self {
        Self::Interrupt(interrupt)
    }
}

impl From<Outcome> for WasiFailure {
    fn from(outcome: Outcome) -> Self {
        Self::Interrupt(outcome.into())
    }
}

/// Returns what the guest gets: 0, or an error number.
pub fn errno_of(result: WasiResult<()>) -> Result<u32, HostInterrupt> {
    match result {
        Ok(()) => Ok(0),
        Err(WasiFailure::Errno(errno)) => Ok(errno as u32),
        Err(WasiFailure::Interrupt(interrupt)) => Err(interrupt),
    }
}

/// Returns the reason why a call without a result ends the run.
pub fn no_result(result: WasiResult<()>) -> Result<(), HostInterrupt> {
    errno_of(result).map(drop)
}
