//! `[market]` in the config.

use std::collections::BTreeMap;

use compute_base::digest::Digest;
use serde::Deserialize;

use super::price_list::{
    DEFAULT_LANE, LANES_MAX, LaneGuest, PriceList, PricedLane, Rates, TIMEOUTS_LANE, UnitPrice,
};

const UNIT_CHARS_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    unit: Option<String>,
    prices: BTreeMap<String, RatesChoice>,
    credit_price: Option<UnitPrice>,
    charge_timeouts: bool,
    pub shop: Option<Storefront>,
}

/// The texts of a seller's public page.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Storefront {
    pub name: String,
    /// The way to get an account.
    pub contact: String,
    /// The way to pay.
    pub payment: String,
}

/// Rates in the config. A missing one is that of the default lane, or else 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct RatesChoice {
    run: Option<UnitPrice>,
    gas: Option<UnitPrice>,
    bytes: Option<UnitPrice>,
}

impl RatesChoice {
    fn or(self, other: Rates) -> Rates {
        Rates {
            run: self.run.unwrap_or(other.run),
            gas: self.gas.unwrap_or(other.gas),
            bytes: self.bytes.unwrap_or(other.bytes),
        }
    }
}

impl Settings {
    /// Returns whether the node charges.
    pub fn is_on(&self) -> bool {
        *self != Self::default()
    }

    /// Returns the names of all lanes but the default one.
    pub fn lane_names(&self) -> impl Iterator<Item = &String> {
        self.prices.keys().filter(|name| *name != DEFAULT_LANE)
    }

    /// Returns the key that is wrong, and the message.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        let is_unit = |unit: &String| {
            (1..=UNIT_CHARS_MAX).contains(&unit.chars().count()) && !unit.contains(char::is_control)
        };
        if !self.is_on() {
            Ok(())
        } else if !self.unit.as_ref().is_some_and(is_unit) {
            let rule = format!("a label of 1 to {UNIT_CHARS_MAX} characters, such as \"EUR\"");
            let other = match (&self.credit_price, &self.shop) {
                (Some(_), _) => "credit_price",
                (_, Some(_)) => "shop",
                _ if self.charge_timeouts => "charge_timeouts",
                _ => "prices",
            };
            let key = if self.unit.is_some() { "unit" } else { other };
            Err((key, format!("`market.unit` must be {rule}")))
        } else if !self.prices.contains_key(DEFAULT_LANE) {
            let example = "default = { gas = \"0.0002\" }";
            Err(("unit", format!("`market.prices` needs a default lane, such as `{example}`")))
        } else if self.prices.len() > LANES_MAX {
            Err(("prices", format!("`market.prices` may have at most {LANES_MAX} lanes")))
        } else {
            Ok(())
        }
    }

    /// Returns the price list, without a number yet; `None` if the node does not charge. `find`
    /// resolves the name of a lane. Models and modules come and go, so an unknown name is no error.
    pub fn price_list(&self, find: impl Fn(&str) -> Option<LaneGuest>) -> Option<PriceList> {
        let default = self.prices.get(DEFAULT_LANE)?.or(Rates::default());
        let mut lanes: Vec<PricedLane> = Vec::new();
        for (name, rates) in self.prices.iter().filter(|(name, _)| *name != DEFAULT_LANE) {
            let Some(guest) = find(name) else {
                tracing::warn!(
                    "the lane `{name}` of `market.prices` is not offered: no workload, stored \
                    model or module of the node's owner has this name; add it, or remove the lane"
                );
                continue;
            };
            match lanes.iter().find(|other| other.guest == guest) {
                Some(PricedLane { name: other, .. }) => tracing::warn!(
                    "the lanes `{other}` and `{name}` of `market.prices` are the same work, which \
                    has the prices of `{other}`; remove one"
                ),
                None => {
                    lanes.push(PricedLane { name: name.clone(), guest, rates: rates.or(default) })
                }
            }
        }
        if self.charge_timeouts {
            let guest = LaneGuest { module: Digest::of(TIMEOUTS_LANE.as_bytes()), weights: None };
            lanes.push(PricedLane { name: TIMEOUTS_LANE.to_owned(), guest, rates: default });
        }
        let unit = self.unit.clone()?;
        Some(PriceList { number: 0, unit, default, lanes, credit: self.credit_price })
    }
}
