//! Interleaved bills, disputes, rewards and restarts against a simple model.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// Gas of the results. There are few, so that events meet the same one.
const GAS: std::ops::Range<u64> = 1..8;

/// The earning of the member that has made a result, in nanos.
const PAY_NANOS: i128 = 3;

#[derive(Clone, Debug)]
enum Event {
    Deposit(i128),
    Open,
    Extend(u64),
    Finish(u64),
    Leave(u64),
    HostFails,
    OpenDispute(u64),
    Decide,
    Deliver { is_known: bool, credit: u64 },
    Restart,
}

fn events() -> impl Strategy<Value = Vec<(Event, usize)>> {
    let event = prop_oneof![
        3 => (1..90_i128).prop_map(Event::Deposit),
        6 => Just(Event::Open),
        2 => (1..30_u64).prop_map(Event::Extend),
        5 => GAS.prop_map(Event::Finish),
        1 => GAS.prop_map(Event::Leave),
        1 => Just(Event::HostFails),
        6 => GAS.prop_map(Event::OpenDispute),
        3 => Just(Event::Decide),
        1 => (any::<bool>(), 0..40_u64)
            .prop_map(|(is_known, credit)| Event::Deliver { is_known, credit }),
        1 => Just(Event::Restart),
    ];
    prop::collection::vec((event, any::<usize>()), 0..100)
}

fn price(gas: u64) -> i128 {
    RUN_NANOS + i128::from(gas)
}

/// Results with odd gas are false.
fn verdict_on(gas: u64) -> DisputeVerdict {
    if gas % 2 == 1 { DisputeVerdict::Refuted } else { DisputeVerdict::Confirmed }
}

#[derive(Default)]
struct LedgerModel {
    balance: i128,
    earned: i128,
    credit: u64,
    /// For the gas of each paid result, whether a dispute of it has ended.
    paid: BTreeMap<u64, bool>,
    /// Open bills with their holds.
    bills: Vec<(Bill, i128)>,
    /// Open disputes with their gas and their holds.
    disputes: Vec<(Dispute, u64, i128)>,
}

impl LedgerModel {
    fn held(&self) -> i128 {
        self.bills.iter().map(|it| it.1).chain(self.disputes.iter().map(|it| it.2)).sum()
    }

    fn available(&self) -> i128 {
        self.balance - self.held()
    }

    /// Applies an event to the shop and to the model. `choice` picks a bill or a dispute.
    fn apply(&mut self, shop: &Shop, event: &Event, choice: usize) {
        match *event {
            Event::Deposit(nanos) => {
                shop.deposit(nanos, &shop.statement(0).closing.entries.to_string());
                self.balance += nanos;
            }
            Event::Open => {
                let opened = shop.bill().ok();
                assert_eq!(opened.is_some(), self.available() >= price(1));
                self.bills.extend(opened.map(|bill| (bill, price(1))));
            }
            Event::OpenDispute(gas) => {
                let held = if self.paid.get(&gas) == Some(&true) { 0 } else { price(gas) };
                let opened = shop.dispute(gas).ok();
                let is_accepted = self.paid.contains_key(&gas) && held <= self.available();
                assert_eq!(opened.is_some(), is_accepted);
                self.disputes.extend(opened.map(|dispute| (dispute, gas, held)));
            }
            Event::Decide if !self.disputes.is_empty() => self.decide(choice),
            Event::Deliver { is_known, credit } => {
                shop.deliver(if is_known { "shop" } else { "stranger" }, credit);
                self.balance -= if is_known { self.available().min(credit.into()) } else { 0 };
                self.credit += credit;
            }
            Event::Extend(_) | Event::Finish(_) | Event::Leave(_) | Event::HostFails
                if !self.bills.is_empty() =>
            {
                let (bill, held) = self.bills.swap_remove(choice % self.bills.len());
                self.apply_to_bill(shop, event, bill, held);
            }
            _ => {}
        }
    }

    fn apply_to_bill(&mut self, shop: &Shop, event: &Event, bill: Bill, held: i128) {
        let budget = self.available();
        match *event {
            Event::Extend(gas) => {
                let is_covered = price(gas) <= budget;
                assert_eq!(bill.extend(gas).is_ok(), is_covered);
                self.bills.push((bill, if is_covered { held.max(price(gas)) } else { held }));
            }
            Event::Finish(gas) => {
                let charge = if self.paid.contains_key(&gas) { 0 } else { price(gas) };
                assert_eq!(bill.cover(&claim(gas)).is_ok(), charge <= budget);
                bill.settle().unwrap();
                if (1..=budget).contains(&charge) {
                    pay_member(shop, gas);
                    (self.balance, self.earned) = (self.balance - charge, self.earned + PAY_NANOS);
                    self.paid.insert(gas, false);
                }
            }
            Event::Leave(gas) => {
                bill.stop("id", gas).unwrap();
                self.balance -= price(gas).min(budget);
                assert!(bill.cover(&claim(gas)).is_err(), "a stopped run has no result");
            }
            _ => {}
        }
    }

    fn decide(&mut self, choice: usize) {
        let (dispute, gas, _) = self.disputes.swap_remove(choice % self.disputes.len());
        let ruling = dispute.decide(verdict_on(gas)).unwrap();
        let is_new = self.paid.insert(gas, true) == Some(false);
        match verdict_on(gas) {
            _ if !is_new => {}
            DisputeVerdict::Confirmed => self.balance -= price(gas),
            DisputeVerdict::Refuted => {
                (self.balance, self.earned) = (self.balance + price(gas), self.earned - PAY_NANOS);
            }
        }
        assert_eq!((ruling.new, ruling.balance.nanos()), (is_new, self.balance));
    }
}

fn pay_member(shop: &Shop, gas: u64) {
    let (owner, amount) = ("lab".to_owned(), Money::from_nanos(PAY_NANOS));
    let earned = [(owner.clone(), Earned { work: MemberWork { slices: 1, gas }, amount })];
    let author = Authorship { claim: claim(gas).digest(), owner, gas, amount };
    shop.market.earn(&earned.into(), vec![author]).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn the_ledger_agrees_with_a_simple_model(events in events()) {
        let (mut shop, mut model) = (Shop::new().restart(3), LedgerModel::default());
        for (event, choice) in events {
            if matches!(event, Event::Restart) {
                (model.bills, model.disputes) = Default::default();
                shop = shop.restart(3);
            }
            model.apply(&shop, &event, choice);
            prop_assert!(model.available() >= 0);
            prop_assert_eq!(shop.figures(), (model.balance, model.held()));
            let earned = shop.market.earnings().remove("lab").unwrap_or_default();
            prop_assert_eq!(earned.amount.nanos(), model.earned);
            prop_assert_eq!(shop.market.ledger.lock().carried.credit, model.credit);
        }
        let claims: Vec<Claim> = model.paid.into_keys().map(claim).collect();
        for account in [account(), Account::House] {
            let statement = shop.market.statement(account, 0).unwrap();
            prop_assert_eq!(problems(&[statement], &claims), Vec::<String>::new());
        }
    }
}
