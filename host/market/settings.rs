//! `[market]` in the config.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::price_list::{DEFAULT_LANE, LaneGuest, PriceList, PricedLane, Rates, UnitPrice};

/// Limit on lanes, at which a price list fits into one record of the ledger.
const LANES_MAX: usize = 100;

const UNIT_CHARS_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    unit: Option<String>,
    prices: BTreeMap<String, RatesChoice>,
    credit_price: Option<UnitPrice>,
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

    /// Returns the key that is wrong, and the message.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        let is_unit = |unit: &String| {
            (1..=UNIT_CHARS_MAX).contains(&unit.chars().count()) && !unit.contains(char::is_control)
        };
        if !self.is_on() {
            Ok(())
        } else if !self.unit.as_ref().is_some_and(is_unit) {
            let rule = format!("a label of 1 to {UNIT_CHARS_MAX} characters, such as \"EUR\"");
            let other = if self.credit_price.is_some() { "credit_price" } else { "prices" };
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
    /// resolves the name of a lane.
    pub fn price_list(
        &self,
        find: impl Fn(&str) -> Option<LaneGuest>,
    ) -> Result<Option<PriceList>, String> {
        let (Some(unit), Some(default)) = (&self.unit, self.prices.get(DEFAULT_LANE)) else {
            return Ok(None);
        };
        let default = default.or(Rates::default());
        let mut lanes: Vec<PricedLane> = Vec::new();
        for (name, rates) in self.prices.iter().filter(|(name, _)| *name != DEFAULT_LANE) {
            let guest = find(name).ok_or_else(|| {
                format!(
                    "`market.prices` has the lane `{name}`, which is no workload, stored model, \
                    module of the node's owner, or digest; add it, or remove the lane"
                )
            })?;
            if let Some(other) = lanes.iter().find(|other| other.guest == guest) {
                let other = &other.name;
                return Err(format!("the lanes `{other}` and `{name}` are the same; remove one"));
            }
            lanes.push(PricedLane { name: name.clone(), guest, rates: rates.or(default) });
        }
        Ok(Some(PriceList {
            number: 0,
            unit: unit.clone(),
            default,
            lanes,
            credit: self.credit_price,
        }))
    }
}
