//! Pages for a seller: the customers with their usage, and the earnings.

use axum::Json;
use axum::extract::State;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::count;
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{empty, field, heading, table};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::remote::{Invitation, Invitee, RemoteRecord};
use compute_market::{Account, AccountSummary, Money};
use maud::{Html, html};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use super::accounts::AccountReader;
use super::buyer::name;
use super::money::{exact_control, money, tile};
use super::navigation::UiPage;
use super::tokens::registry;
use super::usage::{AccountUsage, DAYS};
use crate::http::AppState;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NewCustomer {
    name: String,
    /// The node's address, as the browser knows it.
    url: String,
}

/// `POST /page/invitation`: adds a customer, and returns its invitation.
pub async fn invite(
    State(state): State<AppState>,
    caller: Caller,
    Parameters(NewCustomer { name, url }): Parameters<NewCustomer>,
) -> Result<Json<Value>, HttpProblem> {
    caller.require(Permission::Admin)?;
    let stores = state.token_data();
    let tokens = registry(&state)?;
    let key = state.market.signer.public();
    let invited = state.pools.on_disk(&caller.tenant, move || {
        let url = RemoteRecord::new(&url, key)?.url;
        let name = name.trim();
        stores.data_of(&name.parse()?)?.check_new_customer(name)?;
        let link = Invitation { url, key, token: tokens.invite(name)? }.link(Invitee::Customer);
        anyhow::Ok(json!({ "link": link }))
    });
    invited.await?.map(Json).map_err(|error| HttpProblem::malformed(format!("{error:#}")))
}

/// Returns all accounts, and the sums of the house.
async fn read(
    state: &AppState,
    caller: &Caller,
) -> Result<(Vec<AccountSummary>, AccountUsage), HttpProblem> {
    let reader = AccountReader::new(state, caller);
    let accounts = reader.accounts().await?;
    let usage = match accounts.iter().find(|figures| figures.account == Account::House) {
        Some(house) => state.usage.usage(&reader, house, state.slices.now_ms()).await?,
        None => AccountUsage::default(),
    };
    Ok((accounts, usage))
}

const fn is_buyer(figures: &&AccountSummary) -> bool {
    matches!(figures.account, Account::Buyer(_))
}

fn link(account: &Account) -> Html {
    html! { a href={ "account?account=" (account) } { (name(account)) } }
}

pub async fn customers(state: &AppState, caller: &Caller) -> Result<Html, HttpProblem> {
    let (accounts, usage) = read(state, caller).await?;
    let (buyers, unit) = (accounts.iter().filter(is_buyer), state.market.market.unit());
    let rows = buyers.clone().map(|AccountSummary { account, balance, held, used, .. }| {
        let balance = html! { span .bad[*balance <= Money::ZERO] { (money(*balance)) } };
        [link(account), balance, money(*held), money(*used)]
    });
    let columns = [Text("Customer"), Number("Balance"), Number("Held"), Number("Used in total")];
    let first_steps = html! {
        @if state.market.market.price_list().is_none() {
            "Set prices under " code { "[market]" } " in the config. "
        }
        "Invite one below."
    };
    Ok(html! {
        (heading(UiPage::Customers.title(), UiPage::Customers.purpose()))
        @if buyers.clone().next().is_none() {
            (empty("No customers yet", &first_steps))
        } @else {
            (exact_control())
            (table(&format!("Amounts in {unit}"), columns, rows))
            h2 { "Usage" }
            (usage.warning())
            (usage.chart(&unit, state.slices.now_ms()))
            (transfer_form(buyers, &["deposit", "refund", "payout"], &unit))
        }
        form #invite .scripted {
            h2 { "New customer" }
            div .fields.panel {
                (field("Name", &html! {
                    input name="name" required maxlength="64" autocomplete="off" autocapitalize="none";
                }))
                button type="submit" { "Create the invitation" }
            }
        }
    })
}

pub async fn earnings(state: &AppState, caller: &Caller) -> Result<Html, HttpProblem> {
    let (accounts, usage) = read(state, caller).await?;
    let unit = state.market.market.unit();
    let house = accounts.iter().filter(|figures| figures.account == Account::House);
    let owed = accounts.iter().filter(|figures| {
        !is_buyer(figures) && !matches!(figures.account, Account::House | Account::Outside)
    });
    let balance = |figures: &AccountSummary| figures.balance;
    let kinds = usage
        .kinds
        .iter()
        .map(|(kind, sum)| [html! { (kind) }, html! { (count(sum.entries)) }, money(sum.amount)]);
    let rows = owed.clone().map(|figures| [link(&figures.account), money(figures.balance)]);
    Ok(html! {
        (heading(UiPage::Earnings.title(), UiPage::Earnings.purpose()))
        @if usage.kinds.is_empty() {
            (empty("No earnings yet", &html! {
                "They appear when a " a href="customers" { "customer" } " pays for a run."
            }))
        } @else {
            (usage.warning())
            (exact_control())
            dl .tiles {
                (tile("Earned, less payouts", house.clone().map(balance).sum(), &unit))
                (tile(&format!("Charged in {DAYS} days"), usage.recent(), &unit))
                (tile("Customers' funds", accounts.iter().filter(is_buyer).map(balance).sum(), &unit))
            }
            h2 { "Income and expenses" }
            (table("Since the first entry", [Text("Entry"), Number("Count"), Number(&unit)], kinds))
            p { a href="account?account=house" { "All entries, also as CSV" } }
            @if owed.clone().next().is_some() {
                h2 { "Owed to others" }
                (table("Not yet paid out", [Text("Account"), Number(&unit)], rows))
            }
            (transfer_form(house.chain(owed), &["payout"], &unit))
        }
    })
}

/// Renders the form that records money which has moved outside.
fn transfer_form<'a>(
    accounts: impl Iterator<Item = &'a AccountSummary>,
    kinds: &[&str],
    unit: &str,
) -> Html {
    html! {
        form #transfer .scripted data-unit=(unit) {
            h2 { "Record a payment" }
            div .fields.panel {
                (field("Kind", &html! {
                    select name="kind" {
                        @for kind in kinds { option { (kind) } }
                        @for kind in kinds { option { "reverse " (kind) } }
                    }
                }))
                (field("Account", &html! {
                    select name="account" required {
                        option value="" { "Choose…" }
                        @for it in accounts { option value=(it.account) { (name(&it.account)) } }
                    }
                }))
                (field(&format!("Amount in {unit}"), &html! {
                    input name="amount" inputmode="decimal" required autocomplete="off";
                }))
                (field("Reference", &html! {
                    input name="reference" required maxlength="140" autocomplete="off";
                }))
                button .primary type="submit" { "Record" }
            }
        }
    }
}
