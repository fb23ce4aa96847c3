//! A customer's month, as part of the page of its account.

use compute_base::text::printable;
use compute_interface::figures::count;
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::table;
use compute_market::{EntryKind, Money, MonthlyBill};
use maud::{Html, html};

use super::money::rounded;

/// Returns what an entry is for, in the words of a customer.
pub fn purpose(kind: EntryKind, lane: &str) -> String {
    let work = printable(if lane == "default" { "runs" } else { lane });
    match kind {
        EntryKind::Charge => work,
        EntryKind::Rerun => format!("{work}, run again"),
        EntryKind::Repeat => format!("{work}, sent again"),
        EntryKind::Stopped => format!("{work}, stopped"),
        EntryKind::Dispute => format!("{work}, lost dispute"),
        kind => kind.name().to_owned(),
    }
}

pub fn monthly_bill(bill: &MonthlyBill) -> Html {
    let MonthlyBill { account, unit, month, opening, lines, closing, months } = bill;
    let balance = |name, amount: &Money| {
        [html! { strong { (name) } }, html! {}, html! {}, html! { strong { (amount) } }]
    };
    let lines = lines.iter().map(|line| {
        [
            html! { (purpose(line.kind, &line.work)) },
            html! { (printable(&line.token)) },
            html! { (count(line.entries)) },
            rounded(&line.amount.to_string(), line.exact),
        ]
    });
    let rows = [balance("Opening balance", opening)].into_iter().chain(lines);
    let rows = rows.chain([balance("Closing balance", closing)]);
    let columns = [Text("For"), Text("Token"), Number("Count"), Number(unit)];
    html! {
        h2 { "Month " (month) }
        p .actions data-account=(account) {
            button .scripted type="button" data-bill=(month) { "Download this month as CSV" }
            @for other in months.iter().rev().filter(|other| *other != month) {
                a href={ "account?account=" (account) "&month=" (other) } { (other) }
            }
        }
        (table("By kind of work and token, in UTC", columns, rows))
    }
}
