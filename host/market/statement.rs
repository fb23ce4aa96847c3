//! `AccountStatement`: some entries of an account, signed, with all that a buyer needs to check
//! them.

mod check;
mod csv;

use std::collections::BTreeSet;

use compute_base::key::NodeKey;
use compute_base::storage::StorageError;
use compute_base::time::system_clock;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::check::StatementAudit;
pub use self::csv::{BYTE_ORDER_MARK, bill_as_csv, csv_between, marked, to_csv};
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
    /// Time at which the node read the entries; present if the request had `dated=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub issued_unix_ms: Option<u64>,
}

impl AccountStatement {
    /// Returns each entry with the link that follows it.
    pub fn linked(&self) -> impl Iterator<Item = (ChainLink, &LedgerEntry)> {
        self.entries.iter().scan(self.opening, |link, entry| {
            *link = link.next(&self.account, entry);
            Some((*link, entry))
        })
    }

    /// Returns how this statement contradicts one that was issued earlier and ended with `earlier`.
    pub fn contradiction(&self, earlier: &ChainLink) -> Option<String> {
        let mut links = [self.opening].into_iter().chain(self.linked().map(|(link, _)| link));
        let ChainLink { entries, balance, .. } = earlier;
        let change = if !self.has_more && self.closing.entries < *entries {
            format!("ends with entry {}", self.closing.entries)
        } else if links.any(|link| link.entries == *entries && link != *earlier) {
            "has other entries".to_owned()
        } else {
            return None;
        };
        Some(format!(
            "the history went backwards: an earlier statement had {entries} entries and a balance \
            of {balance}, and a later one {change}; the seller has changed the ledger, or restored \
            an old one"
        ))
    }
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
        after: u64,
    ) -> Result<AccountStatement, StorageError> {
        let books = self.ledger.lock();
        let [mut opening, last] = books.links(&account, after);
        let issued_unix_ms = Some(system_clock());
        drop(books);
        // A crash must not take back an entry that the node has signed.
        self.ledger.flush()?;
        let start = after.min(last.entries);
        let end = last.entries.min(start + ENTRIES_MAX as u64);
        let read = |earlier| self.ledger.entry(&account, earlier);
        while opening.entries < start {
            opening = opening.next(&account, &read(opening.entries)?);
        }
        let entries: Vec<LedgerEntry> = (start..end).map(read).collect::<Result<_, _>>()?;
        let closing = entries.iter().fold(opening, |link, entry| link.next(&account, entry));
        let numbers: BTreeSet<u64> = entries.iter().filter_map(LedgerEntry::price_list).collect();
        let unit = self.unit();
        let books = self.ledger.lock();
        let price_lists = numbers.into_iter().filter_map(|it| books.price_list(it).cloned());
        Ok(AccountStatement {
            account,
            unit,
            opening,
            entries,
            closing,
            has_more: end < last.entries,
            price_lists: price_lists.collect(),
            issued_unix_ms,
        })
    }
}
