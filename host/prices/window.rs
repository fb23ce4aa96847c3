//! Window of a lane: its last offers, of which each provider can hold only its share.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use super::offer::{Offer, ProviderName};
use super::{AGE_MAX_MS, ModuleStanding};

#[derive(Clone, Copy)]
pub struct WindowLimits {
    pub offers: usize,
    /// Largest share of one provider, from 1 to 100. At 100 there is no limit.
    pub share_percent: usize,
}

impl WindowLimits {
    /// Returns how many of `offers` by `providers` one of these may hold: its percentage or an
    /// equal share, whichever is more. A fraction of an offer is rounded up.
    pub fn share(self, offers: usize, providers: usize) -> usize {
        (offers * self.share_percent).div_ceil(100).max(offers.div_ceil(providers.max(1)))
    }
}

pub struct OfferWindow {
    limits: WindowLimits,
    /// Standing of the lane's module at the time of the newest offer.
    pub standing: ModuleStanding,
    /// Offers by their number in the order of arrival, in which times never decrease.
    offers: BTreeMap<u64, Offer>,
    /// Prices of all offers in ascending order.
    prices: Vec<u64>,
    /// Numbers of the offers of each provider, the oldest first.
    numbers: HashMap<ProviderName, VecDeque<u64>>,
    /// All providers, ordered by their number of offers.
    by_count: BTreeSet<(usize, ProviderName)>,
}

impl OfferWindow {
    pub fn new(limits: WindowLimits, standing: ModuleStanding) -> Self {
        let (offers, prices, numbers, by_count) = Default::default();
        Self { limits, standing, offers, prices, numbers, by_count }
    }

    /// Adds an offer that is made now. If its provider already has its share, the provider's oldest
    /// offer is removed; else, if the window is full, the oldest of all.
    pub fn push(&mut self, offer: Offer) {
        let (price, now_ms) = (offer.price.units(), offer.time_ms);
        self.expire(now_ms);
        self.append(offer);
        self.update(Some(price), now_ms);
    }

    /// Adds a stored offer. [`OfferWindow::expire`] must follow the last one.
    pub fn append(&mut self, offer: Offer) {
        let number = self.offers.last_key_value().map_or(0, |(last, _)| last + 1);
        let numbers = self.numbers.entry(offer.provider.clone()).or_default();
        numbers.push_back(number);
        self.by_count.remove(&(numbers.len() - 1, offer.provider.clone()));
        self.by_count.insert((numbers.len(), offer.provider.clone()));
        self.offers.insert(number, offer);
    }

    /// Removes the offers that do not count at `now_ms`. After the clock was set back, offers with
    /// a later time get the time `now_ms`; otherwise they could not age until the clock reaches
    /// their time again.
    pub fn expire(&mut self, now_ms: u64) {
        let later = self.offers.values_mut().rev().take_while(|offer| offer.time_ms > now_ms);
        later.for_each(|offer| offer.time_ms = now_ms);
        self.update(None, now_ms);
    }

    /// Applies the limits, and updates the prices. `added` is that of a new offer.
    fn update(&mut self, added: Option<u64>, now_ms: u64) {
        let mut removed = Vec::new();
        while let Some(provider) = self.excess(now_ms) {
            removed.extend(self.remove_oldest_of(&provider));
        }
        let prices = &mut self.prices;
        let rank = |price: u64| prices.partition_point(|other| *other < price);
        match (added, &*removed) {
            (None, []) if prices.len() == self.offers.len() => {}
            (Some(price), []) => prices.insert(rank(price), price),
            // A full window: only the prices between these two move.
            (Some(price), [former]) => {
                let (to, from) = (rank(price), rank(*former));
                prices[from] = price;
                if from < to {
                    prices[from..to].rotate_left(1);
                } else {
                    prices[to..=from].rotate_right(1);
                }
            }
            _ => {
                *prices = self.offers.values().map(|offer| offer.price.units()).collect();
                prices.sort_unstable();
            }
        }
    }

    /// Returns the provider whose oldest offer is the next to be removed. The order matters: if a
    /// full window removed the oldest of all first, a flood by one provider would displace others.
    fn excess(&self, now_ms: u64) -> Option<ProviderName> {
        let (oldest, (held, largest)) = (self.offers().next()?, self.by_count.last()?);
        let counted = self.offers.len().min(self.limits.offers);
        if now_ms.saturating_sub(oldest.time_ms) > AGE_MAX_MS {
            Some(oldest.provider.clone())
        } else if *held > self.limits.share(counted, self.providers()) {
            Some(largest.clone())
        } else {
            (self.offers.len() > counted).then(|| oldest.provider.clone())
        }
    }

    /// Returns the price of the removed offer.
    fn remove_oldest_of(&mut self, provider: &ProviderName) -> Option<u64> {
        let numbers = self.numbers.get_mut(provider)?;
        let oldest = numbers.pop_front()?;
        let held = numbers.len();
        self.by_count.remove(&(held + 1, provider.clone()));
        if held > 0 {
            self.by_count.insert((held, provider.clone()));
        } else {
            self.numbers.remove(provider);
        }
        self.offers.remove(&oldest).map(|offer| offer.price.units())
    }

    /// Returns the offers, the oldest first.
    pub fn offers(&self) -> impl DoubleEndedIterator<Item = &Offer> + ExactSizeIterator {
        self.offers.values()
    }

    /// Returns the prices in ascending order.
    pub fn prices(&self) -> &[u64] {
        &self.prices
    }

    pub fn providers(&self) -> usize {
        self.numbers.len()
    }
}

#[cfg(test)]
mod tests;
