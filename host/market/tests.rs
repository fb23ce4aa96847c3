//! Crashes at each byte of the ledger, rounding, and forged statements.

mod model;
mod recovery;

use std::collections::HashMap;
use std::fs;

use compute_base::digest::Digest;
use compute_base::key::NodeKey;
use compute_base::storage::RequiredFile;
use compute_base::tenant::Tenant;
use compute_primitives::execution::Execution;
use compute_primitives::limits::{Limits, Usage};
use compute_primitives::outcome::Outcome;
use compute_proof::{Blob, Claim, Job};
use tempfile::TempDir;

use super::entry::{ChainLink, EntryKind};
use super::price_list::{LANES_MAX, LaneGuest, PricedLane, Rates, SignedPriceList};
use super::statement::{AccountStatement, SignedStatement, StatementAudit, to_csv};
use super::*;

/// Prices at which a run costs `10 + gas` nanos, a repeat nothing, and a unit of credit one nano.
const PRICES: &str = r#"{"unit": "EUR", "prices": {"default": {"run": "0.00000001", "gas": "1"}},
    "credit_price": "0.000000001"}"#;
const RUN_NANOS: i128 = 10;

struct Shop {
    directory: TempDir,
    market: std::sync::Arc<Market>,
}

fn tenant() -> Tenant {
    "till".parse().unwrap()
}

fn account() -> Account {
    "shop".parse().unwrap()
}

fn terms(prices: &str) -> MarketTerms {
    let settings: Settings = serde_json::from_str(prices).unwrap();
    let mut list = settings.price_list(|_| None);
    let accounts = [(tenant(), account())].into();
    MarketTerms { prices: Box::new(move || list.take()), accounts, shop: None }
}

fn claim(gas: u64) -> Claim {
    let none = Digest::of(b"");
    let job = Job {
        workload: "module".to_owned(),
        module: none,
        input: Blob { blake3: none, bytes: 0 },
        args: none,
        world: Default::default(),
        limits: Limits::DEFAULT.into(),
        assets: Vec::new(),
        profile: none,
    };
    let execution = Execution {
        outcome: Outcome::OutOfStack,
        proof: None,
        output: Vec::new(),
        log: Vec::new(),
        usage: Usage { gas, ..Usage::default() },
        has_read: Default::default(),
        trace: None,
    };
    Claim::of("=1+1".parse().unwrap(), job, &execution)
}

impl Shop {
    fn new() -> Self {
        Self::open(tempfile::tempdir().unwrap())
    }

    fn open(directory: TempDir) -> Self {
        Self::with_checkpoints(directory, ledger::CHECKPOINT_EVERY)
    }

    fn with_checkpoints(directory: TempDir, every: u64) -> Self {
        let ledger = ledger::Ledger::open(&directory.path().join("ledger"), every);
        let market = Market::of(ledger.unwrap());
        market.offer(terms(PRICES)).unwrap();
        Self { directory, market }
    }

    fn restart(self, checkpoint_every: u64) -> Self {
        drop(self.market);
        Self::with_checkpoints(self.directory, checkpoint_every)
    }

    fn deposit(&self, nanos: i128, reference: &str) {
        let amount = Money::from_nanos(nanos);
        self.market.transfer(EntryKind::Deposit, &account(), amount, reference).unwrap();
    }

    fn bill(&self) -> Result<Bill, PaymentError> {
        Bill::open(self.market.order_of(&tenant()).unwrap(), claim(0).job(), false)
    }

    fn run(&self, gas: u64) {
        let bill = self.bill().unwrap();
        bill.cover(&claim(gas)).unwrap();
        bill.settle().unwrap();
    }

    fn dispute(&self, gas: u64) -> Result<Dispute, DisputeError> {
        Dispute::open(self.market.order_of(&tenant()).unwrap(), &claim(gas))
    }

    /// Records the next delivery.
    fn deliver(&self, sender: &str, credit: u64) {
        let offset = self.market.reward_cursor().map_or(0, |cursor| cursor.offset) + 1;
        let (receipt, end) = (offset.to_string(), RewardCursor { segment: 1, offset });
        let bundle =
            CreditedBundle { receipt, sender: Some(sender.to_owned()), bytes: 1, credit, end };
        self.market.reward(&[bundle]).unwrap();
    }

    /// Returns the balance and the holds in nanos, and checks that all balances sum to 0.
    fn figures(&self) -> (i128, i128) {
        let books = self.market.ledger.lock();
        let all: Money = books.accounts.values().map(|book| book.last.balance).sum();
        assert_eq!(all, Money::ZERO);
        let balance = books.balance(&account());
        (balance.nanos(), (balance - books.available(&account())).nanos())
    }

    fn statement(&self, after: u64) -> AccountStatement {
        self.market.statement(account(), after).unwrap()
    }
}

fn problems(statements: &[AccountStatement], claims: &[Claim]) -> Vec<String> {
    let key = NodeKey::from_secret([1; 32]);
    let signed: Vec<_> =
        statements.iter().map(|it| SignedStatement::of(it.clone(), &key)).collect();
    let claims: HashMap<_, _> = claims.iter().map(|it| (it.digest(), it.clone())).collect();
    StatementAudit::of(&signed, &[key.public()], &claims).problems
}

#[test]
fn a_crash_at_any_byte_keeps_each_complete_record() {
    let shop = Shop::new();
    let path = shop.directory.path().join("ledger");
    let state = |shop: &Shop| (fs::read(&path).unwrap().len(), shop.figures().0);
    let mut states = vec![(0, 0), state(&shop)];
    shop.deposit(100, "first");
    states.push(state(&shop));
    shop.run(5);
    states.push(state(&shop));
    shop.dispute(5).unwrap().decide(DisputeVerdict::Refuted).unwrap();
    states.push(state(&shop));
    shop.deliver("shop", 7);
    states.push(state(&shop));
    let whole = fs::read(&path).unwrap();
    for len in 0..=whole.len() {
        fs::write(&path, &whole[..len]).unwrap();
        RequiredFile::Ledger.forget(shop.directory.path()).unwrap();
        let balance = Market::open(&path).unwrap().ledger.lock().balance(&account()).nanos();
        let complete = states.iter().rfind(|(end, _)| *end <= len).unwrap();
        assert_eq!((fs::read(&path).unwrap().len(), balance), *complete, "at {len}");
    }
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        fs::write(&path, &damaged).unwrap();
        assert!(Market::inspect(&path).is_err() && Market::open(&path).is_err(), "at {at}");
        assert_eq!(fs::read(&path).unwrap(), damaged);
    }
}

#[test]
fn a_task_keeps_its_prices_and_pays_once() {
    let shop = Shop::new();
    shop.deposit(100, "first");
    shop.market.order_of(&tenant()).unwrap().accept("task".to_owned()).unwrap();
    let mut shop = shop;
    for _attempt in 0..2 {
        shop = Shop::open(shop.directory);
        shop.market.offer(terms(&PRICES.replace("\"1\"", "\"2\""))).unwrap();
        let order = shop.market.resume(&tenant(), "task".to_owned()).unwrap().unwrap();
        let bill = Bill::open(order, claim(0).job(), true).unwrap();
        bill.cover(&claim(5)).unwrap();
        bill.settle().unwrap();
        assert_eq!(shop.figures(), (85, 0));
    }
    shop.run(6);
    assert_eq!(shop.figures(), (63, 0));
    assert!(shop.market.offer(terms(&PRICES.replace("EUR", "USD"))).is_err());
}

#[test]
fn statements_of_a_long_account_continue_each_other() {
    let shop = Shop::new().restart(300);
    shop.deposit(10_000_000, "first");
    (1..=2_500).for_each(|gas| shop.run(gas));
    assert_eq!(shop.figures().0, 10_000_000 - 2_500 * RUN_NANOS - 2_500 * 2_501 / 2);
    let shop = shop.restart(300);
    let statements = [0, 2_000, 1_024, 1_500, 9_999].map(|after| shop.statement(after));
    let ranges = statements.each_ref().map(|it| (it.opening.entries, it.closing.entries));
    assert_eq!(
        ranges,
        [(0, 2_000), (2_000, 2_501), (1_024, 2_501), (1_500, 2_501), (2_501, 2_501)]
    );
    assert!(statements[0].has_more && !statements[1].has_more);
    assert_eq!(problems(&statements, &[]), Vec::<String>::new());
}

#[test]
fn the_check_finds_each_lie_that_a_seller_can_sign() {
    let shop = Shop::new();
    shop.deposit(100, "first");
    [5, 6].into_iter().for_each(|gas| shop.run(gas));
    shop.dispute(5).unwrap().decide(DisputeVerdict::Confirmed).unwrap();
    shop.dispute(6).unwrap().decide(DisputeVerdict::Refuted).unwrap();
    shop.deliver("shop", 7);
    let (honest, claims) = (shop.statement(0), [claim(5), claim(6)]);
    let found = |lie: fn(&mut AccountStatement), beside: &[AccountStatement]| {
        let mut forged = honest.clone();
        lie(&mut forged);
        let next = |link: ChainLink, entry| link.next(&account(), entry);
        forged.closing = forged.entries.iter().fold(forged.opening, next);
        problems(&[beside, &[forged]].concat(), &claims).join("; ")
    };
    let more_gas: fn(&mut AccountStatement) = |it| {
        it.entries[1].run.as_mut().unwrap().gas += 1;
        it.entries[1].amount += Money::from_nanos(1);
    };
    for (problem, expected) in [
        (found(more_gas, &[]), "the proof has 5"),
        (found(|it| it.entries[1].amount += Money::from_nanos(1), &[]), "the price list gives"),
        (found(|it| it.entries.push(it.entries[1].clone()), &[]), "charged before"),
        (found(|it| it.entries.push(it.entries[3].clone()), &[]), "a dispute of this result"),
        (found(|it| it.entries[4].amount -= Money::from_nanos(1), &[]), "that has cost"),
        (found(|it| it.entries[5].amount += Money::from_nanos(1), &[]), "the price list gives"),
        (found(|it| it.entries.push(it.entries[5].clone()), &[]), "delivery was charged before"),
        (found(|it| it.entries[1].run = None, &[]), "the form of a charge"),
        (found(|it| it.price_lists.clear(), &[]), "price list is missing"),
        (found(|it| it.opening.balance -= Money::from_nanos(1), &[]), "different histories"),
        (found(|it| drop(it.entries.remove(0)), std::slice::from_ref(&honest)), "different hist"),
    ] {
        assert!(problem.contains(expected), "{expected}: {problem}");
    }
    assert_eq!(found(|_| {}, std::slice::from_ref(&honest)), "");
    let mut changed = SignedStatement::of(honest, &NodeKey::from_secret([1; 32]));
    changed.statement.entries.pop();
    assert!(problems(std::slice::from_ref(&changed.statement), &[])[0].contains("closing"));
    assert!(!changed.is_valid());
}

#[test]
fn text_in_a_csv_statement_is_no_formula() {
    let shop = Shop::new();
    shop.deposit(100, "@SUM(A1), \"b\"");
    shop.run(5);
    shop.deposit(1, "x;=1+1; \"@a\t-2");
    let rows = String::from_utf8(to_csv(&shop.statement(0), true).unwrap()).unwrap();
    assert!(
        rows.contains(",deposit,0.0000001,0.0000001,outside,\"'@SUM(A1), \"\"b\"\"\","),
        "{rows}"
    );
    assert!(rows.contains(",charge,-0.000000015,0.000000085,house,,till,'=1+1,"), "{rows}");
    assert!(rows.contains("x;'=1+1;' \"\"@a\t'-2"), "{rows}");
}

#[test]
fn each_part_of_a_charge_is_rounded_up() {
    let rates = |text: &str| serde_json::from_str::<Rates>(text).unwrap();
    let usual = rates(r#"{"run": "0.00001", "gas": "0.0002", "bytes": "0.01"}"#);
    assert_eq!(usual.charge(200_000_001, 3 << 20).to_string(), "0.000079298");
    let highest = rates(r#"{"run": "1000000000", "gas": "1000000000", "bytes": "1000000000"}"#);
    assert!(highest.charge(u64::MAX, u64::MAX) > Money::from_units(u64::MAX));
}

#[test]
fn small_slices_cost_what_their_gas_is_worth() {
    let shop = Shop::new();
    shop.market
        .offer(terms(r#"{"unit": "EUR", "prices": {"default": {"gas": "0.0003"}}}"#))
        .unwrap();
    shop.deposit(1_000_000, "first");
    (1..=10_000).for_each(|gas| shop.run(gas));
    let worth = 10_000 * 10_001 / 2 * 3 / 10_000;
    assert!((worth..=worth + 10_000).contains(&(1_000_000 - shop.figures().0)));
}

#[test]
fn disputes_without_a_verdict_are_free_but_few() {
    let shop = Shop::new();
    shop.deposit(100, "first");
    shop.run(5);
    let attempts = std::iter::from_fn(|| Some(shop.dispute(5).ok()?.abandon(String::new())));
    assert_eq!((attempts.take(9).count(), shop.figures()), (3, (85, 0)));
}

#[test]
fn imported_rewards_are_free_and_not_counted_twice() {
    let shop = Shop::new();
    let totals = CarriedBundles { bundles: 2, bytes: 9, credit: 5, ..CarriedBundles::default() };
    for offset in [70, 60] {
        shop.market.import_rewards(&totals, RewardCursor { segment: 1, offset }).unwrap();
    }
    let shop = Shop::open(shop.directory);
    assert_eq!(shop.market.reward_cursor(), Some(RewardCursor { segment: 1, offset: 60 }));
    assert_eq!(shop.market.ledger.lock().carried, totals);
    shop.market.offer(terms(&PRICES.replace("EUR", "USD"))).expect("nobody has paid in euros");
}

#[test]
fn the_signature_of_a_price_list_covers_its_expiry() {
    let list = (terms(PRICES).prices)().unwrap();
    let key = NodeKey::from_secret([1; 32]);
    let signed = SignedPriceList::of(list, &key);
    assert!(signed.is_valid() && !signed.has_expired());
    let old = SignedPriceList { expires_unix_ms: 1, ..signed };
    assert!(!old.is_valid() && old.has_expired());
}

#[test]
fn lanes_are_copied_once_and_only_up_to_the_limit() {
    let [module, earlier, earliest] = [b"3", b"2", b"1"].map(|wasm| Digest::of(wasm));
    let mut list = (terms(PRICES).prices)().unwrap();
    for model in 0..40 {
        let guest = LaneGuest { module, weights: Some(Digest::of(&[model])) };
        list.lanes.push(PricedLane { name: model.to_string(), guest, rates: list.default });
    }
    for version in [earlier, earlier, earliest] {
        list.copy_lanes(module, version);
    }
    let count = |module| list.lanes.iter().filter(|lane| lane.guest.module == module).count();
    assert_eq!([module, earlier, earliest].map(count), [40, 40, LANES_MAX - 80]);
}
