//! `AccountUsage`: the sums of an account's entries by day and by kind, and their chart.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use compute_base::time::timestamp;
use compute_interface::chart::{ChartBar, bar_chart};
use compute_interface::figures::{count, counted};
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{empty, table};
use compute_interface::problem::HttpProblem;
use compute_market::{Account, AccountSummary, LedgerEntry, Money};
use maud::{Html, html};
use parking_lot::Mutex;

use super::accounts::AccountReader;
use super::money::money;

const DAY_MS: u64 = 86_400_000;
pub const DAYS: u64 = 30;

/// Entries after which one request stops reading: about a second. The next one continues.
const READ_MAX: u64 = 50_000;

/// The sums of each account so far. The ledger only grows, so each entry is read once.
///
/// No owner: only the operator creates accounts, and each has at most [`DAYS`] days here.
#[derive(Clone, Default)]
pub struct UsageCache(Arc<Mutex<HashMap<Account, AccountUsage>>>);

#[derive(Clone, Default)]
pub struct AccountUsage {
    /// Number of the entries that are in the sums.
    read: u64,
    /// Number of the entries that are not yet.
    unread: u64,
    /// The billed runs of each day since 1970, in UTC.
    days: BTreeMap<u64, EntrySum>,
    /// The changes of the balance, by the name of the entry's kind.
    pub kinds: BTreeMap<&'static str, EntrySum>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntrySum {
    pub entries: u64,
    pub amount: Money,
}

impl EntrySum {
    fn add(&mut self, amount: Money) {
        self.entries += 1;
        self.amount += amount;
    }
}

impl UsageCache {
    /// Returns the sums of an account that `reader` has returned.
    pub async fn usage(
        &self,
        reader: &AccountReader,
        figures: &AccountSummary,
        now_ms: u64,
    ) -> Result<AccountUsage, HttpProblem> {
        let account = &figures.account;
        let mut usage = self.0.lock().get(account).cloned().unwrap_or_default();
        let end = figures.entries.min(usage.read + READ_MAX);
        while usage.read < end {
            let entries = reader.statement(account, usage.read).await?.entries;
            if entries.is_empty() {
                break;
            }
            entries.iter().for_each(|entry| usage.add(account, entry));
        }
        usage.unread = figures.entries.saturating_sub(usage.read);
        usage.days.retain(|day, _| day + DAYS > now_ms / DAY_MS);
        self.0.lock().insert(account.clone(), usage.clone());
        Ok(usage)
    }
}

impl AccountUsage {
    fn add(&mut self, account: &Account, entry: &LedgerEntry) {
        self.read += 1;
        self.kinds.entry(entry.kind.name()).or_default().add(entry.change_of(account));
        // A refund may name a run too, but no buyer pays it.
        if entry.run.is_some() && matches!(entry.from, Account::Buyer(_)) {
            self.days.entry(entry.time_unix_ms / DAY_MS).or_default().add(entry.amount);
        }
    }

    /// Returns the charges of the last [`DAYS`] days.
    pub fn recent(&self) -> Money {
        self.days.values().map(|day| day.amount).sum()
    }

    /// Renders a warning if the sums are incomplete.
    pub fn warning(&self) -> Html {
        html! {
            @if self.unread > 0 {
                p .bad {
                    "The sums lack the newest " (count(self.unread)) " of "
                    (count(self.read + self.unread)) " entries. Reload the page to add more."
                }
            }
        }
    }

    /// Renders the charges of each day.
    pub fn chart(&self, unit: &str, now_ms: u64) -> Html {
        if self.days.is_empty() {
            let hint = html! { "The charges of the last " (DAYS) " days appear here." };
            return empty("No usage yet", &hint);
        }
        let (date, today) = (|day| timestamp(day * DAY_MS)[..10].to_owned(), now_ms / DAY_MS);
        let bar = |day| {
            let nanos = self.days.get(&day).map_or(0, |sum| sum.amount.nanos());
            ChartBar { label: date(day)[5..].to_owned(), value: nanos as f64 / 1e9, failed: 0.0 }
        };
        let bars: Vec<ChartBar> = (today.saturating_sub(DAYS - 1)..=today).map(bar).collect();
        let rows = self.days.iter().rev().map(|(day, sum)| {
            [html! { (date(*day)) }, html! { (count(sum.entries)) }, money(sum.amount)]
        });
        let columns = [Text("Day"), Number("Runs"), Number(unit)];
        let runs = counted(self.days.values().map(|day| day.entries).sum(), "run");
        let caption = format!(
            "Charges per day, in {unit}: {} for {runs} in {DAYS} days",
            self.recent().in_cents()
        );
        bar_chart(&caption, &bars, &table("Days with charges, in UTC", columns, rows))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_charges_are_usage_and_every_kind_has_a_sum() {
        let shop = Account::Buyer("shop".to_owned());
        let mut usage = AccountUsage::default();
        let run = json!({
            "token": "", "slice_id": "", "price_list": 1, "lane": "", "gas": 0, "bytes": 0,
        });
        for (time_unix_ms, kind, from, to, amount) in [
            (DAY_MS - 1, "charge", &shop, &Account::House, "1"),
            (DAY_MS, "charge", &shop, &Account::House, "2"),
            (DAY_MS, "stopped", &shop, &Account::House, "4"),
            (DAY_MS, "refund", &Account::House, &shop, "8"),
        ] {
            let entry = json!({
                "time_unix_ms": time_unix_ms, "kind": kind, "from": from, "to": to,
                "amount": amount, "run": run,
            });
            usage.add(&shop, &serde_json::from_value(entry).unwrap());
        }
        let sum = |entries, amount: &str| EntrySum { entries, amount: amount.parse().unwrap() };
        assert_eq!(usage.days, [(0, sum(1, "1")), (1, sum(2, "6"))].into());
        assert_eq!((usage.kinds["charge"], usage.kinds["refund"]), (sum(2, "-3"), sum(1, "8")));
    }
}
