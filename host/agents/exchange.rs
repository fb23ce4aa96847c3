//! One request at `/mcp`. Each stands alone, so this module connects a call with its cancellation,
//! and keeps the client of a slow call waiting.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Request};
use axum::response::{IntoResponse as _, Response};
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::{StreamableHttpServerConfig, StreamableHttpService};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::hosted::of_disk;
use crate::mcp::{MESSAGE_BYTES_MAX, ToolServer};
use compute_base::digest::Digest;
use compute_base::random::random_bytes;
use compute_base::tenant::Tenant;

const EVENT_STREAM: &str = "text/event-stream";

/// The header that tells the clients of one token apart. The id grants nothing, so any is accepted.
const CLIENT_ID: &str = "mcp-session-id";

/// Time after which the response to a call begins as an event stream. A faster call gets JSON, and
/// the headers with its cost.
const STREAM_AFTER: Duration = Duration::from_secs(1);
const COMMENT_EVERY: Duration = Duration::from_secs(10);

/// The token, and the digest of the session's name, the client, and the request's id.
type CallKey = (Tenant, Digest);

/// No owner: each entry belongs to a request that has a share of its token's runs.
#[derive(Default)]
pub struct RunningCalls(Mutex<HashMap<CallKey, Vec<Arc<CancellationToken>>>>);

/// A call in [`RunningCalls`]. Calls of clients without an id can have the same key.
struct RunningCall {
    calls: Arc<RunningCalls>,
    key: CallKey,
    cancelled: Arc<CancellationToken>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MessageHead {
    method: String,
    id: Value,
    params: CancelledRequest,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CancelledRequest {
    request_id: Value,
}

pub struct McpExchange {
    pub calls: Arc<RunningCalls>,
    pub tenant: Tenant,
    pub session: String,
    pub server: ToolServer,
}

impl McpExchange {
    /// Responds to a message. `held` is dropped when the response has ended.
    pub async fn respond(self, head: Parts, body: Bytes, held: impl Send + 'static) -> Response {
        // The SDK reports a malformed message.
        let message: MessageHead = serde_json::from_slice(&body).unwrap_or_default();
        let client = client_of(&head.headers);
        let key = |id| {
            (self.tenant.clone(), Digest::of(format!("{} {client} {id}", self.session).as_bytes()))
        };
        if message.method == "notifications/cancelled" {
            self.calls.cancel(&key(&message.params.request_id));
        }
        let call = (message.method == "tools/call").then(|| self.calls.begin(key(&message.id)));
        let cancelled = call.as_ref().map(|call| CancellationToken::clone(&call.cancelled));
        let server = self.server.for_request(cancelled.unwrap_or_default());

        // The node checks host names.
        let config = StreamableHttpServerConfig::default()
            .with_legacy_session_mode(false)
            .with_json_response(true)
            .with_max_request_body_bytes(MESSAGE_BYTES_MAX)
            .disable_allowed_hosts();
        let is_call = call.is_some();
        let held = (held, call, config.cancellation_token.clone().drop_guard());
        let manager = Arc::new(NeverSessionManager::default());
        let transport = StreamableHttpService::new(move || Ok(server.clone()), manager, config);
        let request = Request::from_parts(head, Body::from(body));
        let mut pending = async move { transport.handle(request).await.into_response() }.boxed();
        let mut response = match timeout(STREAM_AFTER, &mut pending).await {
            Ok(response) => response,
            Err(_) if is_call => as_event_stream(pending),
            Err(_) => pending.await,
        };
        if message.method == "initialize" && response.status().is_success() {
            match new_client_id() {
                Ok(id) => _ = response.headers_mut().insert(CLIENT_ID, id),
                Err(error) => return of_disk(error).into_response(),
            }
        }
        if !is_event_stream(&response) {
            return response;
        }
        let holding = move |_: &_| _ = &held;
        response.map(|body| Body::from_stream(body.into_data_stream().inspect(holding)))
    }
}

impl RunningCalls {
    fn begin(self: &Arc<Self>, key: CallKey) -> RunningCall {
        let cancelled = Arc::new(CancellationToken::new());
        self.0.lock().entry(key.clone()).or_default().push(cancelled.clone());
        RunningCall { calls: self.clone(), key, cancelled }
    }

    /// Ignores an ambiguous cancellation, as the protocol allows.
    fn cancel(&self, key: &CallKey) {
        if let Some([only]) = self.0.lock().get(key).map(Vec::as_slice) {
            only.cancel();
        }
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let mut calls = self.calls.0.lock();
        let Some(alike) = calls.get_mut(&self.key) else { return };
        alike.retain(|other| !Arc::ptr_eq(other, &self.cancelled));
        if alike.is_empty() {
            calls.remove(&self.key);
        }
    }
}

/// Identifies the sender of a request. All clients without an id count as one.
pub fn client_of(headers: &HeaderMap) -> Digest {
    Digest::of(headers.get(CLIENT_ID).map(HeaderValue::as_bytes).unwrap_or_default())
}

fn new_client_id() -> anyhow::Result<HeaderValue> {
    Ok(HEXLOWER.encode(&random_bytes::<16>()?).try_into()?)
}

fn is_event_stream(response: &Response) -> bool {
    response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == EVENT_STREAM)
}

/// Sends comments until the response is there, and then that as events.
fn as_event_stream(pending: BoxFuture<'static, Response>) -> Response {
    let comment = || Body::from(":\n\n");
    let rest = stream::unfold(Some(pending), move |pending| async move {
        let mut pending = pending?;
        Some(match timeout(COMMENT_EVERY, &mut pending).await {
            Ok(response) => (events_of(response).await, None),
            Err(_) => (comment(), Some(pending)),
        })
    });
    let pieces = stream::iter([comment()]).chain(rest).flat_map(Body::into_data_stream);
    ([(CONTENT_TYPE, EVENT_STREAM), (CACHE_CONTROL, "no-cache")], Body::from_stream(pieces))
        .into_response()
}

async fn events_of(response: Response) -> Body {
    if is_event_stream(&response) {
        return response.into_body();
    }
    // The message is in memory already, and has no line break.
    let message = to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default();
    [&b"data: "[..], &message, b"\n\n"].concat().into()
}
