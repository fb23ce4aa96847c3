//! Types of `wasi:filesystem`, converted from those of preview 1.

use alloc::string::String;
use alloc::vec::Vec;

use crate::abi::{self, OpenCase, Out, lower_as};
use crate::clocks::{Datetime, NS_PER_SECOND, datetime};
use crate::linker::is_0_3;
use crate::preview1::{Errno, Status};

pub type FsOut<T> = Out<Result<T, Errno>>;

/// The error number for each case of `error-code`. WASI 0.3 lacks the second one.
const ERRNOS: [u8; 37] = [
    2, 6, 7, 8, 10, 16, 19, 20, 22, 25, 26, 27, 28, 29, 31, 32, 34, 35, 37, 43, 44, 46, 48, 51, 54, 55, 56, 58, 59, 60,
    61, 63, 64, 69, 70, 74, 75,
];
/// The case `io`, which stands for all other numbers.
const IO: usize = 13;

lower_as!(Errno => OpenCase, |errno| {
    let case = ERRNOS.iter().position(|known| u32::from(*known) == errno.0).unwrap_or(IO) as u8;
    OpenCase(case.saturating_sub(is_0_3().into()))
});

/// A `filetype` of preview 1.
pub struct FileType(pub u8);

pub const DIRECTORY: u8 = 3;

/// The case of `descriptor-type` for each [`FileType`], in WASI 0.2 and in 0.3.
const DESCRIPTOR_TYPES: [[u8; 8]; 2] = [[0, 1, 2, 3, 6, 7, 7, 5], [7, 0, 1, 2, 5, 6, 6, 4]];

lower_as!(FileType => OpenCase, |kind| OpenCase(DESCRIPTOR_TYPES[usize::from(is_0_3())][usize::from(kind.0)]));

type Timestamps = (Option<Datetime>, (Option<Datetime>, Option<Datetime>));

lower_as!(Status => ((FileType, (u64, u64)), Timestamps), |status| {
    let [accessed, modified, changed] = status.times.map(|ns| Some(datetime(ns)));
    ((FileType(status.kind), (status.links, status.bytes)), (accessed, (modified, changed)))
});

/// Returns the `metadata-hash-value`. C libraries use its first half as the inode number.
pub const fn hash(status: Status) -> (u64, u64) {
    (status.inode, status.device)
}

pub fn utf8(name: Vec<u8>) -> Result<String, Errno> {
    String::from_utf8(name).map_err(|_| Errno::ILLEGAL_SEQUENCE)
}

/// A flat `new-timestamp`: its case, seconds and nanoseconds.
type NewTimestamp = (u32, u64, u32);

/// The arguments of `fd_filestat_set_times`.
pub struct Times {
    pub accessed: u64,
    pub modified: u64,
    pub set: u32,
}

impl Times {
    pub fn of(accessed: NewTimestamp, modified: NewTimestamp) -> Result<Self, Errno> {
        let ((accessed, first), (modified, second)) = (time(accessed)?, time(modified)?);
        Ok(Self { accessed, modified, set: first | second << 2 })
    }
}

/// Returns a time in nanoseconds, and its flags: 1 sets this time, and 2 the current one.
fn time((case, seconds, ns): NewTimestamp) -> Result<(u64, u32), Errno> {
    match abi::case(case, 3) {
        0 => Ok((0, 0)),
        1 => Ok((0, 2)),
        _ => {
            let whole = seconds.checked_mul(NS_PER_SECOND);
            Ok((whole.and_then(|whole| whole.checked_add(ns.into())).ok_or(Errno::OVERFLOW)?, 1))
        }
    }
}
