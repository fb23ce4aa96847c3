//! `Books`: the state that follows from the records of the ledger.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use compute_base::digest::Digest;

use super::record::{AcceptedOrder, Authorship, Earned, LedgerRecord, RewardCursor};
use crate::account::Account;
use crate::entry::{CarriedBundles, ChainLink, EntryKind, LedgerEntry, MemberWork};
use crate::money::Money;
use crate::price_list::PriceList;

/// Entries between two remembered links of a chain. A statement rereads at most so many.
const LINK_EVERY: usize = 1_024;

pub struct AccountBook {
    pub last: ChainLink,
    /// The part of the balance that active runs have used. Only in memory, so a crash frees it.
    pub held: Money,
    /// The sum of all charges.
    pub used: Money,
    pub earned: Earned,
    /// The place of each entry in the file.
    places: Vec<Range<u64>>,
    links: Vec<ChainLink>,
}

#[derive(Default)]
pub struct Books {
    pub accounts: BTreeMap<Account, AccountBook>,
    pub price_lists: Vec<Arc<PriceList>>,
    pub orders: HashMap<String, AcceptedOrder>,
    references: HashMap<(Account, EntryKind, String), Money>,
    /// The results that accounts and orders have paid for, by [`Payer::key`].
    paid: HashMap<Digest, PaidResult>,
    /// The earnings that a dispute of each claim would reverse.
    pub authors: HashMap<Digest, Vec<Authorship>>,
    pub refuted: HashSet<Digest>,
    /// The sum of all rewards.
    pub carried: CarriedBundles,
    pub reward_cursor: Option<RewardCursor>,
}

#[derive(Clone, Copy, Default)]
pub struct PaidResult {
    /// The sum of its charges that have not been refunded.
    pub amount: Money,
    /// The kind of the entry that has ended a dispute.
    pub ruling: Option<EntryKind>,
    /// Disputes that have ended without a verdict since the start.
    pub undecided: u8,
}

impl PaidResult {
    fn apply(&mut self, kind: EntryKind, amount: Money) {
        match kind {
            EntryKind::Dispute => self.ruling = Some(kind),
            EntryKind::Refund => (self.amount, self.ruling) = (self.amount - amount, Some(kind)),
            _ => {
                self.amount += amount;
                // A false result that is charged again can be refunded again.
                self.ruling.take_if(|ruling| *ruling == EntryKind::Refund && amount > Money::ZERO);
            }
        }
    }
}

/// The holder of a paid result.
#[derive(Clone, Copy)]
pub enum Payer<'a> {
    Account(&'a Account),
    Order(&'a str),
}

impl Payer<'_> {
    fn key(self, claim: &Digest) -> Digest {
        let key = match self {
            Self::Account(account) => format!("{account} {claim}"),
            Self::Order(id) => format!("order {id} {claim}"),
        };
        Digest::of(key.as_bytes())
    }
}

impl Books {
    /// Applies the record at `place` in the file.
    pub fn apply(&mut self, record: LedgerRecord, place: Range<u64>) {
        match record {
            LedgerRecord::PriceList(list) => self.price_lists.push(Arc::new(list)),
            LedgerRecord::Order(order) => drop(self.orders.insert(order.id.clone(), order)),
            LedgerRecord::Entry(entry) => self.apply_entry(entry, &place),
            LedgerRecord::Authorship(author) => {
                self.authors.entry(author.claim).or_default().push(author);
            }
            LedgerRecord::Reward { entry, cursor } => {
                entry.into_iter().for_each(|entry| self.apply_entry(entry, &place));
                self.reward_cursor = Some(cursor);
            }
        }
    }

    fn apply_entry(&mut self, entry: LedgerEntry, place: &Range<u64>) {
        for account in [&entry.from, &entry.to] {
            let book = self.account_mut(account);
            if book.places.len().is_multiple_of(LINK_EVERY) {
                book.links.push(book.last);
            }
            book.places.push(place.clone());
            book.last = book.last.next(account, &entry);
        }
        if let Some(work) = entry.work {
            self.apply_work(&entry, work);
        }
        let LedgerEntry { kind, from, to, amount, reference, run, refuted, carried, .. } = entry;
        if run.is_some() || carried.is_some() {
            self.account_mut(&from).used += amount;
        }
        if let Some(CarriedBundles { bundles, bytes, credit, .. }) = carried {
            self.carried.add(bundles, bytes, credit);
        }
        if let Some(run) = run {
            if let Some(order) = run.order.as_ref().and_then(|id| self.orders.get_mut(id)) {
                order.spent += amount;
            }
            let payers = run.order.as_deref().map(Payer::Order).into_iter();
            let payers = payers.chain([Payer::Account(&from)]);
            for key in payers.filter_map(|payer| Some(payer.key(run.claim.as_ref()?))) {
                self.paid.entry(key).or_default().apply(kind, amount);
            }
        }
        if let (EntryKind::Refund, Some(claim)) = (kind, refuted) {
            self.paid.entry(Payer::Account(&to).key(&claim)).or_default().apply(kind, amount);
            self.refuted.insert(claim);
        }
        if let Some(reference) = reference {
            let account = if kind == EntryKind::Payout { from } else { to };
            self.references.insert((account, kind, reference), amount);
        }
    }

    /// Applies an earning, or its reversal, which is for the last author of its claim.
    fn apply_work(&mut self, entry: &LedgerEntry, MemberWork { slices, gas }: MemberWork) {
        let owner = if entry.refuted.is_some() { &entry.from } else { &entry.to };
        let Earned { work, amount } = &mut self.account_mut(owner).earned;
        let change =
            if entry.refuted.is_some() { u64::saturating_sub } else { u64::saturating_add };
        *work = MemberWork { slices: change(work.slices, slices), gas: change(work.gas, gas) };
        *amount += entry.change_of(owner);
        entry.refuted.and_then(|claim| self.authors.get_mut(&claim)?.pop());
    }

    pub fn account_mut(&mut self, account: &Account) -> &mut AccountBook {
        self.accounts.entry(account.clone()).or_insert_with(|| AccountBook {
            last: ChainLink::first(account),
            held: Money::ZERO,
            used: Money::ZERO,
            earned: Earned::default(),
            places: Vec::new(),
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

    pub fn has_paid(&self, payer: Payer<'_>, claim: &Digest) -> bool {
        self.paid.contains_key(&payer.key(claim))
    }

    pub fn paid(&self, account: &Account, claim: &Digest) -> Option<PaidResult> {
        self.paid.get(&Payer::Account(account).key(claim)).copied()
    }

    pub fn paid_mut(&mut self, account: &Account, claim: &Digest) -> Option<&mut PaidResult> {
        self.paid.get_mut(&Payer::Account(account).key(claim))
    }

    /// Returns whether the operator has recorded an amount.
    pub fn has_transfers(&self) -> bool {
        !self.references.is_empty()
    }

    /// Returns the amount of the deposit, payout or refund with this reference.
    pub fn referenced(&self, account: &Account, kind: EntryKind, reference: &str) -> Option<Money> {
        self.references.get(&(account.clone(), kind, reference.to_owned())).copied()
    }

    pub fn price_list(&self, number: u64) -> Option<Arc<PriceList>> {
        self.price_lists.iter().rfind(|list| list.number == number).cloned()
    }

    /// Returns a link at or before `after` entries of an account, the places of the entries from
    /// there to `after + count`, and whether more follow.
    pub fn places(
        &self,
        account: &Account,
        after: usize,
        count: usize,
    ) -> (ChainLink, Vec<Range<u64>>, bool) {
        let Some(book) = self.accounts.get(account) else {
            return (ChainLink::first(account), Vec::new(), false);
        };
        let link = *book.links.get(after / LINK_EVERY).unwrap_or(&book.last);
        let end = after.saturating_add(count).min(book.places.len());
        (link, book.places[link.entries as usize..end].to_vec(), end < book.places.len())
    }
}
