//! `Pins`: the seed and the start time of a process or a handler, where its user has fixed them.

use std::io;

use compute_base::random::random_bytes;
use compute_sandbox::{SeedAndTime, WorldSettings};
use serde::{Deserialize, Serialize};

/// Without a pin, each run gets a fresh seed, or the real time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    pub seed: Option<u64>,
    pub time_unix_ms: Option<u64>,
}

impl Pins {
    /// Sets the seed and the time of a run that starts at `now_ms`. Returns which are unpinned.
    pub fn apply(self, world: &mut WorldSettings, now_ms: u64) -> io::Result<SeedAndTime> {
        world.seed = Some(match self.seed {
            Some(seed) => seed,
            None => u64::from_le_bytes(random_bytes()?),
        });
        world.time_unix_ms = self.time_unix_ms.unwrap_or(now_ms);
        Ok(SeedAndTime { seed: self.seed.is_none(), time: self.time_unix_ms.is_none() })
    }
}
