//! Rewards: the ledger follows the courier's archive, which stays the evidence.
//!
//! Each record has the position behind its deliveries, so each delivery is recorded once.

use compute_base::storage::StorageError;

use super::account::Account;
use super::entry::{CarriedBundles, EntryKind, LedgerEntry};
use super::error::PaymentError;
use super::ledger::{LedgerRecord, RewardCursor};
use super::market::Market;
use super::money::Money;
use super::order::Order;

/// A delivery in the courier's archive.
pub struct CreditedBundle {
    pub receipt: String,
    /// Name of its sender, if this node has accepted the bundle. A peer can state any name, so
    /// that of a relayed bundle must not choose an account.
    pub sender: Option<String>,
    pub bytes: u64,
    pub credit: u64,
    /// The position behind it.
    pub end: RewardCursor,
}

impl Order {
    /// Checks that the balance and the cap cover a delivery with this credit. Nothing is held,
    /// because a delivery can take days.
    pub fn check_reward(&self, credit: u64) -> Result<(), PaymentError> {
        let price = self.price_list.reward(credit).unwrap_or_default();
        self.check(&self.market.ledger.lock(), Money::ZERO, price)
    }
}

impl Market {
    /// Returns `None` until the courier's totals are imported.
    pub fn reward_cursor(&self) -> Option<RewardCursor> {
        self.ledger.lock().reward_cursor
    }

    /// Records the part of the courier's totals that the ledger lacks, for free and durably.
    pub fn import_rewards(
        &self,
        totals: &CarriedBundles,
        cursor: RewardCursor,
    ) -> Result<(), StorageError> {
        let mut books = self.ledger.lock();
        let missing = CarriedBundles {
            bundles: totals.bundles.saturating_sub(books.carried.bundles),
            bytes: totals.bytes.saturating_sub(books.carried.bytes),
            credit: totals.credit.saturating_sub(books.carried.credit),
            ..CarriedBundles::default()
        };
        let entry = (missing.bundles > 0).then(|| reward(Account::Outside, Money::ZERO, missing));
        books.append(LedgerRecord::Reward { entry, cursor })?;
        drop(books);
        self.ledger.flush()
    }

    /// Records the deliveries that follow the cursor, durably. A sender with an account pays as far
    /// as its balance allows. Consecutive free deliveries are one entry.
    pub fn reward(&self, bundles: &[CreditedBundle]) -> Result<(), StorageError> {
        let (list, accounts) = (self.price_list(), self.accounts());
        let terms_of = |bundle: &CreditedBundle| {
            let (list, account) = (list.as_ref()?, Account::Buyer(bundle.sender.clone()?));
            let price = list.reward(bundle.credit)?;
            accounts.binary_search(&account).is_ok().then_some((account, price, list.number))
        };
        let are_free = |one: &_, next: &_| terms_of(one).is_none() && terms_of(next).is_none();
        for group in bundles.chunk_by(are_free) {
            let (mut carried, last) = (CarriedBundles::default(), &group[group.len() - 1]);
            group.iter().for_each(|bundle| carried.add(1, bundle.bytes, bundle.credit));
            let mut books = self.ledger.lock();
            let entry = match terms_of(last) {
                Some((account, price, number)) => {
                    let amount = price.min(books.available(&account)).max(Money::ZERO);
                    let (receipt, price_list) = (Some(last.receipt.clone()), Some(number));
                    reward(account, amount, CarriedBundles { receipt, price_list, ..carried })
                }
                None => reward(Account::Outside, Money::ZERO, carried),
            };
            books.append(LedgerRecord::Reward { entry: Some(entry), cursor: last.end })?;
        }
        self.ledger.flush()
    }
}

fn reward(payer: Account, amount: Money, carried: CarriedBundles) -> LedgerEntry {
    let entry = LedgerEntry::new(EntryKind::Reward, payer, Account::House, amount);
    LedgerEntry { carried: Some(carried), ..entry }
}
