//! Routes of the price board: offers, bands, suggestions and history.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::disk::of_write;
use compute_interface::log::Routes as _;
use compute_interface::negotiate;
use compute_interface::operation::Operation as _;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::spool::BodySpool;
use utoipa::OpenApi;

use super::list::{self, LIST_BYTES_MAX};
use super::offer::LaneSchema;
use super::operations::{
    ListOffers, NewOffer, OfferPrices, QUANTILES_MAX, QuantileSchema, RecordedOffer, ShowBands,
    SuggestPrice,
};
use super::schema::{OffersSchema, RecordedOffersSchema};
use super::{Bands, Lane, Offer, ProviderName, Settings, SharedBoard, Suggestion};
use crate::base::time::Clock;
use crate::digest::Digest;

/// The price board of a node, and what its routes need. Their description is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(
    paths(offer, bands, suggestion, history),
    components(schemas(LaneSchema, QuantileSchema))
)]
pub struct PriceService {
    pub board: Arc<SharedBoard>,
    pub pools: ServicePools,
    pub clock: Clock,
    /// Returns whether a module is stored here.
    pub is_stored: Arc<dyn Fn(&Digest) -> bool + Send + Sync>,
}

impl PriceService {
    pub fn routes(self) -> Router {
        Router::new()
            .at(OfferPrices::PATH, post(offer))
            .at(ShowBands::PATH, get(bands))
            .at(SuggestPrice::PATH, get(suggestion))
            .at(ListOffers::PATH, get(history))
            .with_state(self)
    }

    /// Works on the board on a thread for the disk, because an offer may hold the board while it is
    /// written.
    async fn on_board<T: Send + 'static>(
        self,
        caller: &Caller,
        work: impl FnOnce(&SharedBoard, u64) -> T + Send + 'static,
    ) -> Result<T, HttpProblem> {
        caller.require(Permission::Price).or_else(|_| caller.require(Permission::Run))?;
        let Self { board, pools, clock, .. } = self;
        pools.on_disk(&caller.tenant, move || work(&board, clock())).await
    }
}

/// Media types of lists other than JSON: an object on each line, and CSV.
const JSON_LINES: &str = "application/x-ndjson";
const CSV: &str = "text/csv";

/// Records an offer of a price, or a list of offers.
#[utoipa::path(
    post, path = "/v1/prices", operation_id = "offerPrice",
    request_body(content(
        (OffersSchema = "application/json"), (String = "application/x-ndjson"),
        (String = "text/csv"),
    )),
    responses(
        (status = 201, body = RecordedOffersSchema,
            description = "The offers are on disk; the response shows each with the counts of its \
                lane. A list has a list as its response."),
        (status = 403, description = "The token lacks the permission `price`."),
        (status = 413, description = "The body is longer than 8 MiB, or than one token may hold in \
            memory."),
        (status = 415, description = "The `Content-Type` is none of `application/json`, \
            `application/x-ndjson` and `text/csv`, or the body has a `Content-Encoding`."),
        (status = 422, description = "An offer is not valid, which `detail` names, there are more \
            than 10,000, or a caller with a token named a `provider`. None was recorded."),
        (status = 507, description = "The disk has too little free space; the node's owner can \
            lower `store.reserve_bytes`."),
    ),
)]
pub async fn offer(
    State(service): State<PriceService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Price)?;
    let media_types = [negotiate::JSON, JSON_LINES, CSV];
    let media_type = negotiate::check_content_type(request.headers(), &media_types)?;
    let mut memory = service.pools.memory_of(&caller.tenant)?;
    let pools = &service.pools;
    let spool = BodySpool { pools, owner: &caller.tenant, bytes_max: LIST_BYTES_MAX };
    let text = spool.collect(request, &mut memory).await?;
    let offers = match media_type {
        Some(CSV) => list::parse_csv(&text).map(|list| list.offers),
        _ => list::parse_json(&text),
    };
    let offers = offers.map_err(|error| HttpProblem::malformed(error.to_string()))?;
    let provider = match caller.tenant.token() {
        None => ProviderName::local(),
        Some(_) if offers.iter().any(|offer| offer.provider.is_some()) => {
            return Err(HttpProblem::malformed(
                "remove `provider`: the provider of an offer is the name of the token",
            ));
        }
        Some(token) => token
            .parse()
            .map_err(|_| HttpProblem::malformed("the name of this token cannot name a provider"))?,
    };
    // No field of a valid offer has a bracket, so only an array does.
    let is_list =
        offers.len() > 1 || matches!(media_type, Some(JSON_LINES | CSV)) || text.contains(&b'[');
    drop((text, memory));
    let offers: Vec<NewOffer> =
        offers.into_iter().map(|offer| offer.or(Lane::All, &provider)).collect();
    let PriceService { board, pools, clock, is_stored } = service;
    let recorded = pools.on_disk(&caller.tenant, move || board.offer(offers, &*is_stored, clock()));
    let recorded = recorded.await?;
    let mut recorded: Vec<RecordedOffer> =
        recorded.map_err(|error| of_write("storage_failed", &error, error.cause()))?;
    Ok(match recorded.pop_if(|_| !is_list) {
        Some(one) => (StatusCode::CREATED, Json(one)).into_response(),
        None => (StatusCode::CREATED, Json(recorded)).into_response(),
    })
}

/// Shows quartiles and other quantiles of the last offers.
#[utoipa::path(
    get, path = "/v1/prices/bands", operation_id = "showBands", params(ShowBands),
    responses(
        (status = 200, body = Bands,
            description = "The bands of the lane. With too few offers or providers, `insufficient` \
                is true and there are no bands."),
        (status = 403, description = "The token lacks the permission `price` or `run`."),
        (status = 422, description = "The lane or a quantile is invalid, there are more than 64 \
            quantiles, or the query has an unknown parameter."),
    ),
)]
pub async fn bands(
    State(service): State<PriceService>,
    caller: Caller,
    Parameters(ShowBands { lane, quantiles }): Parameters<ShowBands>,
) -> Result<Json<Bands>, HttpProblem> {
    let found = quantiles.len();
    if found > QUANTILES_MAX {
        return Err(HttpProblem::malformed(format!(
            "{found} quantiles are too many for one request; request at most {QUANTILES_MAX}"
        )));
    }
    let read = move |board: &SharedBoard, now_ms| board.bands(lane, &quantiles, now_ms);
    service.on_board(&caller, read).await.map(Json)
}

/// Suggests a price: the median, increased with the amount of waiting work.
#[utoipa::path(
    get, path = "/v1/prices/suggestion", operation_id = "suggestPrice", params(SuggestPrice),
    responses(
        (status = 200, body = Suggestion,
            description = "The price, and the bands from which it was calculated."),
        (status = 403, description = "The token lacks the permission `price` or `run`."),
        (status = 422, description = "A parameter is invalid, unknown or missing."),
    ),
)]
pub async fn suggestion(
    State(service): State<PriceService>,
    caller: Caller,
    Parameters(SuggestPrice { lane, backlog }): Parameters<SuggestPrice>,
) -> Result<Json<Suggestion>, HttpProblem> {
    let suggest = move |board: &SharedBoard, now_ms| board.suggest(lane, backlog, now_ms);
    service.on_board(&caller, suggest).await.map(Json)
}

/// Lists the last offers that count in a lane, the oldest first.
#[utoipa::path(
    get, path = "/v1/prices/history", operation_id = "listOffers", params(ListOffers),
    responses(
        (status = 200, body = Vec<Offer>, description = "The offers, the oldest first."),
        (status = 403, description = "The token lacks the permission `price` or `run`."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
pub async fn history(
    State(service): State<PriceService>,
    caller: Caller,
    Parameters(ListOffers { lane, last }): Parameters<ListOffers>,
) -> Result<Json<Vec<Offer>>, HttpProblem> {
    let last = last.unwrap_or(Settings::WINDOW_MAX);
    let read = move |board: &SharedBoard, now_ms| board.history(lane, last, now_ms);
    service.on_board(&caller, read).await.map(Json)
}
