//! The terms of the market, from the config and from the stored models and modules that it names.

use compute_market::{Account, LaneGuest, MarketTerms};

use super::DataDir;
use crate::config::Config;
use crate::job::Workload;
use crate::modules::ModuleKey;

impl DataDir {
    pub fn market_terms(&self, config: &Config) -> anyhow::Result<MarketTerms> {
        let price_list = config.market.price_list(|name| self.lane_guest(config, name));
        let accounts = config.tokens.iter().filter_map(|(token, entry)| {
            Some((token.parse().ok()?, Account::Buyer(entry.account.clone()?)))
        });
        Ok(MarketTerms {
            price_list: price_list.map_err(anyhow::Error::msg)?,
            accounts: accounts.collect(),
        })
    }

    /// Resolves a lane to a built-in workload, a stored model, a module of the owner, or a digest.
    fn lane_guest(&self, config: &Config, name: &str) -> Option<LaneGuest> {
        if let Some(workload) = Workload::named(name) {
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
