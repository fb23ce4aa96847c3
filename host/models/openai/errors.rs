//! Errors for clients of OpenAI and Anthropic, which read the field `error`.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::Response;
use serde_json::{Value, json};

use super::is_own;
use compute_interface::problem::PROBLEM;

pub const ANTHROPIC_PATH: &str = "/v1/messages";

/// Longest error: one with the log of a guest.
const ERROR_BYTES_MAX: usize = 1 << 20;

/// Middleware that adds the field `error` to each problem of these routes, also to those that the
/// layers around them cause.
pub async fn add_errors(request: Request, next: Next) -> Response {
    let is_own = is_own(&request);
    let is_anthropic = request.uri().path().starts_with(ANTHROPIC_PATH);
    let response = next.run(request).await;
    if !is_own || response.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != PROBLEM) {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let body = to_bytes(body, ERROR_BYTES_MAX).await.unwrap_or_default();
    let mut problem: Value = serde_json::from_slice(&body).unwrap_or_else(|_| json!({}));
    let text = |name: &str| problem[name].as_str().unwrap_or_default();
    let mut error = error_of(parts.status, text("code"), text("detail"), problem["param"].as_str());
    if is_anthropic {
        error["type"] = anthropic_type(parts.status).into();
        problem["type"] = "error".into();
    }
    problem["error"] = error;
    parts.headers.remove(CONTENT_LENGTH);
    Response::from_parts(parts, Body::from(problem.to_string()))
}

/// Returns an error in OpenAI's format. `param` is the field of the request that is at fault.
pub fn error_of(status: StatusCode, code: &str, message: &str, param: Option<&str>) -> Value {
    let kind = match status.as_u16() {
        401 => "authentication_error",
        403 => "permission_error",
        429 => "rate_limit_error",
        500.. => "server_error",
        _ => "invalid_request_error",
    };
    json!({ "message": message, "type": kind, "param": param, "code": code })
}

/// Returns the `type` of an error in Anthropic's format.
pub const fn anthropic_type(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 => "authentication_error",
        402 => "billing_error",
        403 => "permission_error",
        404 => "not_found_error",
        413 => "request_too_large",
        429 => "rate_limit_error",
        503 => "overloaded_error",
        504 => "timeout_error",
        500.. => "api_error",
        _ => "invalid_request_error",
    }
}
