//! Error responses in the format of RFC 9457.

use std::borrow::Cow;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue, InvalidHeaderValue, RETRY_AFTER};
use axum::response::{IntoResponse, Response};
use tokio::task::JoinError;

use super::schema::ProblemBody;
use crate::base::program;
use crate::storage::StorageError;

/// Code of an error, attached to its response for the log.
#[derive(Clone, Copy)]
pub(crate) struct ErrorCode(pub &'static str);

/// Cause of an error that only the node's owner may see, attached to the response for the log.
#[derive(Clone)]
pub(crate) struct ErrorCause(pub String);

/// Cause of a failure of this node, attached to the response for [`for_owner`].
#[derive(Clone)]
struct HostCause(String);

/// Media type of an error.
pub const PROBLEM: &str = "application/problem+json";

/// Retry delay after a host error: the owner may have freed disk space by then.
pub const HOST_RETRY: Duration = Duration::from_secs(30);

/// An error, for people (`detail`) and for programs (`code`).
#[derive(Debug)]
pub struct HttpProblem(Box<ProblemParts>);

#[derive(Debug)]
struct ProblemParts {
    status: StatusCode,
    body: ProblemBody,
    retry_after: Option<Duration>,
    headers: Vec<(HeaderName, HeaderValue)>,
    /// Cause of a failure of this node, which only its owner may see.
    cause: Option<String>,
}

impl HttpProblem {
    /// Retry delay when the node is busy.
    pub const BUSY_RETRY: Duration = Duration::from_secs(1);

    pub fn new(status: u16, code: &'static str, detail: impl Into<Cow<'static, str>>) -> Self {
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = ProblemBody {
            kind: "about:blank",
            title: status.canonical_reason().unwrap_or("Error"),
            status: status.as_u16(),
            detail: detail.into(),
            code,
            ..ProblemBody::default()
        };
        Self(Box::new(ProblemParts {
            status,
            body,
            retry_after: None,
            headers: Vec::new(),
            cause: None,
        }))
    }

    /// Returns an error for a request that could not be parsed.
    pub fn malformed(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::new(422, "malformed", detail)
    }

    pub fn too_large(bytes_max: u64) -> Self {
        let detail = format!("the body is longer than {bytes_max} bytes, the limit of this node");
        Self::new(413, "too_large", detail)
    }

    /// Returns an error that is this node's fault. The cause goes to the log only, for the owner.
    pub fn of_host(code: &'static str, error: &dyn std::fmt::Display) -> Self {
        tracing::error!(code, "{error}");
        let detail = "this node failed to process the request; its log has the cause";
        Self::new(503, code, detail).after(Some(HOST_RETRY)).because(error)
    }

    /// Adds the cause, which only the node's owner gets.
    pub(crate) fn because(mut self, cause: &dyn std::fmt::Display) -> Self {
        self.0.cause = Some(cause.to_string());
        self
    }

    /// Returns an error that only a mistake in this program can cause.
    pub fn internal(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::new(500, "internal", detail)
    }

    /// Sets the delay after which the client may retry.
    pub fn after(mut self, retry_after: Option<Duration>) -> Self {
        self.0.retry_after = retry_after;
        self
    }

    /// Changes the body, for fields that programs read.
    pub fn with(mut self, change: impl FnOnce(&mut ProblemBody)) -> Self {
        change(&mut self.0.body);
        self
    }

    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    pub const fn status(&self) -> StatusCode {
        self.0.status
    }

    pub fn detail(&self) -> &str {
        &self.0.body.detail
    }

    pub const fn code(&self) -> &'static str {
        self.0.body.code
    }
}

/// Returns the response for the node's owner: its detail is the cause of a failure of this node.
pub(crate) fn for_owner(response: Response) -> Response {
    let extensions = response.extensions();
    match (extensions.get(), extensions.get()) {
        (Some(HostCause(cause)), Some(ErrorCode(code))) => {
            HttpProblem::new(response.status().as_u16(), code, cause.clone()).into_response()
        }
        _ => response,
    }
}

impl From<StorageError> for HttpProblem {
    fn from(error: StorageError) -> Self {
        Self::of_host("store", &error)
    }
}

impl From<JoinError> for HttpProblem {
    fn from(error: JoinError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<InvalidHeaderValue> for HttpProblem {
    fn from(error: InvalidHeaderValue) -> Self {
        Self::internal(error.to_string())
    }
}

impl IntoResponse for HttpProblem {
    fn into_response(self) -> Response {
        let ProblemParts { status, mut body, retry_after, headers, cause } = *self.0;
        body.detail = program::named(&body.detail).into_owned().into();
        let code = ErrorCode(body.code);
        let mut response = (status, Json(body)).into_response();
        response.extensions_mut().insert(code);
        if let Some(cause) = cause {
            response.extensions_mut().insert(HostCause(cause));
        }
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM));
        response.headers_mut().extend(headers);
        if let Some(retry_after) = retry_after {
            let seconds = retry_after.as_secs() + u64::from(retry_after.subsec_nanos() > 0);
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds.max(1)));
        }
        response
    }
}
