//! `Books`: the state that follows from the records of the ledger.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use compute_base::digest::Digest;
use serde::{Deserialize, Serialize};

use crate::account::Account;
use crate::entry::{ChainLink, EntryKind, LedgerEntry, MemberWork};
use crate::money::Money;
use crate::price_list::PriceList;

/// Entries between two remembered links of a chain. A statement rereads at most so many.
const LINK_EVERY: usize = 1_024;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LedgerRecord {
    PriceList(PriceList),
    Order(AcceptedOrder),
    Entry(LedgerEntry),
}

/// The terms on which a task or a video was accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedOrder {
    pub id: String,
    pub account: Account,
    pub cost_max: Option<Money>,
    pub price_list: u64,
    #[serde(skip)]
    pub spent: Money,
    /// The amount at which its last attempt ran out of funds. Another begins only with so much.
    #[serde(skip)]
    pub needed: Money,
}

/// All that an owner has earned, including what was paid out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Earned {
    pub work: MemberWork,
    pub amount: Money,
}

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
    /// Keys of the results that accounts and orders have paid for.
    paid: HashSet<Digest>,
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
        let LedgerEntry { kind, from, to, amount, reference, run, work, .. } = entry;
        if let Some(work) = work {
            let earned = &mut self.account_mut(&to).earned;
            earned.work.slices = earned.work.slices.saturating_add(work.slices);
            earned.work.gas = earned.work.gas.saturating_add(work.gas);
            earned.amount += amount;
        }
        if let Some(run) = run {
            self.account_mut(&from).used += amount;
            if let Some(order) = run.order.as_ref().and_then(|id| self.orders.get_mut(id)) {
                order.spent += amount;
            }
            let payers = run.order.as_deref().map(Payer::Order).into_iter();
            let payers = payers.chain([Payer::Account(&from)]);
            self.paid.extend(payers.filter_map(|payer| Some(payer.key(run.claim.as_ref()?))));
        }
        if let Some(reference) = reference {
            let account = if kind == EntryKind::Payout { from } else { to };
            self.references.insert((account, kind, reference), amount);
        }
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
        self.paid.contains(&payer.key(claim))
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
