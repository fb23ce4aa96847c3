//! `PinArgs`: the options that fix the seed and the start time of a process or a handler.

use clap::Args;

use compute_base::quantity::{count, time_ms};
use compute_jobs::job::Pins;
use compute_sandbox::WorldSettings;

#[derive(Args)]
pub struct PinArgs {
    /// Seed of the guest's random bytes [default: `random`, a fresh one for each run]
    #[arg(long, value_name = "N", value_parser = parse_seed)]
    seed: Option<PinChoice>,
    /// Time at which the guest starts, such as 2026-01-31T12:00:00Z [default: `now`]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    time: Option<PinChoice>,
    /// Get the same result each time: the seed is 0 and the time 2000-01-01, unless they are given
    #[arg(long)]
    reproducible: bool,
}

#[derive(Clone, Copy)]
enum PinChoice {
    Unpinned,
    Pinned(u64),
}

impl PinArgs {
    pub fn pins(&self) -> Pins {
        let pin = |choice: Option<PinChoice>, reproducible: u64| match choice {
            Some(PinChoice::Pinned(value)) => Some(value),
            Some(PinChoice::Unpinned) => None,
            None => self.reproducible.then_some(reproducible),
        };
        let time_unix_ms = pin(self.time, WorldSettings::default().time_unix_ms);
        Pins { seed: pin(self.seed, 0), time_unix_ms }
    }
}

fn parse_seed(text: &str) -> anyhow::Result<PinChoice> {
    Ok(if text == "random" { PinChoice::Unpinned } else { PinChoice::Pinned(count(text)?) })
}

fn parse_time(text: &str) -> anyhow::Result<PinChoice> {
    Ok(if text == "now" { PinChoice::Unpinned } else { PinChoice::Pinned(time_ms(text)?) })
}
