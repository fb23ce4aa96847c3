//! FFmpeg's errors.

use crate::sys;
use std::ffi::c_int;
use std::{fmt, io};

/// The reason that FFmpeg has logged for a failure.
#[derive(Clone, Debug, PartialEq)]
pub struct Error(String);

impl Error {
    /// Returns whether an MP4 file has no `moov` box.
    pub fn is_missing_index(&self) -> bool {
        self.0 == "moov atom not found"
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Calls a function of the shim, and returns whether it has found a packet or a frame.
///
/// Exits if memory has run out, as `runtime::Allocator` does. Callers skip corrupt data, and would
/// otherwise skip intact data too.
pub fn call(function: impl FnOnce() -> c_int) -> Result<bool, Error> {
    sys::shim_clear_log();
    let result = function();
    if result >= 0 {
        return Ok(result == sys::FOUND);
    }
    if io::Error::last_os_error().kind() == io::ErrorKind::OutOfMemory {
        eprintln!("not enough memory to read this file; raise the limit, such as --memory 2GiB");
        std::process::exit(1);
    }
    // SAFETY: the shim returns a C string.
    let message = unsafe { sys::string(sys::shim_message(result)) };
    Err(Error(message.trim_end_matches(['\n', '.', ' ']).into()))
}
