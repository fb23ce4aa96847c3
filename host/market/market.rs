//! `Market`: the ledger, the current terms, and the earnings of cluster members.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use compute_base::storage::{StorageError, StoreHealth};
use compute_base::tenant::Tenant;
use parking_lot::{Mutex, RwLock};

use super::account::Account;
use super::entry::{EntryKind, LedgerEntry};
use super::keys::ActiveKeys;
use super::ledger::{Authorship, CHECKPOINT_EVERY, Earned, Ledger, LedgerRecord, UnsoldResults};
use super::money::Money;
use super::price_list::PriceList;
use super::settings::Storefront;

pub struct Market {
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) keys: ActiveKeys,
    prices: Mutex<Option<CurrentPrices>>,
    accounts: RwLock<HashMap<Tenant, Account>>,
    shop: RwLock<Option<Storefront>>,
    is_stopping: AtomicBool,
}

/// Returns the price list at its first call, and then whenever its names may stand for other work.
pub type PriceSource = Box<dyn FnMut() -> Option<PriceList> + Send>;

/// The part of the config that decides who pays how much.
pub struct MarketTerms {
    /// Returns no list at all if everything is free.
    pub prices: PriceSource,
    /// The account of each token that pays.
    pub accounts: HashMap<Tenant, Account>,
    pub shop: Option<Storefront>,
}

struct CurrentPrices {
    list: Arc<PriceList>,
    source: PriceSource,
}

impl Market {
    /// Opens the ledger at `path`. Everything is free until [`Market::offer`].
    pub fn open(path: &Path) -> Result<Arc<Self>, StorageError> {
        Ledger::open(path, CHECKPOINT_EVERY).map(Self::of)
    }

    pub(crate) fn of(ledger: Ledger) -> Arc<Self> {
        Arc::new(Self {
            ledger: Arc::new(ledger),
            keys: ActiveKeys::default(),
            prices: Mutex::default(),
            accounts: RwLock::default(),
            shop: RwLock::default(),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Fails if the ledger at `path` is damaged.
    pub fn inspect(path: &Path) -> Result<(), StorageError> {
        Ledger::inspect(path)
    }

    pub fn health(&self) -> StoreHealth {
        self.ledger.health()
    }

    /// Reopens a ledger that has failed, and returns whether it had.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        self.ledger.reopen()
    }

    /// Sets the terms of new orders. A price list that differs from the last gets the next number.
    pub fn offer(&self, terms: MarketTerms) -> anyhow::Result<()> {
        let MarketTerms { prices: mut source, accounts, shop } = terms;
        let mut prices = self.prices.lock();
        let list = source().map(|list| self.publish(list)).transpose()?;
        *prices = list.map(|list| CurrentPrices { list, source });
        *self.accounts.write() = accounts;
        *self.shop.write() = shop;
        Ok(())
    }

    fn publish(&self, mut list: PriceList) -> anyhow::Result<Arc<PriceList>> {
        let mut books = self.ledger.lock();
        if let Some(last) = books.price_lists.last() {
            list.number = last.number;
            if *last == list {
                return Ok(Arc::new(list));
            }
            ensure!(
                last.unit == list.unit || !books.has_transfers,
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
        let mut prices = self.prices.lock();
        let CurrentPrices { list, source } = prices.as_mut()?;
        match source().map(|renewed| self.publish(renewed)) {
            Some(Ok(renewed)) => *list = renewed,
            Some(Err(error)) => tracing::error!("cannot renew the price list: {error}"),
            None => {}
        }
        Some(list.clone())
    }

    /// Returns the texts of the public page, if there is one.
    pub fn shop(&self) -> Option<Storefront> {
        self.shop.read().clone()
    }

    /// Returns the label of the unit, which is empty if the node has never charged.
    pub fn unit(&self) -> String {
        self.ledger.lock().price_lists.last().map(|list| list.unit.clone()).unwrap_or_default()
    }

    pub fn account_of(&self, tenant: &Tenant) -> Option<Account> {
        self.accounts.read().get(tenant).cloned()
    }

    /// Returns the balance of an account; `None` unless it has entries.
    pub fn balance_of(&self, account: &Account) -> Option<Money> {
        let last = self.ledger.lock().accounts.get(account)?.last;
        (last.entries > 0).then_some(last.balance)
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

    /// Records results before their earnings, with which they become durable.
    pub fn add_unsold(&self, results: UnsoldResults) -> Result<(), StorageError> {
        self.ledger.lock().append(LedgerRecord::Unsold(results))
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
