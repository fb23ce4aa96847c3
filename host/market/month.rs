//! `MonthlyBill`: a customer's month by kind of work and token, in cents.

use std::collections::BTreeMap;
use std::str::FromStr;

use compute_base::text::name_type;
use compute_base::time::{parse_timestamp, timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::account::Account;
use super::entry::{EntryKind, LedgerEntry};
use super::money::Money;

/// A month in UTC, such as `2027-01`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = String, pattern = "^2[0-9]{3}-(0[1-9]|1[0-2])$")]
pub struct Month(String);

name_type!(Month);

impl Month {
    pub fn at(unix_ms: u64) -> Self {
        Self(timestamp(unix_ms).chars().take("2027-01".len()).collect())
    }
}

impl FromStr for Month {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let start = parse_timestamp(&format!("{text}-01T00:00:00Z"));
        start.map(Self::at).ok_or("a month such as 2027-01 is expected")
    }
}

/// The entries of one month that have the same kind, lane and token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BillLine {
    pub kind: EntryKind,
    /// The lane; empty for entries without a run.
    pub work: String,
    pub token: String,
    pub entries: u64,
    /// The change of the balance, in cents.
    pub amount: Money,
    pub exact: Money,
}

/// One month of a customer. Its opening balance and its lines add up to its closing balance.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MonthlyBill {
    pub account: Account,
    pub unit: String,
    pub month: Month,
    pub opening: Money,
    pub lines: Vec<BillLine>,
    pub closing: Money,
    /// All months in which the account has entries.
    pub months: Vec<Month>,
}

/// The lines of all months of an account, in order.
#[derive(Default, Serialize, Deserialize)]
pub struct MonthlySums(BTreeMap<Month, Vec<BillLine>>);

impl MonthlySums {
    pub fn add(&mut self, account: &Account, entry: &LedgerEntry) {
        let (work, token) = entry.run.as_ref().map_or(("", ""), |run| (&run.lane, &run.token));
        let lines = self.0.entry(Month::at(entry.time_unix_ms)).or_default();
        let kind = entry.kind;
        let found = lines.binary_search_by(|line| {
            (line.kind, &*line.work, &*line.token).cmp(&(kind, work, token))
        });
        let at = found.unwrap_or_else(|at| {
            let line = BillLine {
                kind,
                work: work.to_owned(),
                token: token.to_owned(),
                entries: 0,
                amount: Money::ZERO,
                exact: Money::ZERO,
            };
            lines.insert(at, line);
            at
        });
        lines[at].entries += 1;
        lines[at].exact += entry.change_of(account);
    }

    /// Rounds the running balance and not each line, so no cent is lost between lines or months.
    pub fn bill(&self, account: Account, unit: String, month: Month) -> MonthlyBill {
        let earlier = self.0.range(..&month).flat_map(|(_, lines)| lines);
        let mut balance: Money = earlier.map(|line| line.exact).sum();
        let opening = balance.in_cents();
        let mut lines = self.0.get(&month).cloned().unwrap_or_default();
        for line in &mut lines {
            line.amount = (balance + line.exact).in_cents() - balance.in_cents();
            balance += line.exact;
        }
        let months = self.0.keys().cloned().collect();
        MonthlyBill { account, unit, month, opening, lines, closing: balance.in_cents(), months }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cents_of_all_months_add_up_to_the_balance() {
        let shop: Account = "shop".parse().unwrap();
        let mut sums = MonthlySums::default();
        for (time, kind, amount) in [
            ("2027-01-31T23:59:59Z", EntryKind::Charge, "0.004"),
            ("2027-01-31T23:59:59Z", EntryKind::Stopped, "0.004"),
            ("2027-02-01T00:00:00Z", EntryKind::Charge, "0.004"),
            ("2027-02-02T00:00:00Z", EntryKind::Charge, "1.004"),
        ] {
            let entry =
                LedgerEntry::new(kind, shop.clone(), Account::House, amount.parse().unwrap());
            sums.add(&shop, &LedgerEntry { time_unix_ms: parse_timestamp(time).unwrap(), ..entry });
        }
        let figures = |month: &str| {
            let bill = sums.bill(shop.clone(), String::new(), month.parse().unwrap());
            let lines = bill.lines.iter().map(|line| line.amount);
            let all = [bill.opening].into_iter().chain(lines).chain([bill.closing]);
            all.map(|amount| amount.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(figures("2027-01"), ["0.00", "0.00", "-0.01", "-0.01"]);
        assert_eq!(figures("2027-02"), ["-0.01", "-1.01", "-1.02"]);
        assert_eq!(figures("2027-03"), ["-1.02", "-1.02"]);
        assert!("2027-13".parse::<Month>().is_err() && "May".parse::<Month>().is_err());
    }
}
