//! The layer that makes each request of a paying token an order, and states its cost.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use compute_base::digest::Digest;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::identity::StandInKey;
use super::money::Money;
use super::order::{KeyedRequest, Order, within};
use super::outlive::outliving;
use super::routes::MarketService;

/// Request header: the most that the request, with its task or video, may cost.
pub const COST_MAX: HeaderName = HeaderName::from_static("cost-max");
/// Request header: the digest of the price list that the buyer agrees to.
pub const PRICE_LIST: HeaderName = HeaderName::from_static("price-list");
/// Response header: the sum of the charges of the request, and of earlier ones with its key.
pub const SLICE_COST: HeaderName = HeaderName::from_static("slice-cost");
pub const ACCOUNT_BALANCE: HeaderName = HeaderName::from_static("account-balance");
/// Response header that keeps OpenAI's clients from a retry.
const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

pub async fn order_layer(
    State(MarketService { market, pools, stand_ins, .. }): State<MarketService>,
    caller: Caller,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpProblem> {
    let Some(order) = market.new_order(&caller.tenant) else { return Ok(next.run(request).await) };
    let cost_max: Option<Money> = header(request.headers(), &COST_MAX)?;
    if cost_max.is_some_and(|cost_max| cost_max < Money::ZERO) {
        return Err(HttpProblem::malformed("the header `cost-max` must not be negative"));
    }
    let agreed: Option<Digest> = header(request.headers(), &PRICE_LIST)?;
    if agreed.is_some_and(|agreed| agreed != order.price_list.digest()) {
        let detail = "the prices have changed; `GET /v1/price-list` returns the current ones";
        return Err(HttpProblem::new(409, "price_list_changed", detail));
    }
    let id_of = |key: &str| format!("{}/{key}", order.token);
    let is_stopped =
        |key: &str| market.ledger.lock().charges_of(&order.account, &id_of(key)).is_stopped;
    let identity = stand_ins.identify(&pools, &caller.tenant, &mut request, is_stopped).await?;
    let id = identity.as_ref().map(|identity| id_of(&identity.key));
    let keyed = id.as_ref().map(|id| KeyedRequest {
        key: market.keys.join(id),
        target: request.uri().to_string(),
        turn: OnceCell::new(),
        ends_with_client_from: OnceLock::new(),
        repeated_claims: Mutex::default(),
    });
    let order = Arc::new(Order { cost_max, id, keyed, ..order });
    let work = within(Some(order.clone()), next.run(request));
    let mut response = match order.keyed.as_ref().zip(identity.as_ref()) {
        Some((keyed, it)) => outliving(&order, &keyed.key, it.stand_in.clone(), work.boxed()).await,
        None => work.await,
    };
    let totals = *order.totals.lock();
    let is_charged = totals.spent > Money::ZERO;
    let status = response.status();
    if status == StatusCode::GATEWAY_TIMEOUT || is_charged && !status.is_success() {
        response.headers_mut().insert(SHOULD_RETRY, HeaderValue::from_static("false"));
    } else if !status.is_success() {
        // A refused repeat must not use up the key of an earlier attempt.
        identity.iter().flat_map(|it| &it.stand_in).for_each(StandInKey::await_repeat);
    }
    // A streamed response begins before its cost is known.
    if (totals.has_run || is_charged) && totals.held == Money::ZERO {
        let balance = market.ledger.lock().balance(&order.account);
        for (name, amount) in [(SLICE_COST, totals.spent), (ACCOUNT_BALANCE, balance)] {
            response.headers_mut().insert(name, HeaderValue::try_from(amount.to_string())?);
        }
    }
    Ok(response)
}

fn header<T: FromStr<Err: Display>>(
    headers: &HeaderMap,
    name: &HeaderName,
) -> Result<Option<T>, HttpProblem> {
    let values =
        headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
    // Several values are no valid one.
    let text = values.reduce(|all, next| format!("{all},{next}").into());
    let invalid = |error| HttpProblem::malformed(format!("the header `{name}`: {error}"));
    text.map(|text| text.parse().map_err(invalid)).transpose()
}
