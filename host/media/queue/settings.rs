//! Limits of the queue of videos.

use serde::Deserialize;

/// Limits for the videos of clients, set by the node's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Maximum number of videos that wait or are converted.
    pub entries_max: u64,
    /// Maximum size of these videos, in bytes. While a video is converted, its segments count, too.
    pub bytes_max: u64,
    /// Maximum number of new videos that clients can still fetch. Beyond it, the tenant with the
    /// most such videos loses its oldest one.
    pub finished_max: u64,
    /// Maximum size of new videos, and of the sources of failed ones, in bytes. Beyond it, the
    /// tenant with the most bytes loses its oldest video.
    pub finished_bytes_max: u64,
}

impl Settings {
    /// Upper bound for both limits on videos. Each uses up to four kibibytes of memory.
    pub const ENTRIES_MAX: u64 = 100_000;
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            entries_max: 1_000,
            bytes_max: 64 << 30,
            finished_max: 1_000,
            finished_bytes_max: 64 << 30,
        }
    }
}
