//! `AccountStatement`: some entries of an account, signed, with all that a buyer needs to check
//! them.

mod check;
mod csv;

use std::collections::BTreeSet;

use compute_base::key::NodeKey;
use compute_base::storage::StorageError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::check::StatementAudit;
pub use self::csv::{csv_between, to_csv};
use super::account::Account;
use super::entry::{ChainLink, LedgerEntry};
use super::market::Market;
use super::price_list::PriceList;
use super::seal::NodeSeal;

const CONTEXT: &str = "compute-host statement v1";

/// Limit on the entries of one statement: about a megabyte.
pub const ENTRIES_MAX: usize = 2_000;

/// Consecutive entries of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountStatement {
    pub account: Account,
    pub unit: String,
    pub opening: ChainLink,
    pub entries: Vec<LedgerEntry>,
    pub closing: ChainLink,
    /// Whether the account has entries after `closing`.
    pub has_more: bool,
    /// The price lists that the entries name.
    pub price_lists: Vec<PriceList>,
}

/// A statement with the signature of its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignedStatement {
    pub statement: AccountStatement,
    pub seal: NodeSeal,
}

impl SignedStatement {
    pub fn of(statement: AccountStatement, key: &NodeKey) -> Self {
        Self { seal: NodeSeal::of(CONTEXT, &statement, key), statement }
    }

    pub fn is_valid(&self) -> bool {
        self.seal.verifies(CONTEXT, &self.statement)
    }
}

impl Market {
    /// Returns the entries of an account that follow its first `after`. Reads the disk.
    pub(crate) fn statement(
        &self,
        account: Account,
        after: usize,
    ) -> Result<AccountStatement, StorageError> {
        let (mut opening, places, has_more) =
            self.ledger.lock().places(&account, after, ENTRIES_MAX);
        // A crash must not take back an entry that the node has signed.
        self.ledger.flush()?;
        let (before, places) =
            places.split_at((after - opening.entries as usize).min(places.len()));
        for place in before {
            opening = opening.next(&account, &self.ledger.read(place)?);
        }
        let entries: Vec<LedgerEntry> =
            places.iter().map(|place| self.ledger.read(place)).collect::<Result<_, _>>()?;
        let closing = entries.iter().fold(opening, |link, entry| link.next(&account, entry));
        let numbers: BTreeSet<u64> = entries.iter().filter_map(LedgerEntry::price_list).collect();
        let (unit, books) = (self.unit(), self.ledger.lock());
        let price_lists = numbers.into_iter().filter_map(|number| books.price_list(number));
        let price_lists = price_lists.map(|list| PriceList::clone(&list)).collect();
        Ok(AccountStatement { account, unit, opening, entries, closing, has_more, price_lists })
    }
}
