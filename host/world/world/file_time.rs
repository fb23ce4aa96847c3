//! `FileTime`: a time of a file, which keeps the files independent of the time of the start.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum FileTime {
    /// Nanoseconds since 1970, from an archive or from the guest.
    Absolute(u64),
    /// Nanoseconds since the start of the run. A guest that reads such a time has read the clock.
    SinceStart(u64),
}

impl FileTime {
    pub const START: Self = Self::SinceStart(0);
}
