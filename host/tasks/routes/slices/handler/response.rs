//! The response, as the client may see it. A stranger wrote it, and it arrives from the node's
//! origin, for which the client has credentials. So it must not be able to act on that origin.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_SECURITY_POLICY, HOST, LOCATION};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use compute_interface::problem::HttpProblem;
use futures_util::stream;

use super::request::HandlerRequest;

/// A page gets an origin of its own, runs no script, submits no form, and loads nothing.
const SANDBOX: &str = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:";

/// Limits of the head, as common proxies have them.
const HEADERS_MAX: usize = 100;
const HEAD_BYTES_MAX: usize = 32 << 10;

/// Standard headers that describe only this response. Others could set cookies, open the origin to
/// foreign pages, or clear its storage.
const PASSED: [&str; 14] = [
    "accept-ranges",
    "allow",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-range",
    "content-type",
    "etag",
    "expires",
    "last-modified",
    "location",
    "retry-after",
    "vary",
];

/// Parts of names with `x-` that instruct a proxy, such as `X-Accel-Redirect` and `X-Sendfile`.
const RESERVED: [&str; 5] = ["x-accel-", "sendfile", "send-file", "location", "reproxy"];

pub struct HandlerResponse {
    pub response: Response,
    /// The head as the handler wrote it.
    pub signed_head: Bytes,
    /// Whether the head shows that nothing of the body is missing.
    pub is_complete: bool,
}

/// Converts the output of a handler.
pub fn parse(output: Bytes, request: &HandlerRequest) -> Result<HandlerResponse, HttpProblem> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = head.parse(&output[..output.len().min(HEAD_BYTES_MAX)]);
    let status = head.code.filter(|code| *code >= 200).map(StatusCode::from_u16);
    let (Ok(httparse::Status::Complete(head_bytes)), Some(Ok(status))) = (parsed, status) else {
        return Err(bad_response(format!(
            "the module's output is not a final HTTP response with at most {HEADERS_MAX} headers \
            and {HEAD_BYTES_MAX} bytes of them; build the module for `wasi:http/proxy`"
        )));
    };
    let body = output.slice(head_bytes..);
    let declared = head.headers.iter().find(|it| CONTENT_LENGTH == it.name);
    let declared = declared.and_then(|it| str::from_utf8(it.value).ok()?.parse::<u64>().ok());
    let is_head = request.method == Method::HEAD;
    let is_complete =
        is_head || matches!(status.as_u16(), 204 | 304) || declared == Some(body.len() as u64);
    let mut response = Response::new(Body::from(body.clone()));
    if is_head && body.is_empty() {
        // The server would send the length 0 for an empty body whose length it knows.
        *response.body_mut() = Body::from_stream(stream::empty::<io::Result<Bytes>>());
        response.headers_mut().extend(declared.map(|bytes| (CONTENT_LENGTH, bytes.into())));
    }
    *response.status_mut() = status;
    for header in &*head.headers {
        let Some(name) = header.name.parse().ok().filter(is_passed) else { continue };
        let value = match name == LOCATION {
            true => HeaderValue::from_bytes(&location(header.value, status, request)?),
            false => HeaderValue::from_bytes(header.value),
        };
        let invalid = |_| bad_response(format!("the handler's `{name}` is not valid"));
        response.headers_mut().append(&name, value.map_err(invalid)?);
    }
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(SANDBOX));
    Ok(HandlerResponse { response, signed_head: output.slice(..head_bytes), is_complete })
}

fn is_passed(name: &HeaderName) -> bool {
    let name = name.as_str();
    let is_custom = name.starts_with("x-") && !RESERVED.iter().any(|part| name.contains(part));
    is_custom || PASSED.contains(&name)
}

/// Moves a target on the request's own host below the handler's path. Refuses a redirect by which a
/// client would repeat an unsafe method, with its token, anywhere else.
fn location(
    target: &[u8],
    status: StatusCode,
    request: &HandlerRequest,
) -> Result<Vec<u8>, HttpProblem> {
    let own = on_own_host(target, request);
    let target = own.as_deref().unwrap_or(target);
    let is_path = target.starts_with(b"/") && !target.starts_with(b"//");
    let path = String::from_utf8_lossy(target).to_ascii_lowercase().replace("%2e", ".");
    // Browsers remove tabs from a URL.
    let stays = is_path && !path.contains("..") && !path.contains('\t');
    let repeats_method = match status.as_u16() {
        301 | 302 => request.method != Method::POST,
        303 => false,
        _ => status.is_redirection(),
    };
    if repeats_method && !request.method.is_safe() && !stays {
        return Err(bad_response(format!(
            "the handler redirects a {} request to a path that may not be its own; answer with \
            303, or with a path that begins with `/`",
            request.method
        )));
    }
    let rest = target.strip_prefix(request.prefix.as_bytes());
    let is_below = rest.is_some_and(|rest| rest.first().is_none_or(|next| b"/?#".contains(next)));
    Ok([if is_path && !is_below { request.prefix.as_bytes() } else { b"" }, target].concat())
}

/// Returns the path of a URL with the request's authority. The handler cannot know the scheme.
fn on_own_host(url: &[u8], request: &HandlerRequest) -> Option<Vec<u8>> {
    let host = request.header(&HOST)?;
    let rest = ["http://", "https://", "//"].iter().find_map(|scheme| {
        let (start, rest) = url.split_at_checked(scheme.len() + host.len())?;
        start.eq_ignore_ascii_case(format!("{scheme}{host}").as_bytes()).then_some(rest)
    })?;
    let path = &rest[rest.iter().take_while(|byte| **byte == b'/').count()..];
    rest.first().is_none_or(|next| b"/?#".contains(next)).then(|| [b"/", path].concat())
}

fn bad_response(detail: String) -> HttpProblem {
    HttpProblem::new(502, "bad_response", detail)
}
