//! Disk space: refuses new work while a disk has too little free space, and explains failed writes.

use std::io;

use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::body::content_length;
use super::problem::{ErrorCause, HOST_RETRY, HttpProblem};
use crate::storage::{Reserve, StorageError, is_no_space};

/// Paths of requests whose data is stored. Bundles are not among them: their handler checks the
/// carrier's signature first.
const STORING_PATHS: [&str; 4] = ["/v1/modules", "/v1/slices", "/v1/videos", "/v1/prices"];

/// Middleware that refuses a request before its body is read, if a disk accepts no writes, or if
/// the data would leave less free space than the reserve. Passes on a body of more than
/// `bytes_max`, which the handler refuses for its length. A failure of the host makes the node try
/// its disks.
pub async fn check_free_space(
    State((reserve, bytes_max)): State<(Reserve, u64)>,
    request: Request,
    next: Next,
) -> Response {
    let is_post = request.method() == Method::POST;
    let bytes = content_length(request.headers()).filter(|bytes| *bytes <= bytes_max).unwrap_or(0);
    let stores = is_post && STORING_PATHS.contains(&request.uri().path());
    if stores && let Err(error) = reserve.check(bytes) {
        return with_cause(refused(&error).into_response(), &error);
    }
    let response = next.run(request).await;
    let status = response.status().as_u16();
    if is_post && matches!(status, 503 | 507) {
        reserve.suspect();
    }
    let full = if status == 507 { reserve.check(bytes).err() } else { None };
    match full {
        Some(error) => with_cause(response, &error),
        None => response,
    }
}

/// Attaches the disk, and what is free and reserved there, for the log.
fn with_cause(mut response: Response, error: &StorageError) -> Response {
    response.extensions_mut().insert(ErrorCause(error.to_string()));
    response
}

/// Returns the response to a request that a store refused. Only the log has the cause.
pub fn of_storage(code: &'static str, error: &StorageError) -> HttpProblem {
    let problem = HttpProblem::of_host(code, error);
    if error.is_no_space() { no_space().because(error) } else { problem }
}

/// Returns the response to a request for which a file could not be written.
pub fn of_write(
    code: &'static str,
    error: &dyn std::fmt::Display,
    cause: &io::Error,
) -> HttpProblem {
    let problem = HttpProblem::of_host(code, error);
    if is_no_space(cause) { no_space().because(error) } else { problem }
}

/// Returns the response to new work while [`Reserve::check`] fails. That is logged once, and not
/// for each request.
pub fn refused(error: &StorageError) -> HttpProblem {
    if error.is_no_space() {
        return no_space().because(error);
    }
    let detail = "this node cannot write to its disk now; its log has the cause";
    HttpProblem::new(503, "storage_failed", detail).after(Some(HOST_RETRY)).because(error)
}

/// Returns the error for a full disk. The path and the free space are in the log only, for the
/// owner.
pub fn no_space() -> HttpProblem {
    let detail =
        "the disk of this node has too little free space for this request; try again later";
    HttpProblem::new(507, "no_space", detail).after(Some(HOST_RETRY))
}
