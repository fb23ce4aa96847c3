//! `BookedCharges`: the charges of a running command, from the seller's signed statements.

use anyhow::ensure;
use compute_interface::client::NodeClient;

use super::log::PurchaseLog;
use crate::account::Account;
use crate::entry::{LedgerEntry, key_of_order};
use crate::fetch::StatementPages;
use crate::money::Money;
use crate::operations::AccountSummary;

pub struct BookedCharges {
    account: Account,
    /// The beginning of the command's keys.
    key_prefix: String,
    /// The number of the account's entries that precede the command, or are counted.
    entries: u64,
    own: ChargeSum,
    /// Charges that name no order, as all do before version 0.3. They may be of other commands.
    unnamed: ChargeSum,
}

#[derive(Default)]
struct ChargeSum {
    count: u64,
    amount: Money,
}

impl BookedCharges {
    /// Begins after the entries that the account had before the command of `log`.
    pub fn new(log: &PurchaseLog, before: &AccountSummary) -> Self {
        Self {
            account: before.account.clone(),
            key_prefix: log.id.clone(),
            entries: before.entries,
            own: ChargeSum::default(),
            unnamed: ChargeSum::default(),
        }
    }

    /// Reads the new entries, and returns the most that the command was charged. Fails unless there
    /// is an entry for each of its `results`, because an outdated statement is signed too.
    pub async fn fetch(&mut self, api: &NodeClient, results: u64) -> anyhow::Result<Money> {
        let mut pages = StatementPages::after(None, self.entries.try_into()?);
        while let Some(signed) = pages.next(api).await? {
            let statement = signed.statement;
            ensure!(
                statement.account == self.account && statement.opening.entries == self.entries,
                "the statement does not continue entry {} of `{}`",
                self.entries,
                self.account
            );
            statement.entries.iter().for_each(|entry| self.add(entry));
        }
        if self.own.count >= results.max(1) {
            return Ok(self.own.amount);
        }
        let count = self.own.count + self.unnamed.count;
        ensure!(count >= results, "the statement has {count} charges for {results} results");
        Ok(self.own.amount + self.unnamed.amount)
    }

    fn add(&mut self, entry: &LedgerEntry) {
        self.entries += 1;
        let Some(run) = &entry.run else { return };
        let sum = match run.order.as_deref().map(key_of_order) {
            Some(Some(key)) if key.starts_with(&self.key_prefix) => &mut self.own,
            Some(_) => return,
            None => &mut self.unnamed,
        };
        sum.count += 1;
        sum.amount += entry.amount.max(Money::ZERO);
    }
}
