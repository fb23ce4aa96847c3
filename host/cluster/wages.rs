//! `MemberWages`: the worth of members' prices in the unit of the market.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use compute_market::{Market, Money, UnitPrice};

use crate::job::{OwnerName, Tenant};
use crate::runner::{Earnings, Pay};

pub struct MemberWages {
    /// The setting `cluster.price_unit`.
    pub price_unit: UnitPrice,
    /// The most members that earn for one run: by default, or because a buyer has asked for them.
    pub quorum: AtomicU8,
    pub market: Option<Arc<Market>>,
}

impl Default for MemberWages {
    fn default() -> Self {
        Self { price_unit: UnitPrice::ONE, quorum: 1.into(), market: None }
    }
}

impl MemberWages {
    pub(crate) fn pay(&self, owner: OwnerName, gas: u64, price: u64) -> Pay {
        Pay::new(owner, gas, price).with_worth(self.price_unit.money())
    }

    pub(crate) fn earnings(&self) -> BTreeMap<OwnerName, Earnings> {
        self.market.as_deref().map(Earnings::of_owners).unwrap_or_default()
    }

    pub(crate) fn exact_earnings(&self) -> BTreeMap<OwnerName, Money> {
        let all = self.market.iter().flat_map(|market| market.earnings());
        all.filter_map(|(owner, earned)| Some((owner.parse().ok()?, earned.amount))).collect()
    }

    /// Returns whether this is the largest quorum that a buyer has got so far.
    pub(crate) fn note_quorum(&self, tenant: &Tenant, quorum: u8) -> bool {
        self.market.as_ref().is_some_and(|market| market.account_of(tenant).is_some())
            && self.quorum.fetch_max(quorum, Ordering::Relaxed) < quorum
    }

    /// Returns a warning if gas costs more at this price than some lane charges for it.
    pub(crate) fn loss(&self, owner: &OwnerName, price: u64) -> Option<String> {
        let list = self.market.as_ref()?.price_list()?;
        let (earned, lane) = list.rates().map(|(lane, rates)| (rates.gas.money(), lane)).min()?;
        let quorum = self.quorum.load(Ordering::Relaxed);
        let how = if quorum > 1 { format!(" in a quorum of {quorum}") } else { String::new() };
        let cost = self.price_unit.of(price.saturating_mul(quorum.into()), 1);
        (cost > earned).then(|| {
            format!(
                "at the price of `{owner}`, 10^9 gas cost {cost} {}{how}, and the lane `{lane}` \
                earns {earned}; raise the prices, or lower `cluster.price_unit`, \
                `cluster.price_max` or `cluster.quorum_max`",
                list.unit
            )
        })
    }
}
