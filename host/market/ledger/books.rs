//! `Books`: the state that follows from the records of the ledger. All that grows with each entry
//! is in the index.

use std::collections::{BTreeMap, HashMap, HashSet};

use compute_base::digest::Digest;
use compute_base::time::system_clock;
use serde::{Deserialize, Serialize};

use super::index::{IndexRow, LedgerIndex};
use super::record::{Earned, LedgerRecord, RewardCursor};
use crate::account::Account;
use crate::entry::{CarriedBundles, ChainLink, EntryKind, KEY_LIFETIME_MS, LedgerEntry};
use crate::entry::{MemberWork, key_of_order};
use crate::money::Money;
use crate::month::MonthlySums;
use crate::price_list::PriceList;

/// Entries between two remembered links of a chain. A statement rereads at most so many.
const LINK_EVERY: u64 = 1_024;

/// The verdicts of a paid result, by the mark of its row.
const RULINGS: [Option<EntryKind>; 3] = [None, Some(EntryKind::Dispute), Some(EntryKind::Refund)];

#[derive(Serialize, Deserialize)]
pub struct AccountBook {
    pub last: ChainLink,
    /// The part of the balance that active runs have used. Only in memory, so a crash frees it.
    #[serde(skip)]
    pub held: Money,
    /// The sum of all charges.
    pub used: Money,
    /// The sum of all refunds.
    pub refunded: Money,
    pub earned: Earned,
    pub months: MonthlySums,
    links: Vec<ChainLink>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Books {
    pub accounts: BTreeMap<Account, AccountBook>,
    pub price_lists: Vec<PriceList>,
    /// Whether the operator has recorded an amount.
    pub has_transfers: bool,
    pub refuted: HashSet<Digest>,
    /// The sum of all rewards.
    pub carried: CarriedBundles,
    pub reward_cursor: Option<RewardCursor>,
    /// The amount at which a task or a video ran out of funds. Its next attempt needs so much.
    #[serde(skip)]
    pub needed: HashMap<String, Money>,
    /// The disputes that have ended without a verdict since the start.
    #[serde(skip)]
    pub undecided: HashMap<(Account, Digest), u8>,
    #[serde(skip)]
    pub(super) index: LedgerIndex,
}

/// The key of a row. An offset is that of a record in the ledger.
#[derive(Serialize)]
enum IndexKey<'a> {
    /// The offset of an account's entry, by the number of its earlier entries.
    Entry(&'a Account, u64),
    /// A [`PaidResult`].
    Paid(&'a Account, &'a Digest),
    /// The amount that an order has paid for a claim, and the time.
    PaidByOrder(&'a Account, &'a str, &'a Digest),
    /// That time by slice id, which is known before the run; only for an order with a key.
    PaidSlice(&'a Account, &'a str, &'a str),
    /// The offset of the terms of a task or a video.
    Accepted(&'a str),
    /// An [`OrderCharges`], and the time of the first.
    Charges(&'a Account, &'a str),
    /// A [`ManualEntry`].
    Reference(&'a Account, EntryKind, &'a str),
    /// The number of earnings that a dispute of a claim would reverse.
    Authors(&'a Digest),
    /// The offset of one of these.
    Author(&'a Digest, u64),
}

#[derive(Clone, Copy, Default)]
pub struct PaidResult {
    /// The sum of its charges that have not been refunded.
    pub amount: Money,
    /// The kind of the entry that has ended a dispute.
    pub ruling: Option<EntryKind>,
}

/// All that an order has paid.
#[derive(Clone, Copy, Default)]
pub struct OrderCharges {
    pub amount: Money,
    /// Whether one of its runs was stopped.
    pub is_stopped: bool,
}

/// A deposit, a payout or a refund of the operator.
#[derive(Clone, Copy)]
pub struct ManualEntry {
    pub amount: Money,
    pub is_reversed: bool,
}

impl Books {
    /// Applies the record at `offset` in the file.
    pub fn apply(&mut self, record: LedgerRecord, offset: u64) {
        let place = IndexRow::of_number(offset);
        match record {
            LedgerRecord::PriceList(list) => self.price_lists.push(list),
            LedgerRecord::Order(order) => self.index.put(&IndexKey::Accepted(&order.id), place),
            LedgerRecord::Entry(entry) => self.apply_entry(&entry, place),
            LedgerRecord::Authorship(author) => {
                let count = self.author_count(&author.claim);
                self.index.put(&IndexKey::Author(&author.claim, count), place);
                self.index.put(&IndexKey::Authors(&author.claim), IndexRow::of_number(count + 1));
            }
            LedgerRecord::Unsold(_) => {}
            LedgerRecord::Reward { entry, cursor } => {
                entry.iter().for_each(|entry| self.apply_entry(entry, place));
                self.reward_cursor = Some(cursor);
            }
        }
    }

    fn apply_entry(&mut self, entry: &LedgerEntry, place: IndexRow) {
        let LedgerEntry { kind, from, to, amount, run, refuted, carried, .. } = entry;
        for account in [from, to] {
            let book = self.account_mut(account);
            let earlier = book.last.entries;
            if earlier.is_multiple_of(LINK_EVERY) {
                book.links.push(book.last);
            }
            book.last = book.last.next(account, entry);
            if matches!(account, Account::Buyer(_)) {
                book.months.add(account, entry);
            }
            self.index.put(&IndexKey::Entry(account, earlier), place);
        }
        if run.is_some() || carried.is_some() {
            self.account_mut(from).used += *amount;
        }
        if let Some(CarriedBundles { bundles, bytes, credit, .. }) = *carried {
            self.carried.add(bundles, bytes, credit);
        }
        if let Some(claim) = run.as_ref().and_then(|run| run.claim) {
            self.apply_payment(from, &claim, entry);
        }
        if *kind == EntryKind::Refund {
            self.account_mut(to).refunded += *amount;
            refuted.iter().for_each(|claim| self.apply_payment(to, claim, entry));
            self.refuted.extend(*refuted);
        }
        self.apply_work(entry);
        self.apply_order(entry);
        self.apply_reference(entry);
    }

    fn apply_payment(&mut self, account: &Account, claim: &Digest, entry: &LedgerEntry) {
        let earlier =
            if entry.kind == EntryKind::Charge { None } else { self.paid(account, claim) };
        let PaidResult { mut amount, mut ruling } = earlier.unwrap_or_default();
        match entry.kind {
            EntryKind::Dispute => ruling = Some(entry.kind),
            EntryKind::Refund => {
                amount -= entry.amount;
                ruling = Some(entry.kind);
            }
            _ => {
                amount += entry.amount;
                // A false result that is charged again can be refunded again.
                ruling.take_if(|it| *it == EntryKind::Refund && entry.amount > Money::ZERO);
            }
        }
        let mark = RULINGS.iter().position(|it| *it == ruling).unwrap_or(0) as u8;
        self.index.put(&IndexKey::Paid(account, claim), IndexRow { amount, number: 0, mark });
    }

    fn apply_order(&mut self, entry: &LedgerEntry) {
        let Some(run) = &entry.run else { return };
        let Some(id) = &run.order else { return };
        // The name of a token, and so an id, can pass to another account.
        let account = &entry.from;
        let key = IndexKey::Charges(account, id);
        let now = IndexRow::of_number(entry.time_unix_ms);
        let mut charges = self.order_row(id, &key, entry.time_unix_ms).unwrap_or(now);
        charges.amount += entry.amount;
        charges.mark |= u8::from(entry.kind == EntryKind::Stopped);
        self.index.put(&key, charges);
        let Some(claim) = &run.claim else { return };
        self.index.put(
            &IndexKey::PaidByOrder(account, id, claim),
            IndexRow { amount: entry.amount, ..now },
        );
        if key_of_order(id).is_some() {
            self.index.put(&IndexKey::PaidSlice(account, id, &run.slice_id), now);
        }
    }

    fn apply_reference(&mut self, entry: &LedgerEntry) {
        let Some(reference) = &entry.reference else { return };
        let Some((kind, account)) = entry.manual() else { return };
        let is_reversed = entry.kind == EntryKind::Reversal;
        if is_reversed && kind == EntryKind::Refund {
            self.account_mut(account).refunded -= entry.amount;
        }
        let row = IndexRow { amount: entry.amount, number: 0, mark: is_reversed.into() };
        self.index.put(&IndexKey::Reference(account, kind, reference), row);
        self.has_transfers = true;
    }

    /// Applies an earning, or its reversal, which is for the last author of its claim.
    fn apply_work(&mut self, entry: &LedgerEntry) {
        let Some(MemberWork { slices, gas }) = entry.work else { return };
        let owner = if entry.refuted.is_some() { &entry.from } else { &entry.to };
        let Earned { work, amount } = &mut self.account_mut(owner).earned;
        let change =
            if entry.refuted.is_some() { u64::saturating_sub } else { u64::saturating_add };
        *work = MemberWork { slices: change(work.slices, slices), gas: change(work.gas, gas) };
        *amount += entry.change_of(owner);
        if let Some(claim) = &entry.refuted {
            let count = self.author_count(claim).saturating_sub(1);
            self.index.put(&IndexKey::Authors(claim), IndexRow::of_number(count));
        }
    }

    pub fn account_mut(&mut self, account: &Account) -> &mut AccountBook {
        self.accounts.entry(account.clone()).or_insert_with(|| AccountBook {
            last: ChainLink::first(account),
            held: Money::ZERO,
            used: Money::ZERO,
            refunded: Money::ZERO,
            earned: Earned::default(),
            months: MonthlySums::default(),
            links: Vec::new(),
        })
    }

    pub fn balance(&self, account: &Account) -> Money {
        self.accounts.get(account).map_or(Money::ZERO, |book| book.last.balance)
    }

    /// Returns the balance that no active run holds.
    pub fn available(&self, account: &Account) -> Money {
        self.accounts.get(account).map_or(Money::ZERO, |book| book.last.balance - book.held)
    }

    pub fn paid(&self, account: &Account, claim: &Digest) -> Option<PaidResult> {
        let row = self.index.get(&IndexKey::Paid(account, claim))?;
        let ruling = RULINGS.get(usize::from(row.mark)).copied().flatten();
        Some(PaidResult { amount: row.amount, ruling })
    }

    pub fn paid_by_order(&self, account: &Account, id: &str, claim: &Digest) -> Option<Money> {
        Some(self.order_row(id, &IndexKey::PaidByOrder(account, id, claim), system_clock())?.amount)
    }

    pub fn has_order_paid_slice(&self, account: &Account, id: &str, slice_id: &str) -> bool {
        self.order_row(id, &IndexKey::PaidSlice(account, id, slice_id), system_clock()).is_some()
    }

    pub fn charges_of(&self, account: &Account, id: &str) -> OrderCharges {
        let row =
            self.order_row(id, &IndexKey::Charges(account, id), system_clock()).unwrap_or_default();
        OrderCharges { amount: row.amount, is_stopped: row.mark != 0 }
    }

    /// Returns a row of an order whose number is a time, unless the order's key has expired.
    fn order_row(&self, id: &str, key: &IndexKey<'_>, now_ms: u64) -> Option<IndexRow> {
        let row = self.index.get(key)?;
        let has_expired = now_ms.saturating_sub(row.number) > KEY_LIFETIME_MS;
        (!has_expired || key_of_order(id).is_none()).then_some(row)
    }

    pub fn referenced(
        &self,
        account: &Account,
        kind: EntryKind,
        reference: &str,
    ) -> Option<ManualEntry> {
        let row = self.index.get(&IndexKey::Reference(account, kind, reference))?;
        Some(ManualEntry { amount: row.amount, is_reversed: row.mark != 0 })
    }

    pub fn price_list(&self, number: u64) -> Option<&PriceList> {
        self.price_lists.iter().rfind(|list| list.number == number)
    }

    /// Returns a link at or before `after` entries of an account, and its last link.
    pub fn links(&self, account: &Account, after: u64) -> [ChainLink; 2] {
        self.accounts.get(account).map_or([ChainLink::first(account); 2], |book| {
            [*book.links.get((after / LINK_EVERY) as usize).unwrap_or(&book.last), book.last]
        })
    }

    pub(super) fn entry_offset(&self, account: &Account, earlier: u64) -> Option<u64> {
        Some(self.index.get(&IndexKey::Entry(account, earlier))?.number)
    }

    pub(super) fn accepted_offset(&self, id: &str) -> Option<u64> {
        Some(self.index.get(&IndexKey::Accepted(id))?.number)
    }

    pub(super) fn author_offsets(&self, claim: &Digest) -> Vec<u64> {
        let offset = |at| Some(self.index.get(&IndexKey::Author(claim, at))?.number);
        (0..self.author_count(claim)).filter_map(offset).collect()
    }

    fn author_count(&self, claim: &Digest) -> u64 {
        self.index.get(&IndexKey::Authors(claim)).map_or(0, |row| row.number)
    }
}
