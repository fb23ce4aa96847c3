//! Released paths that are aliases of other routes.

use axum::Router;
use axum::extract::Request;
use axum::http::header::ALLOW;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use compute_interface::log::Route;
use compute_media::no_such_video;
use utoipa::openapi::path::ParameterIn;
use utoipa::openapi::{Deprecated, OpenApi, RefOr};

struct RouteAlias {
    pattern: &'static str,
    /// Pattern of the route. If it has a query, the alias is only for reading.
    route: &'static str,
    /// Its `GET` in the OpenAPI description as `TAG/ID`, from which generated clients take their
    /// names. Without one, the description lacks the alias.
    operation: Option<&'static str>,
}

const ALIASES: [RouteAlias; 12] = [
    RouteAlias::of("/v1/slices", "/v1/runs?kind=slice").described("slices/listRuns"),
    RouteAlias::of("/v1/slices/{task}/input", "/v1/runs/{id}/input").described("tasks/showInput"),
    RouteAlias::of("/v1/slices/{task}/log", "/v1/runs/{id}/log").described("tasks/showLog"),
    RouteAlias::of("/v1/slices/{task}/output", "/v1/runs/{id}/output")
        .described("tasks/showOutput"),
    RouteAlias::of("/v1/slices/{task}/again", "/v1/slices/{task}/retry"),
    RouteAlias::of("/v1/runs/{id}/again", "/v1/runs/{id}/retry"),
    RouteAlias::of("/v1/videos/{video}/output", "/v1/runs/{id}/output")
        .described("videos/showNewVideo"),
    RouteAlias::of("/v1/videos/{video}/proof", "/v1/runs/{id}/proof")
        .described("videos/showVideoProof"),
    RouteAlias::of("/v1/films", "/v1/videos"),
    RouteAlias::of("/v1/films/{film}", "/v1/videos/{video}"),
    RouteAlias::of("/v1/films/{film}/output", "/v1/runs/{id}/output"),
    RouteAlias::of("/v1/films/{film}/proof", "/v1/runs/{id}/proof"),
];

/// Returns `routes` and their aliases.
pub fn with_aliases(routes: Router) -> Router {
    Router::new().fallback_service(routes).layer(from_fn(rewrite))
}

/// Sends the request for an alias to its route. The metrics count it under the alias.
async fn rewrite(mut request: Request, next: Next) -> Response {
    let found = ALIASES.iter().find_map(|alias| Some((alias.pattern, alias.target(&request)?)));
    let Some((pattern, target)) = found else { return allow_reading(request, next).await };
    *request.uri_mut() = target;
    request.extensions_mut().insert(Route(pattern));
    let mut response = next.run(request).await;
    let is_of_videos = ["/v1/videos", "/v1/films"].iter().any(|start| pattern.starts_with(start));
    if is_of_videos && response.status() == StatusCode::NOT_FOUND {
        response = no_such_video().into_response();
    }
    response.extensions_mut().insert(Route(pattern));
    response
}

/// Adds the methods of an alias that is only for reading to the `Allow` of its path.
async fn allow_reading(request: Request, next: Next) -> Response {
    let has_alias = ALIASES.iter().any(|alias| alias.pattern == request.uri().path());
    let mut response = next.run(request).await;
    if let Some(allow) = response.headers_mut().get_mut(ALLOW).filter(|_| has_alias)
        && let Ok(all) = [b"GET,HEAD,", allow.as_bytes()].concat().try_into()
    {
        *allow = all;
    }
    response
}

impl RouteAlias {
    const fn of(pattern: &'static str, route: &'static str) -> Self {
        Self { pattern, route, operation: None }
    }

    const fn described(self, operation: &'static str) -> Self {
        Self { operation: Some(operation), ..self }
    }

    /// Returns the address in the route, if the request is for this alias.
    fn target(&self, request: &Request) -> Option<Uri> {
        let path = request.uri().path();
        let mut target = match around_parameter(self.pattern).zip(around_parameter(self.route)) {
            Some(([start, _, end], [new_start, _, new_end])) => {
                let id = path.strip_prefix(start)?.strip_suffix(end)?;
                (!id.is_empty() && !id.contains('/')).then(|| [new_start, id, new_end].concat())?
            }
            None => (path == self.pattern).then(|| self.route.to_owned())?,
        };
        let has_query = self.route.contains('?');
        if has_query && !matches!(*request.method(), Method::GET | Method::HEAD) {
            return None;
        }
        if let Some(query) = request.uri().query() {
            target.extend([if has_query { "&" } else { "?" }, query]);
        }
        target.parse().ok()
    }
}

/// Splits a pattern into its start, the name of its parameter, and its end.
fn around_parameter(pattern: &str) -> Option<[&str; 3]> {
    let (start, rest) = pattern.split_once('{')?;
    let (name, end) = rest.split_once('}')?;
    Some([start, name, end])
}

/// Adds the aliases to the description, each as a deprecated copy of its route.
pub fn describe(api: &mut OpenApi) {
    for RouteAlias { pattern, route, operation } in ALIASES {
        let (path, query) = route.split_once('?').unwrap_or((route, ""));
        let Some((tag, id)) = operation.and_then(|name| name.split_once('/')) else { continue };
        let get = api.paths.paths.get(path).and_then(|item| item.get.clone());
        let Some(mut get) = get else { continue };
        get.tags = Some(vec![tag.to_owned()]);
        get.operation_id = Some(id.to_owned());
        get.deprecated = Some(Deprecated::True);
        get.summary = Some(format!("Alias of `{route}`."));
        get.parameters.get_or_insert_default().retain_mut(|parameter| {
            let RefOr::T(parameter) = parameter else { return true };
            if let Some([_, name, _]) = around_parameter(pattern)
                && parameter.parameter_in == ParameterIn::Path
            {
                parameter.name = name.to_owned();
            }
            !query.starts_with(&format!("{}=", parameter.name))
        });
        api.paths.paths.entry(pattern.to_owned()).or_default().get = Some(get);
    }
}
