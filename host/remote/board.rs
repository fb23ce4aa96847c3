//! Prices that this machine has paid, as offers on its price board. Such a price is the whole cost
//! of 10^9 gas, with the fees for runs and bytes, in 10^-9 units.

use std::collections::BTreeMap;

use anyhow::Context as _;
use compute_base::key::PublicKey;
use compute_base::text::printable;
use compute_base::time::system_clock;
use compute_interface::remote::Remotes;
use compute_interface::terminal::print_error;
use compute_jobs::job::built_in;
use compute_market::{EntryKind, Money, PriceList, SignedStatement};
use compute_prices::{Lane, NewOffer, Price, PriceBoard, ProviderName, WorkLane};
use compute_proof::Claim;

use crate::estimate::WorkSample;
use crate::seller::Seller;

const GAS_PER_PRICE: i128 = 1_000_000_000;

/// Returns an offer for each lane with charges in statements, which must have passed their check.
/// The provider is the remote whose pinned key has signed them.
pub fn paid_prices(
    statements: &[SignedStatement],
    remotes: &Remotes,
) -> anyhow::Result<Vec<NewOffer>> {
    let mut sums: BTreeMap<(ProviderName, String, String), (Money, i128)> = BTreeMap::new();
    for SignedStatement { statement, seal } in statements {
        let provider = provider_with(&seal.key, remotes)?;
        // Only a charge has a proof, and pays for its gas in full.
        for entry in statement.entries.iter().filter(|entry| entry.kind == EntryKind::Charge) {
            let Some(run) = &entry.run else { continue };
            let list = statement.price_lists.iter().find(|list| list.number == run.price_list);
            let list = list.context("a price list is missing")?;
            let key = (provider.clone(), work_of(list, &run.lane).to_owned(), list.unit.clone());
            let (cost, gas) = sums.entry(key).or_default();
            (*cost, *gas) = (*cost + entry.amount, *gas + i128::from(run.gas));
        }
    }
    let mut offers = Vec::new();
    for ((provider, work, unit), (cost, gas)) in sums {
        if let Some((lane, price)) = WorkLane::of(&work, &unit).zip(price_of(cost, gas)) {
            offers.push(NewOffer { price, lane: Lane::Work(lane), provider });
        } else {
            let why = "it is free, or its name or price is too long for the board";
            print_error("note", &format_args!("`{}` gets no offer: {why}", printable(&work)));
        }
    }
    Ok(offers)
}

/// Returns a warning if a batch would cost more than the upper quartile of its lane.
pub fn above_the_band(
    board: &mut PriceBoard,
    seller: &Seller,
    sample: &WorkSample,
) -> Option<String> {
    let (list, claims) = (&seller.terms.as_ref()?.prices.price_list, &sample.claims);
    let lane = WorkLane::of(work_of(list, list.lane_of(claims.first()?.job()).0), &list.unit)?;
    let cost = claims.iter().map(|claim| list.charge(claim)).sum();
    let price = price_of(cost, claims.iter().map(Claim::gas).map(i128::from).sum())?.units();
    let p75 = board.bands(Lane::Work(lane), &[], system_clock()).p75?.price;
    let name = &seller.node.name;
    (price > p75).then(|| {
        format!("`{name}` asks {price} in the price board's lane `{lane}`, whose p75 is {p75}")
    })
}

fn provider_with(key: &PublicKey, remotes: &Remotes) -> anyhow::Result<ProviderName> {
    for name in remotes.names()? {
        if remotes.record(&name)?.key == *key {
            return Ok(name.as_str().parse()?);
        }
    }
    anyhow::bail!("no remote has the signer's key {key}; add the seller with `node remote add`")
}

/// Returns the name of a seller's lane. A built-in workload gets its present name.
fn work_of<'a>(list: &'a PriceList, lane: &'a str) -> &'a str {
    let named = list.lanes.iter().find(|it| it.name == lane && it.guest.weights.is_none());
    named.and_then(|it| built_in(&it.guest.module)).map_or(lane, |workload| workload.name)
}

fn price_of(cost: Money, gas: i128) -> Option<Price> {
    let price = cost.nanos().checked_mul(GAS_PER_PRICE)?.checked_add(gas / 2)?.checked_div(gas)?;
    Price::new(price.try_into().ok()?).ok()
}
