//! Earnings of the owners whose machines run slices for this node. The ledger has them.

use std::collections::BTreeMap;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_jobs::job::OwnerName;
use compute_market::{Authorship, Earned, Market, MemberWork, Money};
use serde::{Deserialize, Serialize};

/// Gas that the price of a machine is for.
const GAS_OF_PRICE: u128 = 1_000_000_000;

/// Pay for one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pay {
    pub owner: OwnerName,
    pub gas: u64,
    /// In whole units, rounded up, as a certificate states it.
    pub amount: u64,
    exact: Money,
}

impl Pay {
    /// Returns the pay for a run that used `gas`, at a price for 10^9 gas.
    pub fn new(owner: OwnerName, gas: u64, price: u64) -> Self {
        let nanos = (u128::from(gas) * u128::from(price)).min(u128::from(u64::MAX) * GAS_OF_PRICE);
        let amount = nanos.div_ceil(GAS_OF_PRICE) as u64;
        Self { owner, gas, amount, exact: Money::from_nanos(nanos.cast_signed()) }
    }

    /// Sets the worth of one unit in the ledger. The amount there is rounded up, as a charge is.
    pub fn with_worth(self, unit: Money) -> Self {
        let product = self.exact.nanos().saturating_mul(unit.nanos()).unsigned_abs();
        let nanos = product.div_ceil(Money::from_units(1).nanos().unsigned_abs());
        Self {
            exact: Money::from_nanos(nanos.cast_signed()).min(Money::from_units(u64::MAX)),
            ..self
        }
    }
}

/// Records pay in the ledger, as one entry for each owner. Pay comes with the digest of its claim
/// if a buyer can dispute that.
pub fn record<'a>(
    market: &Market,
    pay: impl Iterator<Item = (&'a Pay, Option<Digest>)>,
) -> Result<(), StorageError> {
    let (mut earnings, mut authors) = (BTreeMap::<String, Earned>::new(), Vec::new());
    for (Pay { owner, gas, exact, .. }, claim) in pay {
        let author =
            |claim| Authorship { claim, owner: owner.to_string(), gas: *gas, amount: *exact };
        authors.extend(claim.map(author));
        let Earned { work, amount } = earnings.entry(owner.to_string()).or_default();
        *work = MemberWork { slices: work.slices + 1, gas: work.gas.saturating_add(*gas) };
        *amount += *exact;
    }
    market.earn(&earnings, authors)
}

/// All that an owner has earned at this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earnings {
    pub slices: u64,
    pub gas: u64,
    /// Rounded to whole units.
    pub amount: u64,
}

impl Earnings {
    /// Returns the earnings of each owner.
    pub fn of_owners(market: &Market) -> BTreeMap<OwnerName, Self> {
        let rounded = |(owner, Earned { work, amount }): (String, Earned)| {
            let amount = u64::try_from(amount.rounded_units()).unwrap_or(u64::MAX);
            Some((owner.parse().ok()?, Self { slices: work.slices, gas: work.gas, amount }))
        };
        market.earnings().into_iter().filter_map(rounded).collect()
    }

    /// Moves totals from the proof store, where releases without a ledger kept them. An owner that
    /// the ledger knows has been imported, so a second call changes nothing.
    pub fn import(market: &Market, totals: BTreeMap<OwnerName, Self>) -> Result<(), StorageError> {
        let known = market.earnings();
        let totals = totals.into_iter().map(|(owner, Self { slices, gas, amount })| {
            let (work, amount) = (MemberWork { slices, gas }, Money::from_units(amount));
            (owner.to_string(), Earned { work, amount })
        });
        market.earn(&totals.filter(|(owner, _)| !known.contains_key(owner)).collect(), Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_rounds_the_pay_up() {
        let pay = |gas, price| Pay::new(OwnerName::local(), gas, price).amount;
        assert_eq!((pay(0, 7), pay(1, 7), pay(1_000_000_000, 7)), (0, 1, 7));
        assert_eq!((pay(u64::MAX, 0), pay(u64::MAX, u64::MAX)), (0, u64::MAX));
    }

    #[test]
    fn small_slices_add_exactly_to_totals_imported_once() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Market::open(&directory.path().join("ledger")).unwrap();
        let totals =
            BTreeMap::from([(OwnerName::local(), Earnings { slices: 2, gas: 9, amount: 5 })]);
        let pay = vec![Pay::new(OwnerName::local(), 4_097, 120); 5_000];
        for _start in 0..2 {
            let market = open();
            Earnings::import(&market, totals.clone()).unwrap();
            record(&market, pay.iter().map(|pay| (pay, None))).unwrap();
        }
        assert_eq!(open().earnings()["local"].amount.to_string(), "9.9164");
        let earnings = Earnings { slices: 10_002, gas: 40_970_009, amount: 10 };
        assert_eq!(Earnings::of_owners(&open())[&OwnerName::local()], earnings);
    }
}
