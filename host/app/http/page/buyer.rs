//! Pages for a buyer: an account with its statement, and the prices of this node.

use compute_base::program;
use compute_base::text::printable;
use compute_base::time::timestamp;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::count;
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{empty, heading, table};
use compute_interface::problem::HttpProblem;
use compute_interface::query;
use compute_market::{Account, AccountSummary, LedgerEntry, Money, Month, PriceList};
use maud::{Html, html};
use serde::Deserialize;
use utoipa::IntoParams;

use super::accounts::AccountReader;
use super::bill::{monthly_bill, purpose};
use super::money::{exact_control, money, tile};
use super::navigation::UiPage;
use super::runs;
use crate::http::AppState;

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
    /// Shows only the bill of this month.
    #[param(inline)]
    month: Option<Month>,
}

/// Renders the page of an account.
pub async fn account(state: &AppState, caller: &Caller, query: &str) -> Result<Html, HttpProblem> {
    let AccountQuery { account, until, month } =
        query::parse(query, &AccountQuery::into_params(|| None))?;
    let (reader, now_ms) = (AccountReader::new(state, caller), state.slices.now_ms());
    let figures = reader.account(account).await?;
    let is_buyer = matches!(figures.account, Account::Buyer(_));
    let title = format!("Account {}", name(&figures.account));
    if month.is_some() {
        let bill = reader.bill(&figures.account, month).await?;
        return Ok(html! { (heading(&title, "")) (exact_control()) (monthly_bill(&bill)) });
    }
    let bill = if is_buyer { Some(reader.bill(&figures.account, None).await?) } else { None };
    let shop = state.market.market.shop();
    let usage = state.usage.usage(&reader, &figures, now_ms).await?;
    let statement = statement(&reader, &figures, until, caller).await?;
    let AccountSummary { unit, balance, held, used, .. } = &figures;
    Ok(html! {
        (heading(&title, UiPage::Account.purpose()))
        (exact_control())
        dl .tiles {
            (tile("Balance", *balance, unit))
            @if is_buyer {
                (tile("Held by active runs", *held, unit))
                (tile("Used in total", *used, unit))
            }
        }
        @if let Some(bill) = &bill {
            @if *balance <= Money::ZERO {
                p .bad { "Runs need funds. Pay the node's owner, who then records a deposit." }
            }
            @if let Some(shop) = shop { p .text { "To add funds: " (shop.payment) } }
            (monthly_bill(bill))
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
) -> Result<Html, HttpProblem> {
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
        let time = timestamp(entry.time_unix_ms);
        [
            html! { time datetime=(time) { (time.replace('T', " ").get(..16).unwrap_or(&time)) } },
            subject(entry, caller),
            html! { @if let Some(run) = &entry.run { (printable(&run.token)) } },
            html! { span .good[change > Money::ZERO] { (money(change)) } },
            money(balance),
        ]
    });
    let mut rows: Vec<_> = rows.collect();
    rows.reverse();
    let columns =
        [Text("Time, UTC"), Text("For"), Text("Token"), Number("Amount"), Number("Balance")];
    let [first, last, all] = [after + 1, until, *entries].map(count);
    Ok(html! {
        p .actions.scripted data-account=(account) {
            button type="button" data-statement="csv" { "Download CSV" }
            button type="button" data-statement="statement" { "Download the signed statement" }
        }
        (table(&format!("Entries {first} to {last} of {all}, in {unit}"), columns, rows))
        @if after > 0 { p { a href={ "account?account=" (account) "&until=" (after) } { "Older" } } }
        p .note {
            code { (program::name()) " account check --on NAME" }
            " compares the statement with what your commands have ordered and got."
        }
    })
}

/// Renders what an entry is for. Only its own token can open a run.
fn subject(entry: &LedgerEntry, caller: &Caller) -> Html {
    let text = purpose(entry.kind, entry.run.as_ref().map_or("", |run| &run.lane));
    let own = entry.run.as_ref().filter(|run| caller.tenant.token() == Some(&run.token));
    html! {
        @match own.filter(|run| run.claim.is_some()) {
            Some(run) => a href=(runs::address("runs/", &run.slice_id)) { (text) },
            None => (text),
        }
        @if let Some(reference) = &entry.reference { " " span .note { (printable(reference)) } }
    }
}

/// Renders the prices of this node, if it charges.
pub fn price_list(state: &AppState, caller: &Caller) -> Html {
    let list = state.market.market.price_list().filter(|_| caller.may(Permission::Run));
    html! { @if let Some(list) = list { h2 { "This node" } (price_table(&list)) } }
}

pub fn price_table(list: &PriceList) -> Html {
    let rows = list.rates().map(|(name, rates)| {
        let prices = [rates.run, rates.gas, rates.bytes];
        let [run, gas, bytes] = prices.map(|price| html! { (price.money()) });
        [html! { (printable(name)) }, run, gas, bytes]
    });
    let columns = [Text("Lane"), Number("Per run"), Number("Per 10⁹ gas"), Number("Per GiB")];
    html! {
        (table(&format!("Price list {}, in {}", list.number, list.unit), columns, rows))
        @if let Some(terms) = list.timeout_terms() { p { (terms) } }
    }
}
