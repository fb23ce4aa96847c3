//! Pages for a visitor without a token: the seller's public page, and signing in and out.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{SET_COOKIE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use compute_base::program;
use compute_base::text::printable;
use compute_interface::credentials::{secret, set_cookie, wants_page};
use compute_interface::figures::long;
use compute_interface::local_users::is_of_api;
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{field, heading, respond, table};
use compute_interface::problem::HttpProblem;
use compute_market::{Market, Storefront};
use maud::{Html, html};

use super::buyer::price_table;
use super::error;
use super::frame::public_frame;
use super::money::{TYPICAL, money};
use crate::http::AppState;

/// The example for a lane whose work only the seller knows: about a second of a core for each run.
const OTHER_RUNS: u64 = 1_000;
const OTHER_GAS: u64 = OTHER_RUNS * 5_000_000_000;

/// `GET /shop`
pub async fn shop(State(state): State<AppState>) -> Result<Response, HttpProblem> {
    let market = &state.market.market;
    let none = || HttpProblem::new(404, "not_found", "this node has no `market.shop`");
    let (Storefront { name, contact, payment }, list) =
        market.shop().zip(market.price_list()).ok_or_else(none)?;
    let typical = TYPICAL.iter().map(|work| (work.name.to_owned(), work.cost(&list)));
    let others =
        list.rates().filter(|(lane, _)| !["image", "audio", "video", "mux"].contains(lane));
    let others = others.map(|(lane, rates)| {
        let work = if lane == "default" { "your own program" } else { lane };
        (format!("1,000 runs of {work}, a second each"), rates.of_runs(OTHER_RUNS, OTHER_GAS, 0))
    });
    let rows = typical.chain(others).map(|(work, cost)| {
        [html! { (printable(&work)) }, html! { "about " (money(cost)) " " (list.unit) }]
    });
    let body = html! {
        (heading(&name, "Runs your jobs, and signs a proof of each that you can check yourself."))
        (table("Examples", [Text("Work"), Number("Cost")], rows))
        p .note { "You pay for the gas that a job uses, which its proof states." }
        h2 { "Get an account" }
        p .text { (contact) }
        p {
            "You get an invitation. Open it in a browser, or pass it to "
            code { (program::name()) " remote add" } ". Customers " a href="sign-in" { "sign in" } "."
        }
        h2 { "Pay" }
        p .text { (payment) }
        h2 { "Prices" }
        (price_table(&list))
        p { a href="v1/price-list" { "The signed price list" } }
        h2 { "Key" }
        p { "This key signs each proof and statement: " (long(&state.market.signer.public().to_string())) }
    };
    Ok(respond(StatusCode::OK, public_frame(&name, "./", &body)))
}

/// `GET /sign-in`
pub async fn sign_in_page(State(state): State<AppState>) -> Response {
    respond(StatusCode::OK, sign_in_form(&state.market.market, "./"))
}

/// Gives a browser the form in place of a page that needs a token, and other errors as pages.
pub async fn sign_in_layer(
    State(market): State<Arc<Market>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method() != Method::GET || !wants_page(request.headers()) {
        return next.run(request).await;
    }
    let depth = request.uri().path().matches('/').count();
    let is_of_api = is_of_api(request.uri().path());
    let response = next.run(request).await;
    let root = format!("./{}", "../".repeat(depth.saturating_sub(1)));
    let Some(challenge) = response.headers().get(WWW_AUTHENTICATE) else {
        return if is_of_api { response } else { error::as_page(response, &root).await };
    };
    let mut page = respond(response.status(), sign_in_form(&market, &root));
    page.headers_mut().insert(WWW_AUTHENTICATE, challenge.clone());
    *page.extensions_mut() = response.extensions().clone();
    page
}

fn sign_in_form(market: &Market, root: &str) -> Html {
    let body = html! {
        (heading("Sign in", "Paste your token or your invitation."))
        form #sign-in .panel.fields.scripted {
            // Password managers store a token only with a user name.
            input name="user" value="token" autocomplete="username" aria-label="User" hidden;
            (field("Token", &html! {
                input name="token" type="password" required autocomplete="current-password";
            }))
            button .primary type="submit" { "Sign in" }
        }
        noscript { p .note { "Signing in needs JavaScript." } }
        @if let Some(shop) = market.shop() {
            p { "No account yet? See the prices of " a href={ (root) "shop" } { (shop.name) } "." }
        }
    };
    public_frame("Sign in", root, &body)
}

/// `POST /sign-in`: stores the request's token, which the node has accepted, in a cookie.
pub async fn sign_in(headers: HeaderMap) -> Result<Response, HttpProblem> {
    let cookie = set_cookie(&headers, secret(&headers)?.as_deref())?;
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response())
}

/// `POST /sign-out`
pub async fn sign_out(headers: HeaderMap) -> Result<Response, HttpProblem> {
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, set_cookie(&headers, None)?)]).into_response())
}
