//! Pages for a buyer: an account with its statement, and the prices of this node.

use compute_market::{Account, AccountSummary, LedgerEntry, Money};
use maud::{Markup, html};
use serde::Deserialize;
use utoipa::IntoParams;

use super::accounts::AccountReader;
use super::navigation::UiPage;
use crate::base::program;
use crate::base::text::printable;
use crate::http::AppState;
use crate::interface::access::Permission;
use crate::interface::auth::Caller;
use crate::interface::figures::{ago, count, short};
use crate::interface::page::TableColumn::{Number, Text};
use crate::interface::page::{empty, heading, table};
use crate::interface::problem::HttpProblem;
use crate::interface::query;
use crate::slices::page::runs;

/// Number of entries on a page.
const AT_ONCE: u64 = 50;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AccountQuery {
    /// Another account than the token's own.
    #[param(inline)]
    account: Option<Account>,
    /// Number of the newest entry to show.
    until: Option<u64>,
}

/// Renders an amount as one of the large figures at the top of a page.
pub fn tile(name: &str, amount: Money, unit: &str) -> Markup {
    html! { div { dt { (name) } dd { (amount) " " span .note { (unit) } } } }
}

/// Renders the page of an account.
pub async fn account(
    state: &AppState,
    caller: &Caller,
    query: &str,
) -> Result<Markup, HttpProblem> {
    let AccountQuery { account, until } = query::parse(query, &AccountQuery::into_params(|| None))?;
    let (reader, now_ms) = (AccountReader::new(state, caller), state.slices.now_ms());
    let figures = reader.account(account).await?;
    let usage = state.usage.usage(&reader, &figures, now_ms).await?;
    let statement = statement(&reader, &figures, until, caller, now_ms).await?;
    let AccountSummary { account, unit, balance, held, used, .. } = &figures;
    let is_buyer = matches!(account, Account::Buyer(_));
    Ok(html! {
        (heading(&format!("Account {}", name(account)), UiPage::Account.purpose()))
        dl .tiles {
            (tile("Balance", *balance, unit))
            @if is_buyer {
                (tile("Held by active runs", *held, unit))
                (tile("Used in total", *used, unit))
            }
        }
        @if is_buyer {
            @if *balance <= Money::ZERO {
                p .bad { "Runs need funds. Pay the node's owner, who then records a deposit." }
            }
            h2 { "Usage" }
            (usage.warning())
            (usage.chart(unit, now_ms))
        }
        h2 { "Statement" }
        (statement)
    })
}

/// Returns the name of an account as the commands take it.
pub fn name(account: &Account) -> String {
    match account {
        Account::Buyer(name) => name.clone(),
        other => other.to_string(),
    }
}

/// Renders the entries up to number `until`, the newest first.
async fn statement(
    reader: &AccountReader,
    figures: &AccountSummary,
    until: Option<u64>,
    caller: &Caller,
    now_ms: u64,
) -> Result<Markup, HttpProblem> {
    let AccountSummary { account, unit, entries, .. } = figures;
    if *entries == 0 {
        return Ok(empty("No entries yet", &html! { "Deposits and charges appear here." }));
    }
    let until = until.unwrap_or(*entries).clamp(1, *entries);
    let after = until.saturating_sub(AT_ONCE);
    let lines = reader.statement(account, after).await?;
    let mut balance = lines.opening.balance;
    let rows = lines.entries.iter().take((until - after) as usize).map(|entry| {
        let change = entry.change_of(account);
        balance += change;
        [
            html! { (entry.kind.name()) },
            subject(entry, caller),
            ago(entry.time_unix_ms, now_ms),
            html! { @if change > Money::ZERO { span .good { "+" (change) } } @else { (change) } },
            html! { (balance) },
        ]
    });
    let mut rows: Vec<_> = rows.collect();
    rows.reverse();
    let columns = [Text("Entry"), Text("For"), Text("Time"), Number("Amount"), Number("Balance")];
    let [first, last, all] = [after + 1, until, *entries].map(count);
    Ok(html! {
        p .actions.scripted data-account=(account) {
            button type="button" data-statement="csv" { "Download CSV" }
            button type="button" data-statement="statement" { "Download the signed statement" }
        }
        (table(&format!("Entries {first} to {last} of {all}, in {unit}"), columns, rows))
        @if after > 0 { p { a href={ "account?account=" (account) "&until=" (after) } { "Older" } } }
        p .note {
            code { (program::name()) " account statement check FILE --proofs DIR" }
            " recomputes each charge of a signed statement from your proofs."
        }
    })
}

/// Renders the reference and the run of an entry. Only its own token can open a run.
fn subject(entry: &LedgerEntry, caller: &Caller) -> Markup {
    html! {
        @if let Some(run) = &entry.run {
            @if caller.tenant.token() == Some(&run.token) {
                (runs::link(&run.slice_id))
            } @else {
                (short(&run.slice_id))
            }
            span .note { " " (printable(&run.lane)) " " }
        }
        @if let Some(reference) = &entry.reference { (printable(reference)) }
    }
}

/// Renders the prices of this node, if it charges.
pub fn price_list(state: &AppState, caller: &Caller) -> Markup {
    let list = state.market.market.price_list().filter(|_| caller.may(Permission::Run));
    let Some(list) = list else { return html! {} };
    let lanes = list.lanes.iter().map(|lane| (lane.name.as_str(), lane.rates));
    let rows = [("default", list.default)].into_iter().chain(lanes).map(|(name, rates)| {
        let prices = [rates.run, rates.gas, rates.bytes];
        let [run, gas, bytes] = prices.map(|price| html! { (price.money()) });
        [html! { (printable(name)) }, run, gas, bytes]
    });
    let columns = [Text("Lane"), Number("Per run"), Number("Per 10⁹ gas"), Number("Per GiB")];
    html! {
        h2 { "This node" }
        (table(&format!("Price list {}, in {}", list.number, list.unit), columns, rows))
    }
}
