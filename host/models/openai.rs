//! OpenAI's routes for the stored models, and Anthropic's. Each response comes from an ordinary
//! job, and names the slice id of its proof.
//!
//! `fields` checks a request, `job` finds the model and builds the job, and `errors` adds OpenAI's
//! error format. `description` completes the `utoipa::path` of each route.

mod description;
mod errors;
mod fields;
mod job;
mod list;
mod usage;
mod stream;
mod generation;
mod chat;
mod completions;
mod responses;
mod anthropic;
mod text_runs;
mod embeddings;
mod rerank;
mod transcriptions;

use std::time::{SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::extract::Request;
use axum::http::header::{HeaderMap, HeaderValue, LINK};
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use compute_interface::log::Routes as _;
use compute_market::Repeatable;
use utoipa::OpenApi;

pub use self::anthropic::accept_api_key;
use self::description::ModelRouteParts;
pub use self::errors::add_errors;
use self::errors::{ANTHROPIC_PATH, error_of};
use crate::service::ModelService;
use compute_jobs::job::SliceId;
use compute_tasks::routes::slices::{SLICE_ID, tasks};

/// Beginnings of the paths of these routes.
const PATHS: [&str; 8] = [
    ANTHROPIC_PATH,
    "/v1/chat/",
    "/v1/completions",
    "/v1/responses",
    "/v1/embeddings",
    "/v1/rerank",
    "/v1/audio/",
    "/v1/models",
];

/// Maximum size of a JSON request body.
const REQUEST_BYTES_MAX: u64 = 8 << 20;

/// OpenAPI description of the routes.
#[derive(OpenApi)]
#[openapi(
    paths(
        chat::chat,
        completions::complete,
        responses::respond,
        anthropic::create,
        embeddings::embed,
        rerank::rerank,
        transcriptions::transcribe,
        transcriptions::translate,
        list::list,
        list::show,
    ),
    modifiers(&ModelRouteParts),
)]
pub struct OpenAiApi;

impl ModelService {
    pub fn routes(self) -> Router {
        Router::new()
            .at("/v1/chat/completions", post(chat::chat))
            .at("/v1/completions", post(completions::complete))
            .at("/v1/responses", post(responses::respond))
            .at("/v1/messages", post(anthropic::create))
            .at("/v1/embeddings", post(embeddings::embed))
            .at("/v1/rerank", post(rerank::rerank))
            .at("/v1/audio/transcriptions", post(transcriptions::transcribe))
            .at("/v1/audio/translations", post(transcriptions::translate))
            .route_layer(from_fn_with_state(self.clone(), job::warn_of_policy))
            .at("/v1/models", get(list::list))
            .at("/v1/models/{*model}", get(list::show))
            .with_state(self)
    }
}

/// Middleware that tells the market to expect repeats of a request to these routes.
pub async fn mark_repeatable(mut request: Request) -> Request {
    if is_own(&request) {
        request.extensions_mut().insert(Repeatable);
    }
    request
}

fn is_own(request: &Request) -> bool {
    PATHS.iter().any(|path| request.uri().path().starts_with(path))
}

/// Returns the headers that name the proof of a response.
fn proof_headers(id: &SliceId) -> HeaderMap {
    let link = format!("<{}>; rel=\"describedby\"", tasks::proof_path(id));
    let headers = [(SLICE_ID, id.as_str()), (LINK, &link)];
    let value = |(name, text): (_, &str)| Some((name, HeaderValue::from_str(text).ok()?));
    headers.into_iter().filter_map(value).collect()
}

/// Returns the time in seconds since 1970.
fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
