//! `PriceList`: the rates of a seller, and the charge that follows from them and a proof.

use std::collections::HashSet;

use compute_base::digest::Digest;
use compute_base::key::NodeKey;
use compute_base::time::system_clock;
use compute_interface::schema::DigestSchema;
use compute_proof::{Claim, Job};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::money::Money;
use super::seal::{NodeSeal, json};

const CONTEXT: &str = "compute-host price list v1";

/// Lifetime of a signed list: a day, which is more than the clocks of two machines differ.
const VALID_MS: u64 = 24 * 60 * 60 * 1_000;

/// The lane of all work that no other lane matches.
pub const DEFAULT_LANE: &str = "default";

/// A lane of no module, which says that the seller's timeout is charged. Buyers of 0.5.0 would
/// refuse a list with a new field.
pub const TIMEOUTS_LANE: &str = "timeouts are charged";

/// Limit on lanes, at which a price list fits into one record of the ledger.
pub const LANES_MAX: usize = 100;

const GAS_PER_PRICE: u128 = 1_000_000_000;
const BYTES_PER_PRICE: u128 = 1 << 30;

/// Highest price, at which no product with a count overflows.
const PRICE_MAX: Money = Money::from_units(1_000_000_000);

/// A price, from 0 to 10^9.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "Money")]
pub struct UnitPrice(Money);

impl TryFrom<Money> for UnitPrice {
    type Error = &'static str;

    fn try_from(price: Money) -> Result<Self, &'static str> {
        let is_valid = (Money::ZERO..=PRICE_MAX).contains(&price);
        is_valid.then_some(Self(price)).ok_or("a price must be from 0 to 1000000000")
    }
}

impl UnitPrice {
    pub const ONE: Self = Self(Money::from_units(1));

    pub const fn money(self) -> Money {
        self.0
    }

    /// Returns the price of `count` things, if this is the price of `per`, rounded up.
    pub fn of(self, count: u64, per: u128) -> Money {
        let nanos = (self.0.nanos().unsigned_abs() * u128::from(count)).div_ceil(per);
        Money::from_nanos(nanos.cast_signed())
    }
}

/// The prices of one lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rates {
    /// Price of each run.
    pub run: UnitPrice,
    /// Price of 10^9 gas.
    pub gas: UnitPrice,
    /// Price of a GiB of input and output.
    pub bytes: UnitPrice,
}

impl Rates {
    pub fn charge(&self, gas: u64, bytes: u64) -> Money {
        self.run.0 + self.gas.of(gas, GAS_PER_PRICE) + self.repeat(bytes)
    }

    /// Returns the most gas whose charge is at most `budget`.
    pub fn gas_within(&self, budget: Money, bytes: u64) -> u64 {
        let Ok(left) = u128::try_from((budget - self.charge(0, bytes)).nanos()) else { return 0 };
        let gas = left.saturating_mul(GAS_PER_PRICE).checked_div(self.gas.0.nanos().unsigned_abs());
        gas.and_then(|gas| gas.try_into().ok()).unwrap_or(u64::MAX)
    }

    /// Returns the charge for several runs, from the sums of their gas and their bytes.
    pub fn of_runs(&self, runs: u64, gas: u64, bytes: u64) -> Money {
        self.run.of(runs.saturating_sub(1), 1) + self.charge(gas, bytes)
    }

    /// Returns whether no price is higher than in `other`.
    pub fn is_within(&self, other: &Self) -> bool {
        self.run.0 <= other.run.0 && self.gas.0 <= other.gas.0 && self.bytes.0 <= other.bytes.0
    }

    /// Returns the charge for a result that the account has paid for.
    pub fn repeat(&self, bytes: u64) -> Money {
        self.bytes.of(bytes, BYTES_PER_PRICE)
    }
}

/// Returns the bytes that a buyer pays for.
pub const fn billed_bytes(claim: &Claim) -> u64 {
    claim.job().input.bytes.saturating_add(claim.output().bytes)
}

/// The work that a lane is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LaneGuest {
    #[schema(value_type = DigestSchema)]
    pub module: Digest,
    /// For a model, its largest file, which must be an asset of the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DigestSchema>, nullable = false)]
    pub weights: Option<Digest>,
}

/// The prices of a workload, a model or a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PricedLane {
    pub name: String,
    pub guest: LaneGuest,
    pub rates: Rates,
}

/// The prices of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PriceList {
    /// Rises by one with each change, from 1 on.
    pub number: u64,
    /// Label of the unit, such as `EUR`.
    pub unit: String,
    pub default: Rates,
    pub lanes: Vec<PricedLane>,
    /// Price of one unit of the courier's credit; absent if deliveries are free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credit: Option<UnitPrice>,
}

impl PriceList {
    pub fn digest(&self) -> Digest {
        Digest::in_domain(CONTEXT, &json(self))
    }

    /// Gives an earlier version of a module the same lanes, unless it has its own.
    pub fn copy_lanes(&mut self, module: Digest, earlier: Digest) {
        for mut lane in self.lanes.clone().into_iter().filter(|it| it.guest.module == module) {
            lane.guest.module = earlier;
            if self.lanes.iter().any(|own| own.guest == lane.guest) {
                continue;
            }
            match self.lanes.len() < LANES_MAX {
                true => self.lanes.push(lane),
                false => tracing::warn!(
                    "the lane `{}` does not apply to the earlier workload {earlier}: a price list \
                    has at most {LANES_MAX} lanes; remove some from `market.prices`",
                    lane.name
                ),
            }
        }
    }

    pub fn charges_timeouts(&self) -> bool {
        self.lanes.iter().any(|lane| lane.name == TIMEOUTS_LANE)
    }

    /// Returns a sentence for buyers, if timeouts are charged.
    pub fn timeout_terms(&self) -> Option<&'static str> {
        let terms = "A run that reaches the seller's timeout is charged for its gas so far.";
        self.charges_timeouts().then_some(terms)
    }

    /// Returns the rates of a module that runs without a stored model.
    pub fn rates_of_module(&self, module: Digest) -> Rates {
        let guest = LaneGuest { module, weights: None };
        self.lanes.iter().find(|lane| lane.guest == guest).map_or(self.default, |lane| lane.rates)
    }

    /// Returns the name and the rates of a job's lane: its model's, or else its module's.
    pub fn lane_of(&self, job: &Job) -> (&str, Rates) {
        let of_module = || self.lanes.iter().filter(|lane| lane.guest.module == job.module);
        let has_weights =
            |lane: &&PricedLane| lane.guest.weights.is_some_and(|file| job.assets.contains(&file));
        of_module()
            .find(has_weights)
            .or_else(|| of_module().find(|lane| lane.guest.weights.is_none()))
            .map_or((DEFAULT_LANE, self.default), |lane| (&lane.name, lane.rates))
    }

    /// Returns the name and the rates of each lane, the default one first.
    pub fn rates(&self) -> impl Iterator<Item = (&str, Rates)> {
        let mut names = HashSet::from([TIMEOUTS_LANE]);
        let lanes = self.lanes.iter().map(|lane| (&*lane.name, lane.rates));
        let lanes = lanes.filter(move |(name, _)| names.insert(*name));
        [(DEFAULT_LANE, self.default)].into_iter().chain(lanes)
    }

    pub(crate) fn rates_named(&self, name: &str) -> Option<Rates> {
        Some(self.rates().find(|(lane, _)| *lane == name)?.1)
    }

    /// Returns the full charge for a result. A repeat costs less.
    pub fn charge(&self, claim: &Claim) -> Money {
        self.lane_of(claim.job()).1.charge(claim.gas(), billed_bytes(claim))
    }

    /// Returns the price of a delivery; `None` if deliveries are free.
    pub fn reward(&self, credit: u64) -> Option<Money> {
        self.credit.map(|price| price.of(credit, 1))
    }
}

/// A price list, which is the offer of a seller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignedPriceList {
    pub price_list: PriceList,
    /// Value for the header `Price-List`.
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
    /// Time after which this copy says nothing about the node's prices.
    pub expires_unix_ms: u64,
    /// Signature of the pair of `price_list` and `expires_unix_ms`.
    pub seal: NodeSeal,
}

impl SignedPriceList {
    pub fn of(price_list: PriceList, key: &NodeKey) -> Self {
        let expires_unix_ms = system_clock().saturating_add(VALID_MS);
        let seal = NodeSeal::of(CONTEXT, &(&price_list, expires_unix_ms), key);
        Self { digest: price_list.digest(), expires_unix_ms, seal, price_list }
    }

    /// Returns whether the key of the seal has signed this list.
    pub fn is_valid(&self) -> bool {
        self.digest == self.price_list.digest()
            && self.seal.verifies(CONTEXT, &(&self.price_list, self.expires_unix_ms))
    }

    pub fn has_expired(&self) -> bool {
        system_clock() > self.expires_unix_ms
    }
}
