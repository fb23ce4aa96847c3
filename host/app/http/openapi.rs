//! OpenAPI description of the API. Each handler describes its own responses. This module adds the
//! errors that the layers around the handlers cause.

use std::sync::LazyLock;

use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use compute_agents::AgentService;
use compute_courier::CourierService;
use compute_interface::negotiate;
use compute_interface::problem::PROBLEM;
use compute_interface::response::static_response;
use compute_interface::schema::{NameSchema, ProblemBody};
use compute_market::MarketService;
use compute_media::VideoService;
use compute_models::OpenAiApi;
use compute_prices::PriceService;
use compute_split::SplitApi;
use compute_tasks::disputes::DisputeService;
use compute_tasks::routes::SliceApi;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{self, Content, Header, Object, Ref, RefOr, Type};
use utoipa::{Modify, OpenApi, ToSchema as _};

use super::probes;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "compute-host",
        description = "Runs untrusted WebAssembly modules on slices of data, and returns signed \
            proofs that anyone can check by running the job again.",
        license(name = "Apache-2.0", identifier = "Apache-2.0"),
    ),
    servers((url = "..")),
    security((), ("bearer" = []), ("basic" = [])),
    components(schemas(NameSchema, ProblemBody)),
)]
struct ApiDescription;

#[derive(OpenApi)]
#[openapi(paths(describe, probes::scrape, probes::alive, probes::ready))]
struct NodeApi;

static TEXT: LazyLock<String> = LazyLock::new(|| {
    let mut api = ApiDescription::openapi();
    let slices =
        [SliceApi::openapi(), SplitApi::openapi(), OpenAiApi::openapi(), NodeApi::openapi()];
    let others = [VideoService::openapi(), PriceService::openapi(), CourierService::openapi()];
    let market = [MarketService::openapi(), DisputeService::openapi()];
    for subject in slices.into_iter().chain(others).chain(market).chain([AgentService::openapi()]) {
        api.merge(subject);
    }
    SharedParts.modify(&mut api);
    let text = api.to_pretty_json().expect("all keys are texts");
    // Doc comments are wrapped, and descriptions are not.
    text.replace("\\n", " ")
});

/// Shows this OpenAPI description.
#[utoipa::path(
    get, path = "/v1/openapi.json", operation_id = "describe", security(()),
    tag = "probes",
    responses((status = 200, description = "The OpenAPI description of this node.",
        body = BTreeMap<String, serde_json::Value>)),
)]
pub async fn describe() -> Response {
    static_response(([(CONTENT_TYPE, negotiate::JSON)], TEXT.as_str()))
}

/// Errors of all requests.
const OF_ALL: [(&str, &str); 3] = [
    (
        "400",
        "The request has no valid `Host` or several of them, or it has more than one \
        `Authorization` header.",
    ),
    (
        "421",
        "The `Host` is a name that this node does not serve; its owner can add it to \
        `serve.hosts`.",
    ),
    ("503", "This node failed; its log has the cause. Retry after the seconds in `Retry-After`."),
];

/// Errors of requests that need a token.
const OF_TOKENS: [(&str, &str); 2] = [
    ("401", "The request has no token or an unknown token, and this node requires one."),
    ("429", "The token has reached a rate or a share; retry after the seconds in `Retry-After`."),
];

/// Errors of requests that can run a guest.
const OF_RUNS: [(&str, &str); 3] = [
    ("402", "The token's account, or the header `Cost-Max`, does not cover the work."),
    ("409", "The header `Price-List` names a list that is not the current one."),
    ("410", "The `Idempotency-Key` has paid for a quorum whose proof is evicted."),
];

/// Paths whose `POST` runs no guest.
const FREE: [&str; 10] = [
    "/rollback",
    "/recording",
    "/v1/assets",
    "/v1/prices",
    "/v1/courier",
    "/v1/accounts",
    "/v1/sessions",
    "/v1/withdrawn",
    "/cancel",
    "/mark",
];

/// Errors of requests with a body.
const OF_BODIES: [(&str, &str); 5] = [
    (
        "400",
        "The request has no valid `Host` or several of them, has more than one `Authorization` \
        header, or its body ended early.",
    ),
    (
        "408",
        "The body arrived too slowly: no bytes for 10 s, or less than 16 KiB/s after the first 30 \
        s.",
    ),
    ("415", "The body has a `Content-Encoding`; send it without one."),
    ("417", "The `Expect` header asks for something other than `100-continue`."),
    ("501", "The `Transfer-Encoding` is something other than `chunked`."),
];

/// Reasons for which every request may be forbidden.
const FOREIGN: &str = "the request comes from a web page of another origin, or through a proxy to \
                       a node without tokens.";

/// Statuses whose responses may have a `Retry-After`.
const RETRIED: [&str; 3] = ["429", "503", "507"];

/// Parts that several operations share, and parts that the attributes cannot express.
struct SharedParts;

impl Modify for SharedParts {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        for path in ["/v1/slices", "/v1/modules", "/v1/videos", "/v1/splits"] {
            let item = document.paths.paths.get_mut(path);
            item.into_iter().for_each(describe_put);
        }
        for (path, item) in &mut document.paths.paths {
            let PathItem { get, post, put, delete, patch, head, .. } = item;
            // The requests of a path that continue an upload have the headers of its first one.
            let shared = post.as_ref().and_then(|post| post.parameters.clone());
            for next in [&mut *patch, &mut *head].into_iter().flatten() {
                next.parameters.get_or_insert_default().extend(shared.clone().unwrap_or_default());
            }
            if !FREE.iter().any(|free| path.contains(free)) {
                for operation in [&mut *post, &mut *put].into_iter().flatten() {
                    add_responses(operation, &OF_RUNS);
                }
            }
            for operation in [get, post, put, delete, patch, head].into_iter().flatten() {
                add_errors(path, operation);
            }
        }
        let components = document.components.get_or_insert_default();
        let mut basic = Http::new(HttpAuthScheme::Basic);
        basic.description = Some(
            "HTTP Basic authentication: the password is the secret of the token, the user name is \
            ignored."
                .to_owned(),
        );
        let bearer = Http::new(HttpAuthScheme::Bearer);
        for (name, scheme) in [("bearer", bearer), ("basic", basic)] {
            components.add_security_scheme(name, SecurityScheme::Http(scheme));
        }
    }
}

/// Describes `PUT`, by which `curl -T FILE` sends a file. It does the same as `POST`.
fn describe_put(item: &mut PathItem) {
    item.put = item.post.clone();
    if let Some(put) = &mut item.put {
        let same = put.operation_id.take().unwrap_or_default();
        put.summary =
            Some(format!("Does the same as `{same}`, for clients that send files by PUT."));
        put.operation_id = Some(format!("{same}ByPut"));
    }
}

/// Adds responses, unless the handler describes the same status itself.
fn add_responses(operation: &mut Operation, responses: &[(&str, &str)]) {
    for (status, description) in responses {
        let response = || openapi::Response::new(*description).into();
        operation.responses.responses.entry((*status).to_owned()).or_insert_with(response);
    }
}

/// Adds the errors of the layers. Then gives each error its body and headers.
fn add_errors(path: &str, operation: &mut Operation) {
    let of_tokens = if operation.security.is_none() { &OF_TOKENS[..] } else { &[] };
    let of_bodies = if operation.request_body.is_some() { &OF_BODIES[..] } else { &[] };
    add_responses(operation, &[of_bodies, of_tokens, &OF_ALL].concat());
    let responses = &mut operation.responses.responses;
    let forbidden = match responses.get("403") {
        Some(RefOr::T(own)) => {
            let own = own.description.trim_end_matches('.');
            format!("{own}, or {FOREIGN}")
        }
        // Unless the handler names another permission, a token needs `run` for all but the metrics.
        _ if operation.security.is_none() && path != "/metrics" => {
            format!("The token lacks the permission `run`, or {FOREIGN}")
        }
        _ => format!("Refused because {FOREIGN}"),
    };
    responses.insert("403".to_owned(), openapi::Response::new(forbidden).into());
    for (status, response) in responses {
        let RefOr::T(response) = response else { continue };
        if status.as_str() >= "400" {
            let body = Content::new(Some(Ref::from_schema_name(ProblemBody::name())));
            response.content.insert(PROBLEM.to_owned(), body.into());
        }
        if RETRIED.contains(&status.as_str()) {
            let mut seconds = Header::new(Object::with_type(Type::Integer));
            seconds.description = Some("Seconds after which the client may retry.".to_owned());
            response.headers.insert("Retry-After".to_owned(), seconds.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// `BLESS=1` rewrites the golden file.
    #[test]
    fn the_description_of_the_api_is_the_golden_file() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/openapi.json");
        if std::env::var_os("BLESS").is_some() {
            std::fs::write(&file, &*TEXT).unwrap();
        }
        let golden = std::fs::read_to_string(file).unwrap();
        assert!(
            *TEXT == golden,
            "the API has changed; `BLESS=1 cargo test` writes its description"
        );
    }
}
