//! The terms of the market, from the config and from the stored models and modules that it names.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use compute_jobs::job::{Workload, present_name, successor_of};
use compute_jobs::modules::ModuleKey;
use compute_market::{Account, LaneGuest, MarketTerms, PriceSource};

use super::DataDir;
use crate::config::Config;

/// Age below which a time of modification may hide a second change, as file systems round it.
const SETTLED: Duration = Duration::from_millis(50);

/// Interval at which lanes are resolved without a change, in case a read has failed.
const RESOLVE_EVERY: Duration = Duration::from_secs(60);

impl DataDir {
    pub fn market_terms(&self, config: &Config) -> MarketTerms {
        let accounts = config.tokens.iter().filter_map(|(token, entry)| {
            Some((token.parse().ok()?, Account::Buyer(entry.account.clone()?)))
        });
        MarketTerms {
            prices: self.price_source(config.clone()),
            accounts: accounts.collect(),
            shop: config.market.shop.clone(),
        }
    }

    /// Returns prices that follow the names of models and modules. Other processes change these, so
    /// each order looks at their directories.
    fn price_source(&self, config: Config) -> PriceSource {
        let directory = self.clone();
        let names = ["models/names", "modules/names"].map(|names| self.state().join(names));
        let earlier_workloads = self.proof_parts().earlier_workloads();
        let mut last = None;
        Box::new(move || {
            let modified = |path: &PathBuf| path.metadata().and_then(|it| it.modified()).ok();
            let times = names.each_ref().map(modified);
            let is_current =
                |(known, at): (_, Instant)| known == times && at.elapsed() < RESOLVE_EVERY;
            if last.is_some_and(is_current) {
                return None;
            }
            let is_fresh = |time: &SystemTime| time.elapsed().is_ok_and(|age| age < SETTLED);
            last = (!times.iter().flatten().any(is_fresh)).then(|| (times, Instant::now()));
            let mut list = config.market.price_list(|name| directory.lane_guest(&config, name))?;
            for earlier in &earlier_workloads {
                list.copy_lanes(successor_of(earlier)?.digest(), *earlier);
            }
            Some(list)
        })
    }

    /// Resolves a lane to a built-in workload, a stored model, a module of the owner, or a digest.
    pub(super) fn lane_guest(&self, config: &Config, name: &str) -> Option<LaneGuest> {
        if let Some(workload) = Workload::named(present_name(name)) {
            return Some(LaneGuest { module: workload.digest(), weights: None });
        }
        if let Ok(model) = self.models(config).find(name) {
            let weights = model.files.iter().max_by_key(|file| file.bytes).map(|file| file.digest);
            return Some(LaneGuest { module: Workload::named(&model.workload)?.digest(), weights });
        }
        let (key, stored) = (name.parse().ok()?, self.modules(config));
        let module = match &key {
            ModuleKey::Digest(digest) => *digest,
            // A token must not choose which module gets a price.
            ModuleKey::Name(name) => (stored.find(&key).ok())
                .filter(|digest| stored.is_named_by_owner(name, digest).unwrap_or(false))?,
        };
        Some(LaneGuest { module, weights: None })
    }
}
