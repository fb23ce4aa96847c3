//! Prices: the board of recent offers for work, with exact quantiles and suggested prices.
//!
//! `PriceBoard` is pure: it reads no clock and no file. Each operation gets the time, and ignores
//! offers that are too old by then. `SharedBoard` is for several threads, and stores the offers.
//! `operations` are the requests and commands: `routes` handles them, and `command_line` sends
//! them. The modules are in reading order.

mod work_lane;
mod offer;
mod quantile;
mod window;
mod bands;
mod file;
mod operations;
mod schema;
mod shared_board;
mod list;
mod metrics;
mod page;
mod routes;
pub mod command_line;

use std::collections::BTreeMap;
use std::path::PathBuf;

use compute_base::{self as base, digest, storage};
use serde::{Deserialize, Serialize};

use self::bands::{Band, Bands, PROVIDERS_MIN, Suggestion};
pub use self::file::{LoadResult, inspect, saved_board};
pub use self::metrics::TABLE as METRICS;
pub use self::offer::{Lane, Offer, Price, ProviderName};
pub use self::operations::NewOffer;
use self::operations::RecordedOffer;
use self::quantile::Quantile;
pub use self::routes::PriceService;
pub use self::shared_board::SharedBoard;
use self::window::{OfferWindow, WindowLimits};
pub use self::work_lane::WorkLane;

/// Maximum age of an offer: 60 hours. Older offers do not count.
const AGE_MAX_MS: u64 = 60 * 60 * 60 * 1_000;

/// Limit on lanes of modules and of work. Fewer lanes fit if windows are so large that they could
/// hold more than [`OFFERS_MAX`] offers.
const MODULE_LANES_MAX: usize = 256;

/// Limit on offers in all lanes of modules together. One offer takes some 300 bytes of memory, and
/// 500 if it is the only one of its provider.
const OFFERS_MAX: usize = 1_000_000;

/// Settings of the price board.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Number of offers that count in a lane: the last ones, from 1 to [`Settings::WINDOW_MAX`].
    pub window: u64,
    /// Path of the board's file, absolute or relative to the data directory. The name ends in
    /// `.bin`.
    pub file: PathBuf,
    /// Largest share of one provider in a window, in percent of its offers, from 1 to 100.
    pub provider_share_percent: u64,
}

impl Settings {
    /// Largest window: some 30 MB of memory a lane, and 50 MB if each offer is by another provider.
    pub const WINDOW_MAX: usize = 100_000;

    /// Returns true if the board may be stored at this path. A file there that is not a board is
    /// moved aside, so a mistyped path must not name another file of the node.
    pub fn has_valid_file(&self) -> bool {
        self.file.extension().is_some_and(|extension| extension == "bin")
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self { window: 100, file: "price_board.bin".into(), provider_share_percent: 10 }
    }
}

/// Standing of a module whose lane gets an offer. In other lanes it has no meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleStanding {
    Stored,
    /// The module is not stored here, or was not looked up.
    Unknown,
}

pub struct PriceBoard {
    limits: WindowLimits,
    /// Lanes with at least one offer so far; in some, no offer may count any more.
    lanes: BTreeMap<Lane, OfferWindow>,
    /// Number of offers recorded since the board was created, also by earlier processes.
    revision: u64,
}

impl PriceBoard {
    /// Creates a board without offers.
    pub fn new(settings: &Settings) -> Self {
        let within = |number, most| usize::try_from(number).unwrap_or(most).clamp(1, most);
        let limits = WindowLimits {
            offers: within(settings.window, Settings::WINDOW_MAX),
            share_percent: within(settings.provider_share_percent, 100),
        };
        Self { limits, lanes: BTreeMap::new(), revision: 0 }
    }

    /// Records an offer that is made at its own `time_ms`, for a module that was not looked up.
    pub fn record(&mut self, offer: &Offer) {
        self.record_of(offer, ModuleStanding::Unknown);
    }

    /// Records an offer that is made at its own `time_ms`: in its own lane, unless a full board has
    /// no slot for that lane, and in the overall lane, unless its price has a unit of its own.
    pub(crate) fn record_of(&mut self, offer: &Offer, standing: ModuleStanding) {
        self.revision += 1;
        if !matches!(offer.lane, Lane::Work(_)) {
            self.push(Offer { lane: Lane::All, ..offer.clone() }, standing);
        }
        if offer.lane != Lane::All {
            self.push(offer.clone(), standing);
        }
    }

    fn push(&mut self, offer: Offer, standing: ModuleStanding) {
        let is_new = offer.lane.is_evictable() && !self.lanes.contains_key(&offer.lane);
        if is_new && !self.evict_lanes(self.module_lanes_max() - 1, standing, offer.time_ms) {
            return;
        }
        let new = || OfferWindow::new(self.limits, standing);
        let window = self.lanes.entry(offer.lane).or_insert_with(new);
        window.standing = standing;
        window.push(offer);
    }

    /// Returns how many modules can have a lane at once.
    pub(crate) fn module_lanes_max(&self) -> usize {
        MODULE_LANES_MAX.min(OFFERS_MAX / self.limits.offers)
    }

    /// Evicts lanes of modules until at most `lanes_max` remain, and returns whether a lane of this
    /// `standing` may be added. The lanes with the least weight are evicted first; among equals,
    /// the one whose newest offer is the oldest. An offer for an unknown module evicts only lanes
    /// of the lowest weight.
    fn evict_lanes(&mut self, lanes_max: usize, standing: ModuleStanding, now_ms: u64) -> bool {
        self.expire(now_ms);
        let weight = |window: &OfferWindow| match window.standing {
            ModuleStanding::Stored => 2,
            ModuleStanding::Unknown => u8::from(window.providers() >= PROVIDERS_MIN),
        };
        let modules = self.lanes.iter().filter(|(lane, _)| lane.is_evictable());
        let newest_ms = |window: &OfferWindow| window.offers().next_back().map(|it| it.time_ms);
        let mut evicted: Vec<_> =
            modules.map(|(lane, window)| (weight(window), newest_ms(window), *lane)).collect();
        evicted.sort_unstable();
        evicted.truncate(evicted.len().saturating_sub(lanes_max));
        let may_evict =
            standing == ModuleStanding::Stored || evicted.iter().all(|(weight, ..)| *weight == 0);
        if may_evict {
            evicted.iter().for_each(|(.., lane)| drop(self.lanes.remove(lane)));
        }
        may_evict
    }

    /// Expires old offers in every lane. The other methods do that for the lane that they read.
    pub fn expire(&mut self, now_ms: u64) {
        self.lanes.values_mut().for_each(|window| window.expire(now_ms));
        self.lanes.retain(|_, window| window.offers().len() > 0);
    }

    /// Returns the quartiles of a lane, and these other quantiles.
    pub fn bands(&mut self, lane: Lane, others: &[Quantile], now_ms: u64) -> Bands {
        let capacity = self.limits.offers;
        Bands::of(lane, capacity, self.current(lane, now_ms), others, now_ms)
    }

    /// Suggests a price for a lane in which `backlog` pieces of work wait.
    pub(crate) fn suggest(&mut self, lane: Lane, backlog: u32, now_ms: u64) -> Suggestion {
        Suggestion::of(self.bands(lane, &[], now_ms), backlog)
    }

    /// Returns the last offers that count in a lane, at most `last`, the oldest first.
    pub(crate) fn history(&mut self, lane: Lane, last: usize, now_ms: u64) -> Vec<Offer> {
        let Some(window) = self.current(lane, now_ms) else { return Vec::new() };
        let skipped = window.offers().len().saturating_sub(last);
        window.offers().skip(skipped).cloned().collect()
    }

    /// Returns the lanes in which offers count.
    pub fn lanes(&mut self, now_ms: u64) -> Vec<Lane> {
        self.expire(now_ms);
        self.lanes.keys().copied().collect()
    }

    fn current(&mut self, lane: Lane, now_ms: u64) -> Option<&OfferWindow> {
        let window = self.lanes.get_mut(&lane)?;
        window.expire(now_ms);
        Some(window)
    }
}

#[cfg(test)]
mod tests;
