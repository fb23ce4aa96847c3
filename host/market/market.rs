//! `Market`: the ledger, the current terms, and the entries that belong to no run of a buyer.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use compute_base::storage::StorageError;
use compute_base::tenant::Tenant;
use parking_lot::RwLock;

use super::account::Account;
use super::entry::{EntryKind, LedgerEntry};
use super::error::TransferError;
use super::ledger::{Authorship, Earned, Ledger, LedgerRecord};
use super::money::Money;
use super::price_list::PriceList;

/// Largest deposit, payout or refund: far below the amounts that a statement can show.
const TRANSFER_MAX: Money = Money::from_units(1_000_000_000_000_000);

const REFERENCE_CHARS_MAX: usize = 140;

pub struct Market {
    pub(crate) ledger: Arc<Ledger>,
    price_list: RwLock<Option<Arc<PriceList>>>,
    accounts: RwLock<HashMap<Tenant, Account>>,
    is_stopping: AtomicBool,
}

/// The part of the config that decides who pays how much.
#[derive(Default)]
pub struct MarketTerms {
    /// `None` if everything is free.
    pub price_list: Option<PriceList>,
    /// The account of each token that pays.
    pub accounts: HashMap<Tenant, Account>,
}

impl Market {
    /// Opens the ledger at `path`. Everything is free until [`Market::offer`].
    pub fn open(path: &Path) -> Result<Arc<Self>, StorageError> {
        Ok(Arc::new(Self {
            ledger: Arc::new(Ledger::open(path)?),
            price_list: RwLock::default(),
            accounts: RwLock::default(),
            is_stopping: AtomicBool::new(false),
        }))
    }

    /// Sets the terms of new orders. A price list that differs from the last gets the next number.
    pub fn offer(&self, terms: MarketTerms) -> anyhow::Result<()> {
        let list = terms.price_list.map(|list| self.publish(list)).transpose()?;
        *self.price_list.write() = list;
        *self.accounts.write() = terms.accounts;
        Ok(())
    }

    fn publish(&self, mut list: PriceList) -> anyhow::Result<Arc<PriceList>> {
        let mut books = self.ledger.lock();
        if let Some(last) = books.price_lists.last() {
            list.number = last.number;
            if **last == list {
                return Ok(last.clone());
            }
            ensure!(
                last.unit == list.unit || !books.has_transfers(),
                "the ledger has deposits in `{}`, so `market.unit` cannot change",
                last.unit
            );
        }
        list.number += 1;
        books.append(LedgerRecord::PriceList(list.clone()))?;
        drop(books);
        self.ledger.flush()?;
        Ok(Arc::new(list))
    }

    /// Returns the current prices; `None` if everything is free.
    pub fn price_list(&self) -> Option<Arc<PriceList>> {
        self.price_list.read().clone()
    }

    /// Returns the label of the unit, which is empty if the node has never charged.
    pub fn unit(&self) -> String {
        self.ledger.lock().price_lists.last().map(|list| list.unit.clone()).unwrap_or_default()
    }

    pub fn account_of(&self, tenant: &Tenant) -> Option<Account> {
        self.accounts.read().get(tenant).cloned()
    }

    /// Returns the accounts of tokens, and those with entries, in order.
    pub(crate) fn accounts(&self) -> Vec<Account> {
        let mut accounts: Vec<Account> = self.accounts.read().values().cloned().collect();
        accounts.extend(self.ledger.lock().accounts.keys().cloned());
        accounts.sort_unstable();
        accounts.dedup();
        accounts
    }

    /// Notes that the node shuts down. Runs that this ends are free.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Records a deposit, a payout or a refund durably. Returns false if it was recorded before.
    pub(crate) fn transfer(
        &self,
        kind: EntryKind,
        account: &Account,
        amount: Money,
        reference: &str,
    ) -> Result<bool, TransferError> {
        // A pasted reference often has a space at its end.
        let (reference, (from, to)) = (reference.trim(), sides(kind, account)?);
        check_transfer(amount, reference)?;
        if !self.accounts().contains(account) {
            return Err(TransferError::NoSuchAccount(account.clone()));
        }
        let mut books = self.ledger.lock();
        let (recorded, available) =
            (books.referenced(account, kind, reference), books.available(account));
        match recorded {
            Some(other) if other != amount => return Err(TransferError::ReferenceConflict(other)),
            Some(_) => {}
            None if kind == EntryKind::Payout && amount > available => {
                return Err(TransferError::Overdrawn { account: account.clone(), available });
            }
            None => books.append(LedgerRecord::Entry(LedgerEntry {
                reference: Some(reference.to_owned()),
                ..LedgerEntry::new(kind, from, to, amount)
            }))?,
        }
        drop(books);
        self.ledger.flush()?;
        Ok(recorded.is_none())
    }

    /// Records what the owners of cluster members have earned, by their names. Durable on return.
    /// `authors` are the parts of these earnings that a dispute can reverse.
    pub fn earn(
        &self,
        earnings: &BTreeMap<String, Earned>,
        authors: Vec<Authorship>,
    ) -> Result<(), StorageError> {
        for (owner, &Earned { work, amount }) in earnings {
            let owner = Account::Owner(owner.clone());
            let entry = LedgerEntry::new(EntryKind::Earning, Account::House, owner, amount);
            let entry = LedgerEntry { work: Some(work), ..entry };
            self.ledger.lock().append(LedgerRecord::Entry(entry))?;
        }
        for author in authors {
            self.ledger.lock().append(LedgerRecord::Authorship(author))?;
        }
        if earnings.is_empty() { Ok(()) } else { self.ledger.flush() }
    }

    /// Returns all that each owner has earned.
    pub fn earnings(&self) -> BTreeMap<String, Earned> {
        let books = self.ledger.lock();
        let owners = books.accounts.iter().filter_map(|(account, book)| match account {
            Account::Owner(name) => Some((name.clone(), book.earned)),
            _ => None,
        });
        owners.collect()
    }
}

/// Returns the accounts from which and to which a transfer moves money.
fn sides(kind: EntryKind, account: &Account) -> Result<(Account, Account), TransferError> {
    let account = account.clone();
    match (kind, &account) {
        (EntryKind::Deposit, Account::Buyer(_)) => Ok((Account::Outside, account)),
        (EntryKind::Refund, Account::Buyer(_)) => Ok((Account::House, account)),
        (EntryKind::Payout, Account::Buyer(_) | Account::Owner(_) | Account::House) => {
            Ok((account, Account::Outside))
        }
        _ => Err(TransferError::Invalid(format!(
            "`{}` cannot be recorded for `{account}`: a buyer can have a deposit, a refund or a \
            payout, and an owner or the house a payout",
            kind.name()
        ))),
    }
}

fn check_transfer(amount: Money, reference: &str) -> Result<(), TransferError> {
    let problem = if amount <= Money::ZERO || amount > TRANSFER_MAX {
        format!("the amount must be above 0, and at most {TRANSFER_MAX}")
    } else if !(1..=REFERENCE_CHARS_MAX).contains(&reference.chars().count()) {
        format!("the reference must have 1 to {REFERENCE_CHARS_MAX} characters")
    } else {
        return Ok(());
    };
    Err(TransferError::Invalid(problem))
}
